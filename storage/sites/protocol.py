"""The calls of a standby to its primary, version 1: sealed msgpack in the bodies of POSTs.

They carry data keys and secrets, so they are encrypted even without TLS. A request is bound to its
operation and time, and a response to its request.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, NamedTuple, Protocol

import msgpack

from atoll.aws.s3_client import trusting
from atoll.crypto.sealer import NONCE_BYTES, Sealer, UnsealError
from atoll.http.client import HttpFailedError
from atoll.http.pool import HttpPool
from atoll.world import World, wall_ms
from storage.importer.source import CONNECTIONS_MAX, SourceDownError, SourceError, error_for
from storage.model.errors import ObjectMissingError
from storage.model.sites import Subject

PREFIX: Final = "/-/site/v1/"
SECRET_BYTES: Final = 32
PIECE_BYTES: Final = 4 * 1024 * 1024
TIMEOUT_S: Final = 60.0
NO_SUCH_OPERATION: Final = b"there is no such operation"
_RESPONSE_BYTES_MAX: Final = 256 * 1024 * 1024


class UnknownOperationError(SourceError):
    """The primary's release does not have an operation."""


class ReplacedError(SourceError):
    """A version was overwritten or deleted at the primary while it was being copied."""


class State(NamedTuple):
    """What a site has of a subject.

    Attributes:
        changed: the timestamp of its record or tombstone.
        value: None if it does not exist.
        container: of a version, `changed` of its container; empty if that does not exist.
        data: the stored bytes of a small version.
        error: why it cannot be read.
        deleted: `created` of a version's tombstone.
    """

    changed: bytes
    value: Any = None
    container: bytes = b""
    data: bytes | None = None
    data_key: bytes = b""
    error: str = ""
    deleted: bytes = b""


Listing = tuple[Sequence[tuple[str, bytes, object]], tuple[str, bytes] | None]
"""Name, version and a summary of each entry; and the marker of the next page."""


class SiteReader(Protocol):
    """Reads this site or the primary."""

    async def states(self, subjects: Sequence[tuple[Subject, bytes]]) -> list[State]:
        """Return states. With each subject comes `created` of the version that the caller has."""

    async def read(self, subject: Subject, write_id: bytes, start: int) -> bytes:
        """Return up to `PIECE_BYTES` of the stored bytes of a version."""

    async def children(self, parent: Subject, marker: tuple[str, bytes]) -> Listing:
        """List the accounts, an account's containers, or a container's versions."""


class Cipher:
    """Seals and opens messages."""

    def __init__(self, world: World, secret: bytes) -> None:
        self._sealer = Sealer(secret, "atoll 2026 site link", world.random)

    def seal(self, message: object, about: bytes) -> bytes:
        """Return a message as it is sent."""
        return self._sealer.seal(msgpack.packb(message), about)

    def open(self, data: bytes, about: bytes) -> Any:
        """Reverse `seal`; raises UnsealError."""
        return msgpack.unpackb(self._sealer.open(data, about), use_list=False)


class PrimaryClient:
    """The standby's connections; a `SiteReader`. Methods raise SourceError."""

    def __init__(self, world: World, url: str, ca_pem: str, secret: bytes) -> None:
        self._clock = world.clock
        self._cipher = Cipher(world, secret)
        self._pool = HttpPool(
            world,
            url,
            TIMEOUT_S,
            trusting(ca_pem),
            connections_max=CONNECTIONS_MAX,
            answer_size_bytes_max=_RESPONSE_BYTES_MAX,
            answer_s_max=10 * TIMEOUT_S,
        )

    async def call(self, operation: str, *arguments: object) -> Any:
        """Call a method of `storage.sites.primary.Primary`."""
        request = self._cipher.seal((wall_ms(self._clock), arguments), operation.encode())
        host = self._pool.host
        try:
            status, _, body = await self._pool.request("POST", PREFIX + operation, (), request)
            if (status, body) == (404, NO_SUCH_OPERATION):
                raise UnknownOperationError(f"{host} does not have the operation {operation!r}")
            if (operation, status, body) == ("read", 503, ObjectMissingError.__name__.encode()):
                raise ReplacedError("it was replaced at the primary during the copy")
            if status != 200:
                reason = " ".join(body[:300].decode(errors="replace").split())
                raise error_for(status, f"{host} responded {status}: {reason}")
            return self._cipher.open(body, request[:NONCE_BYTES])
        except HttpFailedError as error:
            raise SourceDownError(f"the primary does not respond: {error}") from error
        except UnsealError as error:
            raise SourceError(f"the response of {host} is not from the primary") from error

    async def states(self, subjects: Sequence[tuple[Subject, bytes]]) -> list[State]:
        """See `SiteReader`."""
        return [State(*fields) for fields in await self.call("states", subjects)]

    async def whole_state(self, subject: Subject, created: bytes) -> State:
        """See `Exports.whole_state`."""
        try:
            return State(*await self.call("whole_state", subject, created))
        except UnknownOperationError:  # it runs 0.4.0
            return (await self.states([(subject, created)]))[0]

    async def read(self, subject: Subject, write_id: bytes, start: int) -> bytes:
        """See `SiteReader`."""
        return bytes(await self.call("read", subject, write_id, start))

    async def children(self, parent: Subject, marker: tuple[str, bytes]) -> Listing:
        """See `SiteReader`."""
        entries, following = await self.call("children", parent, marker)
        return entries, following

    async def aclose(self) -> None:
        """Close the connections."""
        await self._pool.aclose()


async def state_of(reader: SiteReader, subject: Subject) -> State:
    """Return one state; raises SourceError if it cannot be read."""
    (state,) = await reader.states([(subject, b"")])
    if state.error:
        raise SourceError(state.error)
    return state
