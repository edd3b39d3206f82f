"""The interface through which services use the cloud's object store, which implements it.

Each service has an account of its own that no client can address. Each project has the account that
its users see:

    images = context.store.service("image")
    await images.write("data", image_id, chunks)
    async with images.read("data", image_id) as image:
        async for chunk in image.chunks:
            ...

Every wait has a deadline. All errors are a `Failure`, so a handler need not catch them.
"""

from __future__ import annotations

from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple, Protocol, TypeAlias

from atoll.aws.principal import Principal
from atoll.catalog import CatalogEntry
from atoll.cluster_time import ClusterTime
from atoll.config import Config
from atoll.failures import ConflictError
from atoll.world import Clock, World, wall_s

BINARY = "application/octet-stream"
PARTS_MAX = 10_000
PART_SIZE_BYTES_MIN = 5 * 2**20


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredObject:
    """An object's attributes, without its bytes.

    Attributes:
        name: within its container.
        size_bytes: the size of the whole object.
        etag: MD5 in hexadecimal, except for objects made of parts.
        content_type: as it was written.
        modified_s: when, in seconds since 1970.
        metadata: lower-case name → value; empty in listings.
        sha256: in hexadecimal, only from a write `with_sha256`; beside the MD5 it costs little.
        write_id: differs for each write, even of the same bytes; empty in listings.
    """

    name: str
    size_bytes: int
    etag: str
    content_type: str
    modified_s: float
    metadata: Mapping[str, str] = field(default_factory=dict)
    sha256: str = ""
    write_id: str = field(default="", compare=False)


Condition: TypeAlias = Callable[[StoredObject | None], bool]
"""Decides from the current object, or None, whether a write happens. It may be called often."""


class ConditionError(ConflictError):
    """The current object does not meet the condition of a write. Nothing has changed."""


@dataclass(frozen=True, slots=True)
class Held:
    """What an account holds.

    Attributes:
        objects: how many, without older versions.
        bytes_by_policy: the bytes by the name of their storage policy; empty if the store has only
            one policy.
    """

    objects: int
    size_bytes: int
    bytes_by_policy: Mapping[str, int] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class OpenObject:
    """An object that is being read.

    Attributes:
        about: its attributes.
        chunks: the requested bytes; each chunk is verified, and stays valid until the next one is
            read.
    """

    about: StoredObject
    chunks: AsyncIterator[bytes | memoryview]


@dataclass(frozen=True, slots=True, kw_only=True)
class Reader:
    """A user on whose behalf a service reads from the buckets of the user's project.

    Attributes:
        is_owner: whether one of the user's roles owns the project's account.
        arn: the ARN of an IAM user or session.
        role_arn: the ARN of the session's role.
        principal: evaluates the policies of such a user or session.
    """

    project_id: str
    user_id: str
    is_owner: bool
    arn: str = ""
    role_arn: str = ""
    principal: Principal | None = None


class Multipart(Protocol):
    """An object that is written in parts: in any order, by any process, over any time.

    Methods raise ConflictError if the upload has ended, and what those of `Account` raise.
    """

    async def begin(self) -> str:
        """Begin an upload, and return its id."""

    async def write(
        self,
        upload_id: str,
        number: int,
        chunks: AsyncIterable[bytes],
        md5: str | None = None,
        *,
        with_sha256: bool = False,
    ) -> StoredObject:
        """Store a part, whole or not at all; it replaces one of the same number.

        Numbers go from 1 to `PARTS_MAX`. Only the last part may be below `PART_SIZE_BYTES_MIN`.

        Raises:
            InvalidError: it has not the MD5 that was given, in hexadecimal.
        """

    async def parts(self, upload_id: str) -> Mapping[int, StoredObject]:
        """Return the stored parts by number."""

    async def complete(self, upload_id: str) -> None:
        """Make the object of all parts, without a copy. Nothing happens if the object exists."""

    async def abort(self) -> None:
        """End all uploads of the object, and remove their parts."""


class Account(Protocol):
    """The containers of one service or one project.

    Every method raises UnavailableError if the store does not answer in time.
    """

    def read(
        self, container: str, name: str, start: int = 0, stop: int | None = None
    ) -> AbstractAsyncContextManager[OpenObject]:
        """Open the bytes of an object from `start` up to `stop`, by default all of them.

        Raises:
            NotFoundError: there is no such object.
            InvalidError: the range lies outside the object.
        """

    async def stat(self, container: str, name: str) -> StoredObject | None:
        """Return an object's attributes, or None. Unlike a listing, it shows no failed write."""

    async def write(
        self,
        container: str,
        name: str,
        chunks: AsyncIterable[bytes],
        *,
        content_type: str = BINARY,
        metadata: Mapping[str, str] | None = None,
        with_sha256: bool = False,
        condition: Condition | None = None,
    ) -> StoredObject:
        """Store an object, replacing an existing one; create its container if it is missing.

        It is durable when this returns. On cancel, and if `chunks` raises, either the old or the
        new object is there, never a partial one. Checking the condition and writing are one
        atomic step for the whole cluster. After UnavailableError, the write may still take effect.

        Raises:
            ConditionError: the condition is not met.
            TooLargeError: it is larger than an object or the account's quota may be.
        """

    def multipart(self, container: str, name: str) -> Multipart:
        """Return an object that is written in parts."""

    async def list(
        self, container: str, *, prefix: str = "", after: str = "", limit: int = 1000
    ) -> Sequence[StoredObject]:
        """Return objects in the order of their names; none if there is no such container.

        Args:
            container: its name.
            prefix: only names that begin with it.
            after: only names after it: the last name of the previous page.
            limit: the maximum number of objects.
        """

    async def cluster_time(self) -> ClusterTime:
        """Return the time on which a deletion may rest."""

    async def usage(self) -> Held | None:
        """Return what the account holds, or None if nothing was ever written to it."""

    async def delete(
        self, container: str, name: str, *, condition: Condition | None = None
    ) -> None:
        """Delete an object. It is no error if there is none.

        Raises:
            ConditionError: the condition is not met.
        """

    async def delete_all(self) -> None:
        """Delete the account for good, with everything in it.

        That includes whatever is written to it later. The store deletes it in the background, so
        some of it stays readable for a while.
        """


async def once(data: bytes) -> AsyncIterator[bytes]:
    """Yield bytes as the only chunk of an object."""
    yield data


async def read_whole(account: Account, container: str, name: str) -> tuple[StoredObject, bytes]:
    """Return the attributes and bytes of a small object; raises as `Account.read` does."""
    async with account.read(container, name) as opened:
        return opened.about, b"".join([bytes(chunk) async for chunk in opened.chunks])


class Transfer(NamedTuple):
    """The successful requests to an account, and the bytes of their bodies and responses."""

    requests: int = 0
    incoming_bytes: int = 0
    outgoing_bytes: int = 0


class ObjectStore(Protocol):
    """Provides accounts. The store is opened once for all services, when it is first needed."""

    def service(self, name: str) -> Account:
        """Return the account of a service, which no client sees."""

    async def served(self) -> Mapping[str, int]:
        """Return how many requests each project was served: its id → a total that only grows.

        It is up to a minute old.
        """

    async def transfers(self) -> Mapping[str, Transfer]:
        """Like `served`, but with the bytes that each project uploaded and downloaded."""

    def project(self, project_id: str) -> Account:
        """Return the account of a project, which its users see and are charged for."""

    async def check_policy(self, reader: Reader, bucket: str, names: Sequence[str]) -> None:
        """Raise ForbiddenError if a bucket's policy denies a user s3:GetObject on any object.

        There is no S3 request to evaluate conditions on. So a conditional denial always applies,
        except to owners of the account, who could change the policy anyway.
        """

    async def has_several_nodes(self) -> bool:
        """Return whether the cluster has more than one node. This does not open the store."""

    async def workers(self) -> Path | None:
        """Return the folder of the sockets at which this machine's workers take `atoll.jobs`.

        It is None for a store that is all within this process.
        """


async def confirmed_time_s(store: ObjectStore, clock: Clock) -> float:
    """Return the time by which a service may delete what has expired; see `ClusterTime`.

    It is never ahead of this node's clock, which has dated the service's rows. A single node has
    only that clock, so its store is not opened.

    Raises:
        UnavailableError: the store cannot be opened.
    """
    if not await store.has_several_nodes():
        return wall_s(clock)
    time = await store.service("clock").cluster_time()
    return min(wall_s(clock), time.confirmed_s())


@dataclass(frozen=True, slots=True, kw_only=True)
class StoreDeclaration:
    """The store's declaration for the other services, like an `atoll.web.Service`.

    Attributes:
        catalog: its entries in the catalogue.
        public_url: its URL for clients outside the cloud; empty if not configured.
        open: opens the store.
        node_name: returns the current name of the open store's node; raises UnavailableError.
    """

    catalog: Sequence[CatalogEntry]
    public_url: Callable[[Config], str]
    open: Callable[[World, Path, Config], AbstractAsyncContextManager[ObjectStore]]
    node_name: Callable[[Any], Awaitable[str]] | None = None
