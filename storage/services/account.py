"""One storage account, as a service reads and writes it."""

from __future__ import annotations

from collections.abc import (
    AsyncGenerator,
    AsyncIterable,
    AsyncIterator,
    Awaitable,
    Callable,
    Mapping,
    Sequence,
)
from contextlib import AsyncExitStack, aclosing, asynccontextmanager, suppress
from typing import Final

from atoll.cluster_time import ClusterTime
from atoll.failures import (
    InvalidError,
    NotFoundError,
    UnavailableError,
)
from atoll.object_store import BINARY, Condition, Held, OpenObject, StoredObject
from storage.model.errors import (
    AccountMissingError,
    ObjectMissingError,
    PreconditionFailedError,
)
from storage.model.listing import Query
from storage.model.master_keys import CONTENT_KEY
from storage.model.object import ObjectRecord
from storage.model.timestamp import seconds
from storage.placement.epochs import Epochs
from storage.proxy.content.access import AccountAccess
from storage.proxy.content.reading import find_content
from storage.proxy.engine import Attributes, Engine, Payload
from storage.proxy.system_containers import ensure_container
from storage.services.answers import ChunkBody, answering, describe, translating
from storage.services.multipart import StoredMultipart

LOOKS_MAX: Final = 8
"""How often an object may be replaced while it is being opened."""


class StoredAccount:
    """An account; see `atoll.object_store.Account`."""

    def __init__(
        self,
        name: str,
        engine: Callable[[], Awaitable[Engine]],
        epochs: Epochs | None = None,
        usage_engine: Callable[[], Awaitable[Engine]] | None = None,
    ) -> None:
        """Take the account's name, what returns the engine, and where a worker counts requests.

        `usage_engine` is a cheaper way to an engine that need not be able to read objects.
        """
        self._epochs = epochs or Epochs()
        self._name = name
        self._engine = engine
        self._usage_engine = usage_engine or engine

    @asynccontextmanager
    async def read(
        self, container: str, name: str, start: int = 0, stop: int | None = None
    ) -> AsyncIterator[OpenObject]:
        """Open the bytes of an object."""
        async with AsyncExitStack() as stack:
            with answering(), self._epochs.request():
                record, payload = await self._open(container, name, stack)
            stop = record.size_bytes if stop is None else stop
            if not 0 <= start <= stop <= record.size_bytes:
                raise InvalidError(f"{name} has {record.size_bytes} bytes, not {start} to {stop}.")
            pieces = payload.read(start, stop)
            if isinstance(pieces, AsyncGenerator):  # a reader may leave before the end
                stack.push_async_callback(pieces.aclose)
            async with aclosing(_chunks(pieces)) as chunks:
                yield OpenObject(describe(record), chunks)

    async def _open(
        self, container: str, name: str, stack: AsyncExitStack
    ) -> tuple[ObjectRecord, Payload]:
        engine = await self._engine()
        for _ in range(LOOKS_MAX):
            place = await engine.container(self._name, container)
            content = None
            if place is not None:
                access = AccountAccess(engine, place)
                content = await find_content(engine, place, name, None, access)
            if content is None:
                raise NotFoundError("object", f"{container}/{name}")
            with suppress(ObjectMissingError):  # replaced since
                return content.record, await stack.enter_async_context(content.open())
        raise UnavailableError(f"{container}/{name} is replaced again and again.")

    async def stat(self, container: str, name: str) -> StoredObject | None:
        """Return the attributes of an object."""
        with answering(), self._epochs.request():
            engine = await self._engine()
            place = await engine.container(self._name, container)
            record = None if place is None else await engine.object(place, name)
        return None if record is None else describe(record)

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
        """Store an object."""
        with answering(), self._epochs.request():
            engine = await self._engine()
            place = await engine.recent_container(self._name, container)
            place = place or await ensure_container(engine, self._name, container)
        visible = dict(metadata or {})  # clients must not copy what is meant for these devices
        system = {CONTENT_KEY: visible.pop(CONTENT_KEY)} if CONTENT_KEY in visible else {}
        attributes = Attributes(content_type, visible, system)
        body = ChunkBody(chunks, with_sha256=with_sha256)
        with translating(), self._epochs.request():  # engine and body bound their own waits
            check = _check(name, condition)
            record = await engine.put_object(place, name, attributes, body, condition=check)
        return body.describe(record)

    def multipart(self, container: str, name: str) -> StoredMultipart:
        """Return an object that is written in parts."""
        return StoredMultipart((self._name, container, name), self._engine, self._epochs)

    async def list(
        self, container: str, *, prefix: str = "", after: str = "", limit: int = 1000
    ) -> Sequence[StoredObject]:
        """Return objects by name."""
        with answering(), self._epochs.request():
            engine = await self._engine()
            place = await engine.container(self._name, container)
            if place is None:
                return []
            page = await engine.list_objects(place, Query(limit, after, prefix=prefix))
        return [
            StoredObject(
                name=name,
                size_bytes=row.size_bytes,
                etag=row.etag,
                content_type=row.content_type,
                modified_s=seconds(row.modified),
            )
            for name, row in page
            if row is not None
        ]

    async def cluster_time(self) -> ClusterTime:
        """Return the time on which a deletion may rest."""
        return (await self._usage_engine()).time

    async def usage(self) -> Held | None:
        """Return what the account holds."""
        with answering(), self._epochs.request():
            engine = await self._usage_engine()
            summary = await engine.account(self._name)
            if summary is None:
                return None
            record, total = summary
            policies = engine.policies
            by_policy = await engine.counters_by_policy(record) if policies.all[1:] else {}
        sizes = {policies.name_of(number): one.size_bytes for number, one in by_policy.items()}
        return Held(total.objects, total.size_bytes, sizes)

    async def delete(
        self, container: str, name: str, *, condition: Condition | None = None
    ) -> None:
        """Delete an object."""
        with answering(), self._epochs.request(), suppress(ObjectMissingError):
            engine = await self._engine()
            place = await engine.container(self._name, container)
            if place is not None:
                await engine.delete_object(place, name, _check(name, condition))

    async def delete_all(self) -> None:
        """Delete the account, with its users, roles and keys in IAM."""
        from storage.s3.iam.store import DirectoryStore  # S3's modules are large

        with answering(), self._epochs.request():
            await DirectoryStore(await self._engine()).clear(self._name)
        with answering(), self._epochs.request(), suppress(AccountMissingError):
            await (await self._engine()).delete_account(self._name)


def _check(name: str, condition: Condition | None) -> Callable[[ObjectRecord | None], None] | None:
    """Return a service's condition in the engine's form."""
    if condition is None:
        return None

    def check(current: ObjectRecord | None) -> None:
        if not condition(None if current is None else describe(current)):
            raise PreconditionFailedError(f"{name} does not meet the condition")

    return check


async def _chunks(pieces: AsyncIterator[bytes | memoryview]) -> AsyncGenerator[bytes | memoryview]:
    """Yield verified bytes; each wait has a deadline."""
    while True:
        with answering():
            piece = await anext(pieces, None)
        if piece is None:
            return
        yield piece
