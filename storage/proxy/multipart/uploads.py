"""The records of multipart uploads. Each upload has one record, an empty object with its state.

An upload is *open*, then *claimed* by a completion, then *completed*. An abort deletes its record.
Each step is a conditional write of this record, so only one of several completions and aborts wins.
A claim is a lease. When it has expired, the next completion checks what was done and goes on. A
completed upload is kept for a while, so that a repeated completion gets the same answer.
"""

from __future__ import annotations

import json
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from enum import StrEnum
from typing import Any, Final, NamedTuple

import trio

from storage.model.container import ContainerRecord
from storage.model.errors import (
    ContainerMissingError,
    ObjectMissingError,
    OutcomeUnknownError,
    PreconditionFailedError,
    StoreError,
    UnavailableError,
)
from storage.model.lineage import revision_of
from storage.model.listing import Query
from storage.model.object import ObjectRecord
from storage.model.reserved import uploads_of
from storage.proxy.engine import Attributes, BytesBody, Engine, Lookup, PreparedAmendment
from storage.proxy.garbage import Collector, HiddenObject
from storage.proxy.multipart.checksums import ChecksumAlgorithm, ChecksumPlan, ChecksumType
from storage.proxy.multipart.parts import initiated_ms

SEPARATOR: Final = "\0"
_PAST_IDS: Final = "~"  # sorts after every upload id
_FIELD: Final = "x-atoll-upload"
_VERSION: Final = 1
_PAGE: Final = 1000


class UploadState(StrEnum):
    """The state of an upload. It is the record's content type, so that listings show it."""

    OPEN = "upload/open"
    CLAIMED = "upload/claimed"
    COMPLETED = "upload/completed"


class Completion(NamedTuple):
    """The result of a completion.

    Attributes:
        write_id: the id of the object; identifies its version.
        is_null: whether it is the null version.
        checksum: the checksum of the object, as base64; empty if the upload has no plan for one.
    """

    write_id: bytes
    is_null: bool
    etag: str
    size_bytes: int
    checksum: str


class Upload(NamedTuple):
    """A multipart upload.

    Attributes:
        key: name of the future object.
        id: the id of the upload, 56 characters.
        bucket_id: the id of the bucket in which it began; a new bucket of the same name has another
            id.
        initiator: who began it, as the front door says.
        plan: the checksum that the object will have.
        state: see `UploadState`.
        claim: identifies one claim. An open upload has one only if it is another site's copy.
        lease_ms: when the claim expires, in milliseconds since 1970.
        forget_at_s: when a completed upload is forgotten, in seconds since 1970.
        record: the record that stores this state; None if it is not stored yet.
    """

    key: str
    id: str
    bucket_id: bytes
    initiator: str
    attributes: Attributes
    plan: ChecksumPlan | None
    state: UploadState = UploadState.OPEN
    claim: str = ""
    lease_ms: int = 0
    completion: Completion | None = None
    forget_at_s: int = 0
    record: ObjectRecord | None = None

    @property
    def changed(self) -> bytes:
        """The timestamp of this state."""
        return b"" if self.record is None else revision_of(self.record)

    @property
    def owns_parts(self) -> bool:
        """Whether it is certain that no completion has made an object of its parts."""
        return self.state is UploadState.OPEN and not self.claim

    @property
    def may_get_late_record(self) -> bool:
        """Whether a completion that has failed or stalled may still store its record."""
        return self.state is UploadState.CLAIMED

    @property
    def initiated_ms(self) -> int:
        """When the upload began, in milliseconds since 1970."""
        return initiated_ms(self.id)

    @property
    def name(self) -> str:
        """The name of its record. Uploads of the same key sort by the time they began."""
        return upload_name(self.key, self.id)


def upload_name(key: str, upload_id: str) -> str:
    """Return the name of an upload's record."""
    return key + SEPARATOR + upload_id


class UploadQuery(NamedTuple):
    """What a listing of uploads asks for.

    Attributes:
        limit: maximum number of lines, counting rolled-up prefixes.
        key_marker: only keys after this one; with an id marker also later uploads of this key.
        id_marker: only uploads of the marked key with greater ids; needs a key marker.
        prefix: only keys that begin with it.
        delimiter: keys that contain it after the prefix are rolled up.
    """

    limit: int = _PAGE
    key_marker: str = ""
    id_marker: str = ""
    prefix: str = ""
    delimiter: str = ""


class UploadPage(NamedTuple):
    """A page of a listing of uploads.

    Attributes:
        uploads: by key, then by the time they began.
        prefixes: to which keys were rolled up.
        next_key_marker: where the next page begins; empty on the last page.
        next_id_marker: likewise; empty after a rolled-up prefix.
    """

    uploads: list[Upload]
    prefixes: list[str]
    next_key_marker: str = ""
    next_id_marker: str = ""


class _ChangedMeanwhileError(Exception):
    """Another completion or abort was faster."""


class Uploads:
    """The upload records of all buckets.

    Args:
        engine: the store.
    """

    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    async def _container(self, bucket: ContainerRecord) -> ContainerRecord | None:
        return await self._engine.request_container(bucket.account, uploads_of(bucket))

    async def create(self, bucket: ContainerRecord, upload: Upload) -> None:
        """Store a new upload.

        Raises:
            ContainerMissingError: the bucket has no container for uploads yet.
        """
        container = await self._container(bucket)
        if container is None:
            raise ContainerMissingError(bucket.name)
        attributes = _to_attributes(upload)
        await self._engine.put_object(container, upload.name, attributes, BytesBody(), size_bytes=0)

    async def find(
        self, bucket: ContainerRecord, key: str, upload_id: str, prefetched: Lookup | None = None
    ) -> Upload | None:
        """Return an upload in any state, or None."""
        container, found = uploads_of(bucket), prefetched
        # The prefetch may have guessed the container of an earlier bucket.
        if found is None or found.container is None or found.container.name != container:
            name = upload_name(key, upload_id)
            found = await self._engine.look_up(bucket.account, container, name)
        if found.record is None:
            return None
        upload = _from_record(found.record)
        return upload if upload.bucket_id == bucket.id else None

    async def prepare(self, bucket: ContainerRecord, held: Upload) -> PreparedAmendment | None:
        """Start the round of agreement for the next `change`. This changes no state."""
        with suppress(StoreError):
            container = await self._container(bucket)
            if container is not None and held.record is not None:
                return await self._engine.prepare_amendment(container, held.record)
        return None

    async def change(
        self,
        bucket: ContainerRecord,
        held: Upload,
        to: Upload,
        prepared: PreparedAmendment | None = None,
    ) -> Upload | None:
        """Replace an upload's state; return it as stored, or None if it has changed since `held`.

        Raises:
            OutcomeUnknownError: too few replicas answer to tell the outcome.
        """
        container = await self._container(bucket)
        if container is None:
            return None
        wanted = _to_attributes(to)

        def change(record: ObjectRecord) -> Attributes:
            if revision_of(record) != held.changed:
                raise _ChangedMeanwhileError
            return wanted

        try:
            record = await self._engine.amend_object(
                container, held.name, change, prepared=prepared
            )
        except (_ChangedMeanwhileError, ObjectMissingError):
            return None
        except OutcomeUnknownError:  # two changes competed; the present state tells who won
            found = await self._engine.object(container, held.name)
            if found is None:
                return None
            if revision_of(found) == held.changed:
                raise
            if found.system[_FIELD] != wanted.system[_FIELD]:
                return None
            record = found
        return to._replace(record=record)

    async def delete(self, bucket: ContainerRecord, held: Upload) -> bool:
        """Delete an upload's record, unless it has changed; return whether it is gone.

        Raises:
            OutcomeUnknownError: too few replicas answer to tell the outcome.
        """
        container = await self._container(bucket)
        if container is None:
            return True

        def must_be_it(record: ObjectRecord | None) -> None:
            if record is None or revision_of(record) != held.changed:
                raise PreconditionFailedError(held.id)

        try:
            await self._engine.delete_object(container, held.name, must_be_it)
        except (PreconditionFailedError, ObjectMissingError):
            return False
        except OutcomeUnknownError:
            found = await self._engine.object(container, held.name)
            if found is not None and revision_of(found) == held.changed:
                raise
            return found is None
        return True

    async def discard_foreign(
        self, container: ContainerRecord, bucket: ContainerRecord, name: str
    ) -> bool:
        """Delete an upload's record if it belongs to an earlier bucket; return whether it did.

        Args:
            bucket: the present one.
        """
        record = await self._engine.object(container, name)
        if record is None or _from_record(record).bucket_id == bucket.id:
            return False

        async def has_no_successor() -> bool:  # to which the upload might belong
            current = await self._engine.container(bucket.account, bucket.name)
            return current is None or current.id == bucket.id

        candidate = HiddenObject(container, name, record.write_id)
        return await Collector(self._engine).collect([candidate], has_no_successor) > 0

    async def list(self, bucket: ContainerRecord, query: UploadQuery) -> UploadPage:
        """List uploads that are not completed."""
        container = await self._container(bucket)
        page = UploadPage([], [])
        if container is None or query.limit <= 0:
            return page
        last: Upload | str = ""
        async with aclosing(self._lines(container, query, _marker(query))) as lines:
            async for line in lines:
                if isinstance(line, Upload) and line.bucket_id != bucket.id:
                    continue  # it belongs to an earlier bucket of this name
                if len(page.uploads) + len(page.prefixes) == query.limit:
                    if isinstance(last, str):
                        return page._replace(next_key_marker=last)
                    return page._replace(next_key_marker=last.key, next_id_marker=last.id)
                last = line
                if isinstance(line, str):
                    page.prefixes.append(line)
                else:
                    page.uploads.append(line)
        return page

    async def _lines(
        self, container: ContainerRecord, query: UploadQuery, marker: str
    ) -> AsyncGenerator[Upload | str, None]:
        """Yield uploads and rolled-up prefixes in order."""
        limit = min(query.limit + 1, _PAGE)
        while True:
            await trio.lowlevel.checkpoint()
            listing = Query(limit, marker, "", query.prefix, query.delimiter)
            entries = await self._engine.list_objects(container, listing)
            for name, row in entries:
                if row is not None:
                    upload = await self._read(container, name, row.content_type)
                    if upload is not None:
                        yield upload
                elif SEPARATOR not in name:
                    yield name
                else:  # the delimiter was found in upload ids, not in keys
                    inner = self._lines(
                        container, query._replace(prefix=name, delimiter=""), marker
                    )
                    async with aclosing(inner) as lines:
                        async for line in lines:
                            yield line
            if len(entries) < limit:
                return
            marker = entries[-1].name

    async def _read(
        self, container: ContainerRecord, name: str, content_type: str
    ) -> Upload | None:
        if content_type == UploadState.COMPLETED:
            return None
        record = await self._engine.object(container, name)
        return None if record is None else _from_record(record)


def _marker(query: UploadQuery) -> str:
    """Return the name after which a listing begins."""
    if not query.key_marker:
        return ""
    if query.id_marker:
        return query.key_marker + SEPARATOR + query.id_marker
    rest = query.key_marker.removeprefix(query.prefix)
    if query.delimiter and rest.find(query.delimiter) == len(rest) - len(query.delimiter):
        return query.key_marker  # a rolled-up prefix: skip everything below it
    return query.key_marker + SEPARATOR + _PAST_IDS


def bucket_id_of(record: ObjectRecord) -> bytes:
    """Return the id of the bucket in which the upload with this record began."""
    return _from_record(record).bucket_id


def _to_attributes(upload: Upload) -> Attributes:
    content_type, metadata, system = upload.attributes
    fields = {
        "version": _VERSION,
        "bucket": upload.bucket_id.hex(),
        "initiator": upload.initiator,
        "object": [content_type, dict(metadata), dict(system)],
        "plan": upload.plan,
        "claim": [upload.claim, upload.lease_ms],
        "completion": None,
    }
    if upload.completion is not None:
        fields["completion"] = [upload.completion.write_id.hex(), *upload.completion[1:]]
    system = {_FIELD: json.dumps(fields)}
    if upload.forget_at_s:
        system["x-delete-at"] = str(upload.forget_at_s)
    return Attributes(upload.state, {}, system)


def _from_record(record: ObjectRecord) -> Upload:
    key, _, upload_id = record.name.rpartition(SEPARATOR)
    fields: dict[str, Any] = json.loads(record.system[_FIELD])
    if fields["version"] != _VERSION:
        raise UnavailableError(f"upload form {fields['version']} is unknown")
    plan, completion = fields["plan"], fields["completion"]
    claim, lease_ms = fields["claim"]
    return Upload(
        key,
        upload_id,
        bytes.fromhex(fields["bucket"]),
        fields["initiator"],
        Attributes(*fields["object"]),
        plan and ChecksumPlan(ChecksumAlgorithm(plan[0]), ChecksumType(plan[1])),
        UploadState(record.content_type),
        claim,
        lease_ms,
        completion and Completion(bytes.fromhex(completion[0]), *completion[1:]),
        record.delete_at_s or 0,
        record,
    )
