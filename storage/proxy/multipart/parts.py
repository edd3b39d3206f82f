"""The parts of multipart uploads: ordinary objects in a hidden container beside their bucket.

A part is named `key NUL upload-id / number / attempt`. Uploading a part again creates another
object, and the newest one counts. So a part that a completion has chosen can never be replaced.
No name is used twice, not even for another site's copy, so a deletion by name hits only one write.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

import trio

from atoll.concurrency import gather
from storage.model.container import ContainerRecord
from storage.model.errors import ContainerMissingError
from storage.model.listing import Query
from storage.model.object import ObjectRecord
from storage.model.reserved import parts_of
from storage.model.timestamp import TIMESTAMP_SIZE_BYTES, milliseconds
from storage.proxy.engine import Attributes, Body, Engine
from storage.proxy.garbage import Collector, HiddenObject
from storage.proxy.system_containers import ensure_container

PART_NUMBER_MAX: Final = 10_000
ATTEMPT_SIZE_BYTES: Final = 8
_PAST_ATTEMPTS: Final = "~"  # sorts after every attempt
_PAGE: Final = 1000
_READS_AT_ONCE: Final = 256


class Part(NamedTuple):
    """One attempt at uploading a part, as the listing shows it.

    Attributes:
        written: the row's timestamp. It grows when the record is amended, so it gives no order.
    """

    number: int
    name: str
    written: bytes


def upload_prefix(key: str, upload_id: str) -> str:
    """Return the prefix that the names of all parts of an upload share."""
    return f"{key}\0{upload_id}/"


def upload_of(part_name: str) -> tuple[str, str]:
    """Return the key and the upload id from the name of a part."""
    key, _, rest = part_name.rpartition("\0")
    return key, rest.partition("/")[0]


def initiated_ms(upload_id: str) -> int:
    """Return when an upload began, in milliseconds since 1970."""
    return milliseconds(bytes.fromhex(upload_id[: 2 * TIMESTAMP_SIZE_BYTES]))


def part_name(key: str, upload_id: str, number: int, attempt: bytes) -> str:
    """Return the object name for an attempt at a part."""
    return _number_prefix(key, upload_id, number) + attempt.hex()


def original_name(name: str) -> str:
    """Return the name that a part got when a client uploaded it. Copies append to that."""
    return name[: name.rindex("/") + 1 + 2 * ATTEMPT_SIZE_BYTES]


def _number_prefix(key: str, upload_id: str, number: int) -> str:
    return f"{upload_prefix(key, upload_id)}{number:05d}/"


def newest(attempts: Mapping[Part, ObjectRecord]) -> dict[int, ObjectRecord]:
    """Return the record of the newest attempt at each part, in the order of their numbers."""
    ordered = sorted(attempts, key=lambda one: (one.number, attempts[one].created))
    return {one.number: attempts[one] for one in ordered}


class Parts:
    """The parts of all uploads.

    Args:
        engine: the store.
    """

    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    async def _container(self, bucket: ContainerRecord) -> ContainerRecord | None:
        return await self._engine.request_container(bucket.account, parts_of(bucket))

    async def _create_container(self, bucket: ContainerRecord) -> ContainerRecord:
        """Replace an empty container that the purge of an earlier bucket deleted too late."""
        current = await self._engine.container(bucket.account, bucket.name)
        if current is None or not current.is_same_generation(bucket):
            raise ContainerMissingError(bucket.name)
        name = parts_of(bucket)
        return await ensure_container(self._engine, bucket.account, name, current.policy)

    async def attempts(
        self, bucket: ContainerRecord, key: str, upload_id: str, number: int
    ) -> list[Part]:
        """Return all attempts at a part."""
        container = await self._container(bucket)
        prefix = _number_prefix(key, upload_id, number)
        return [] if container is None else await self._list(container, prefix)

    async def put(
        self,
        bucket: ContainerRecord,
        name: str,
        attributes: Attributes,
        body: Body,
        size_bytes: int | None,
        etag: str | None,
    ) -> ObjectRecord:
        """Store an attempt at a part under a name from `part_name`; see `Engine.put_object`.

        Raises:
            ContainerMissingError: the bucket was deleted.
        """
        container = await self._container(bucket) or await self._create_container(bucket)
        return await self._engine.put_object(
            container, name, attributes, body, size_bytes=size_bytes, etag=etag
        )

    async def drop(self, bucket: ContainerRecord, attempts: Iterable[Part]) -> int:
        """Free attempts that a client has replaced or deleted; return how many.

        No completion may be able to see them. On cancel: some are deleted.
        """
        container = await self._container(bucket)
        if container is None:
            return 0
        garbage = [HiddenObject(container, part.name, None) for part in attempts]
        return await Collector(self._engine).delete_proven(garbage)

    async def identify(
        self, bucket: ContainerRecord, attempts: Sequence[Part]
    ) -> list[HiddenObject]:
        """Return the attempts that still exist as candidates for the collector."""
        container = await self._container(bucket) if attempts else None
        if container is None:
            return []
        return await Collector(self._engine).identify(container, [part.name for part in attempts])

    async def of_upload(
        self, bucket: ContainerRecord, key: str, upload_id: str, after: int = 0, limit: int = 0
    ) -> list[Part]:
        """Return all attempts at the parts of an upload, by number.

        Args:
            after: only return greater part numbers.
            limit: only the attempts at this many parts must be complete; 0 for all.
        """
        container = await self._container(bucket)
        if container is None:
            return []
        marker = _number_prefix(key, upload_id, after) + _PAST_ATTEMPTS if after else ""
        found: list[Part] = []
        while True:
            page = await self._list(container, upload_prefix(key, upload_id), marker)
            found += page
            if len(page) < _PAGE or 0 < limit < len({one.number for one in found}):
                return found
            marker = page[-1].name

    async def records(
        self, bucket: ContainerRecord, parts: Sequence[Part]
    ) -> dict[Part, ObjectRecord]:
        """Return the records of those attempts that still exist."""
        container = await self._container(bucket) if parts else None
        if container is None:
            return {}

        async def read(part: Part) -> ObjectRecord | None:
            await trio.lowlevel.checkpoint()  # a local read does not yield
            return await self._engine.object(container, part.name)

        records = await gather(read, parts, _READS_AT_ONCE)
        return {part: one for part, one in zip(parts, records, strict=True) if one is not None}

    async def next_upload(self, container: ContainerRecord, marker: str) -> str | None:
        """Return the name of the first part that follows all parts of an upload.

        Args:
            marker: name of any part of that upload; empty to start at the beginning.
        """
        past = marker and upload_prefix(*upload_of(marker)) + _PAST_ATTEMPTS
        entries = await self._engine.list_objects(container, Query(1, past))
        return entries[0].name if entries else None

    async def _list(self, container: ContainerRecord, prefix: str, marker: str = "") -> list[Part]:
        await trio.lowlevel.checkpoint()
        entries = await self._engine.list_objects(container, Query(_PAGE, marker, "", prefix))
        return [
            Part(int(entry.name.rsplit("/", 2)[1]), entry.name, entry.row.timestamp)
            for entry in entries
            if entry.row is not None
        ]
