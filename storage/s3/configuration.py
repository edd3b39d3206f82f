"""The documents that configure a bucket: policy, lifecycle, CORS and others.

A document is an object in a hidden container beside the bucket's. The bucket's metadata contains
the document's write id as a pointer. So requests to a bucket without documents need no look-up, and
a parsed document can be cached until the pointer changes.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from typing import Final, TypeVar, cast

from atoll.log import get_logger
from storage.model.container import UNSURE, ContainerRecord
from storage.model.errors import (
    ContainerMissingError,
    ObjectMissingError,
    OutcomeUnknownError,
    PreconditionFailedError,
    UnavailableError,
)
from storage.model.object import ObjectRecord
from storage.model.reserved import configuration_of
from storage.model.sites import require_writable
from storage.proxy.agreement.lease_notice import Leased
from storage.proxy.engine import Attributes, BytesBody, Engine, if_unchanged
from storage.proxy.system_containers import delete_if_unchanged, ensure_container
from storage.s3.errors import S3Error

DOCUMENTS_KNOWN_MAX: Final = 1024
LOOKS_MAX: Final = 8
POINTER: Final = "x-s3-config-"

log = get_logger(part="configurations")

T = TypeVar("T")


class Configurations:
    """The configuration documents of all buckets.

    Args:
        engine: the store's engine.
    """

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._parsed: OrderedDict[tuple[bytes, str, str, object], object] = OrderedDict()

    async def get(
        self, bucket: ContainerRecord, kind: str, parse: Callable[[bytes], T]
    ) -> T | None:
        """Return a parsed document, or None if the bucket has none of this kind.

        Args:
            bucket: the bucket's container.
            kind: in lower case, such as "policy" or "cors".
            parse: parses the document's bytes. Its result is cached and must not be changed.

        Raises:
            UnavailableError: the document kept being replaced while it was read.
        """
        pointer = pointer_of(bucket, kind)
        if not pointer:
            return None
        known = bucket.id, kind, pointer, parse
        if known in self._parsed:
            self._parsed.move_to_end(known)
            return cast(T, self._parsed[known])
        data = await self._read(bucket, kind, pointer)
        if data is None:
            await self._engine.restore(bucket.account, configuration_of(bucket), kind)
            data = await self._read(bucket, kind, pointer)
        if data is None:
            return None
        parsed = parse(data)
        self._parsed[known] = parsed
        if len(self._parsed) > DOCUMENTS_KNOWN_MAX:
            self._parsed.popitem(last=False)
        return parsed

    async def get_sound(
        self, bucket: ContainerRecord, kind: str, parse: Callable[[bytes], T]
    ) -> T | None:
        """Return a parsed document as `get` does, but None if the document is invalid.

        This is for background work, which has no client to report an error to, and must go on with
        other buckets.

        Raises:
            UnavailableError: the document kept being replaced while it was read.
        """
        try:
            return await self.get(bucket, kind, parse)
        except S3Error as error:
            log.error(
                "ignoring an invalid bucket configuration",
                bucket=bucket.name,
                kind=kind,
                reason=str(error),
            )
            return None

    async def is_current(self, bucket: ContainerRecord, kind: str) -> bool:
        """Return whether a bucket still has the id, document and versioning of an earlier record.

        Background work asks this before each action, because a client may change the rules at any
        time. The answer comes from the bucket's lease, so it includes every acknowledged change.

        Raises:
            UnavailableError: the bucket cannot be read.
        """
        current = await self._engine.recent_container(bucket.account, bucket.name)
        return (
            current is not None
            and UNSURE not in current.metadata  # a minority may have missed a change
            and current.is_same_generation(bucket)
            and pointer_of(current, kind) == pointer_of(bucket, kind)
            and current.versioned_since == bucket.versioned_since
        )

    async def put(self, bucket: ContainerRecord, kind: str, document: bytes) -> None:
        """Store a document, replacing the existing one.

        On cancel: either the old or the new document is valid.

        Raises:
            ContainerMissingError: the bucket was deleted meanwhile.
        """
        require_writable(bucket)
        bucket = await self._current(bucket)  # `_point` gives way to any deletion after this
        container = await ensure_container(self._engine, bucket.account, configuration_of(bucket))
        record = await self._engine.put_object(
            container,
            kind,
            Attributes("", {}, {}),
            BytesBody(document),
            size_bytes=len(document),
        )
        await self._point(bucket, kind, record)

    async def update(
        self, bucket: ContainerRecord, kind: str, change: Callable[[bytes], bytes]
    ) -> None:
        """Change a document if there is one, without undoing a concurrent `put` or `delete`.

        If `change` returns no bytes, the document is deleted.
        On cancel: either the old or the new document is valid.

        Raises:
            UnavailableError: the document kept being replaced.
        """
        require_writable(bucket)
        if not pointer_of(bucket, kind):
            return  # a stored document would be that of an earlier bucket
        for _ in range(LOOKS_MAX):
            container = await self._engine.container(bucket.account, configuration_of(bucket))
            former = None if container is None else await self._engine.object(container, kind)
            data = await self._read(bucket, kind, pointer_of(bucket, kind))
            if container is None or former is None or data is None:
                return
            document = change(data)
            if document == data:
                return
            if not document:
                if await self._delete_unchanged(bucket, container, former):
                    return
                continue
            try:
                record = await self._engine.put_object(
                    container,
                    kind,
                    Attributes("", {}, {}),
                    BytesBody(document),
                    size_bytes=len(document),
                    condition=if_unchanged(former.write_id),
                )
            except PreconditionFailedError:
                continue
            await self._point(bucket, kind, record)
            return
        raise UnavailableError(f"The {kind} of {bucket.name} kept changing during an update.")

    async def _delete_unchanged(
        self, bucket: ContainerRecord, container: ContainerRecord, document: ObjectRecord
    ) -> bool:
        """Delete a document unless the bucket points to another one; return whether it did."""
        kind, pointers = document.name, (document.write_id.hex(), "")

        def is_unchanged(current: ContainerRecord) -> bool:
            return bucket.is_same_generation(current) and pointer_of(current, kind) in pointers

        try:
            await self._engine.update_container(
                bucket.account, bucket.name, {POINTER + kind: ""}, is_unchanged
            )
        except ContainerMissingError:
            return False
        await delete_if_unchanged(self._engine, container, kind, document.write_id)
        return True

    async def _point(self, bucket: ContainerRecord, kind: str, document: ObjectRecord) -> None:
        """Point to a document that was just stored, or to one that has replaced it meanwhile.

        A deletion since `bucket` was read wins, because it may be about to remove either of them.
        """
        for _ in range(LOOKS_MAX):
            if await self._swap_pointer(bucket, document):
                return
            current = await self._current(bucket)
            container = await self._engine.container(bucket.account, configuration_of(bucket))
            newest = None if container is None else await self._engine.object(container, kind)
            if newest is None or pointer_of(current, kind) in ("", newest.write_id.hex()):
                await self._let_leases_run_out(bucket)
                return
            bucket, document = current, newest
        raise OutcomeUnknownError(f"The {kind} of {bucket.name} kept changing during an update.")

    async def _let_leases_run_out(self, bucket: ContainerRecord) -> None:
        """Wait until a change that another request may have made just now applies everywhere."""
        is_replicated = self._engine.has_replicas(bucket)
        await self._engine.lease_terms.run_out(Leased.BUCKETS, is_replicated=is_replicated)

    async def _current(self, bucket: ContainerRecord) -> ContainerRecord:
        current = await self._engine.container(bucket.account, bucket.name)
        if current is None or not current.is_same_generation(bucket):
            raise ContainerMissingError(bucket.name)
        return current

    async def _swap_pointer(self, bucket: ContainerRecord, document: ObjectRecord) -> bool:
        """Point to a document, unless the pointer has changed since `bucket` was read before it.

        A pointer must not move back: workers would serve the old document from their caches.
        """
        name = POINTER + document.name

        def is_unchanged(current: ContainerRecord) -> bool:
            is_same = current.metadata.get(name) == bucket.metadata.get(name)
            return is_same and current.is_same_generation(bucket)

        try:
            await self._engine.update_container(
                bucket.account, bucket.name, {name: document.write_id.hex()}, is_unchanged
            )
        except ContainerMissingError:
            return False
        return True

    async def delete(self, bucket: ContainerRecord, kind: str) -> bool:
        """Delete a document; return whether there was one.

        Raises:
            ContainerMissingError: the bucket was deleted meanwhile.
        """
        pointer = pointer_of(bucket, kind)
        if not pointer:
            await self._let_leases_run_out(bucket)
            return False
        await self._engine.update_container(
            bucket.account, bucket.name, {POINTER + kind: ""}, bucket.is_same_generation
        )
        container = await self._engine.container(bucket.account, configuration_of(bucket))
        if container is not None:
            await delete_if_unchanged(self._engine, container, kind, bytes.fromhex(pointer))
        return True

    async def _read(self, bucket: ContainerRecord, kind: str, pointer: str) -> bytes | None:
        """Return the bytes of the current document.

        It may be newer than the pointer in the bucket's metadata, but never older. If it is newer,
        the pointer is updated here, because the process that stored the document may have died
        before doing so.
        """
        for _ in range(LOOKS_MAX):
            container = await self._engine.container(bucket.account, configuration_of(bucket))
            found = None if container is None else await self._engine.get_object(container, kind)
            if found is None:
                return None
            record, opening = found
            if record.write_id.hex() != pointer and not bucket.is_read_only:
                await self._swap_pointer(bucket, record)
            try:
                async with opening as payload:
                    if payload.whole is not None:
                        return bytes(payload.whole)
                    pieces = [bytes(one) async for one in payload.read(0, record.size_bytes)]
                    return b"".join(pieces)
            except ObjectMissingError:
                continue  # replaced meanwhile
        raise UnavailableError(f"{kind} of {bucket.name}: replaced again and again")


def pointer_of(bucket: ContainerRecord, kind: str) -> str:
    """Return the write id of a bucket's document in hexadecimal; empty if it has none."""
    held = bucket.metadata.get(POINTER + kind)
    return held[0] if held is not None else ""
