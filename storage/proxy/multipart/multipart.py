"""Multipart uploads as S3 has them, on top of any engine.

No byte is copied: a completed object is a manifest of its parts. The state of an upload is kept
only in its record (`uploads`). Its parts (`parts`) are immutable. What is not needed any more is
removed by looking at what is stored, without any state of its own (`part_reclaim`).

A completion claims the upload, chooses the parts, writes the manifest as the object, and marks the
upload as completed. Whoever finds an expired claim checks which of these steps were done and goes
on from there. So an upload is either completed once or aborted, however often processes die in
between. Steps that change no state overlap with these; see docs/design/round-trips.md.

A completion that outlasts its claim may store its object even after an abort. It must never delete
that object, because the one that it replaced is gone. Its outcome is unknown, and its parts stay.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple

import trio

from atoll.concurrency import both
from atoll.config import setting
from atoll.world import World, wall_ms, wall_s
from storage.device.pack_format import PACKED_BYTES_MAX
from storage.model.container import ContainerRecord
from storage.model.errors import (
    OutcomeUnknownError,
    PreconditionFailedError,
    QuotaExceededError,
    StoreError,
    StoreFullError,
    UnavailableError,
)
from storage.model.object import ObjectRecord
from storage.model.reserved import parts_of, uploads_of
from storage.model.row import STORAGE_CLASS
from storage.model.sites import require_writable
from storage.model.timestamp import HybridClock, Timestamp
from storage.proxy.earlier_writes import list_version
from storage.proxy.engine import (
    Attributes,
    Body,
    Condition,
    Engine,
    Lookup,
    PreparedAmendment,
    Versioning,
)
from storage.proxy.multipart.checksums import ChecksumPlan, checksum_key, etag_of_parts
from storage.proxy.multipart.completion import (
    CompletedPart,
    CompletionRequest,
    assemble,
    check_order,
)
from storage.proxy.multipart.errors import MultipartError, NoSuchUploadError
from storage.proxy.multipart.gated_body import GatedBody
from storage.proxy.multipart.part_reclaim import PartReclaimer
from storage.proxy.multipart.parts import (
    ATTEMPT_SIZE_BYTES,
    PART_NUMBER_MAX,
    Part,
    Parts,
    newest,
    part_name,
)
from storage.proxy.multipart.selection import PartSelection
from storage.proxy.multipart.uploads import (
    Completion,
    Upload,
    UploadPage,
    UploadQuery,
    Uploads,
    UploadState,
)
from storage.proxy.system_containers import ensure_container

_POLL_INTERVAL_S: Final = 0.25
_RELEASE_DEADLINE_S: Final = 5.0
_REFUSALS: Final = (MultipartError, PreconditionFailedError, QuotaExceededError, StoreFullError)
"""The errors after which a completion has certainly stored nothing."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MultipartSettings:
    """Settings of multipart uploads; the defaults are S3's."""

    part_size_bytes_min: int = setting(
        5 * 2**20, "Minimum size of each part except the last.", low=1, high=5 * 2**30
    )
    object_size_bytes_max: int = setting(
        PART_NUMBER_MAX * 5 * 2**30, "Maximum size of a multipart object.", low=1, high=2**50
    )
    completion_s_max: float = setting(
        60.0,
        "Timeout for completing an upload. Other attempts to complete it are blocked for twice "
        "this time.",
        low=1,
        high=3600,
    )
    completed_keep_s: int = setting(
        3600,
        "How long a repeated completion request gets the same response.",
        low=0,
        high=7 * 86_400,
    )


class PartPage(NamedTuple):
    """A page of an upload's parts.

    Attributes:
        parts: number and record of each part, by number; checksums are in the record's `system`.
        is_truncated: whether more parts follow.
    """

    upload: Upload
    parts: list[tuple[int, ObjectRecord]]
    is_truncated: bool


class _Result(NamedTuple):
    completion: Completion
    has_lost_claim: bool  # then another completion may still store a record with other parts


class Multipart:
    """The multipart uploads of a store. Every `bucket` is a record from `Engine.container`.

    Every method also raises what the methods of `Engine` raise.

    Args:
        world: clock and random.
        engine: the store.
        settings: limits.
    """

    def __init__(
        self,
        world: World,
        clock: HybridClock,
        engine: Engine,
        settings: MultipartSettings | None = None,
    ) -> None:
        self._world = world
        self._clock = clock
        self._engine = engine
        self._settings = settings or MultipartSettings()
        self._uploads = Uploads(engine)
        self._parts = Parts(engine)
        self._reclaimer = PartReclaimer(engine)
        self._making = trio.Lock()
        self.reclaim_parts = self._reclaimer.reclaim

    async def create(
        self,
        bucket: ContainerRecord,
        key: str,
        attributes: Attributes,
        *,
        plan: ChecksumPlan | None = None,
        initiator: str = "",
    ) -> Upload:
        """Begin an upload.

        Args:
            bucket: where the object will be.
            plan: the checksum of the future object; then every part needs a checksum of that
                algorithm.
            initiator: who began the upload; shown in listings.
        """
        require_writable(bucket)
        upload_id = self._clock.now().hex() + self._world.random.randbytes(16).hex()
        upload = Upload(key, upload_id, bucket.id, initiator, attributes, plan)
        await self._make_ready(bucket)
        await self._uploads.create(bucket, upload)
        return upload

    async def _make_ready(self, bucket: ContainerRecord) -> None:
        """Create the containers beside a bucket. One task does it, so that none compete."""
        for name in (uploads_of(bucket), parts_of(bucket)):
            if await self._engine.request_container(bucket.account, name) is None:
                async with self._making:
                    await ensure_container(self._engine, bucket.account, name, bucket.policy)

    async def find(
        self, bucket: ContainerRecord, key: str, upload_id: str, prefetched: Lookup | None = None
    ) -> Upload:
        """Return an upload that is not completed.

        Raises:
            NoSuchUploadError: there is none.
        """
        upload = await self.look(bucket, key, upload_id, prefetched)
        if upload is None or upload.completion is not None:
            raise NoSuchUploadError(upload_id)
        return upload

    async def look(
        self, bucket: ContainerRecord, key: str, upload_id: str, prefetched: Lookup | None = None
    ) -> Upload | None:
        """Return an upload in any state, or None. A completed one has no attributes."""
        return await self._uploads.find(bucket, key, upload_id, prefetched)

    async def upload_part(
        self,
        bucket: ContainerRecord,
        upload: Upload,
        number: int,
        attributes: Attributes,
        body: Body,
        *,
        size_bytes: int | None = None,
        etag: str | None = None,
    ) -> ObjectRecord:
        """Store a part, replacing an earlier one of the same number.

        Args:
            upload: from `find`.
            number: from 1 to `PART_NUMBER_MAX`.
            attributes: if the upload has a plan, they or the body's trailer must have the part's
                checksum as base64 under `checksum_key(plan.algorithm)`.
            body: see `Engine.put_object`.
            size_bytes: see `Engine.put_object`.
            etag: see `Engine.put_object`.

        Raises:
            NoSuchUploadError: the upload was completed or aborted meanwhile; the part is not
                stored.
        """
        require_writable(bucket)

        async def list_attempts() -> list[Part]:
            attempts = await self._parts.attempts(bucket, upload.key, upload.id, number)
            for attempt in attempts:
                self._clock.observe(attempt.written)  # so that this attempt is newer
            return attempts

        attempt_id = self._world.random.randbytes(ATTEMPT_SIZE_BYTES)
        name = part_name(upload.key, upload.id, number, attempt_id)
        if STORAGE_CLASS in upload.attributes.system:  # it selects the policy of the part
            storage_class = {STORAGE_CLASS: upload.attributes.system[STORAGE_CLASS]}
            attributes = attributes._replace(system={**attributes.system, **storage_class})
        put = partial(self._parts.put, bucket, name, attributes, size_bytes=size_bytes, etag=etag)
        if size_bytes is not None and size_bytes > PACKED_BYTES_MAX:
            gated = GatedBody(body)
            listed, record = await both(lambda: gated.open_after(list_attempts), lambda: put(gated))
        else:
            listed, record = await list_attempts(), await put(body)
        check = partial(self._unclaimed, bucket, upload.key, upload.id)
        try:
            if listed:  # one of them may have a newer timestamp by now, so that it counts
                now, listed = await both(check, list_attempts)
            else:
                now = await check()
            if now.completion is not None:
                raise NoSuchUploadError(upload.id)
        except NoSuchUploadError:
            with suppress(UnavailableError):  # the sweep removes what is left
                await self._reclaimer.reclaim_late(bucket, upload.key, upload.id, number, name)
            raise
        older = [one for one in listed if one.written < record.created]
        if older and now.owns_parts:
            await self._parts.drop(bucket, older)
        return record

    async def list_parts(
        self,
        bucket: ContainerRecord,
        key: str,
        upload_id: str,
        *,
        after: int = 0,
        limit: int = 1000,
    ) -> PartPage:
        """List the parts of an upload by number.

        Args:
            after: only return greater part numbers.
            limit: maximum number of parts.

        Raises:
            NoSuchUploadError: there is none.
        """
        upload = await self.find(bucket, key, upload_id)
        attempts = await self._parts.of_upload(bucket, key, upload_id, after, limit)
        numbers = set(sorted({one.number for one in attempts})[:limit])
        page = [one for one in attempts if one.number in numbers]
        parts = newest(await self._parts.records(bucket, page))
        return PartPage(upload, list(parts.items()), len(attempts) > len(page))

    async def list_uploads(self, bucket: ContainerRecord, query: UploadQuery) -> UploadPage:
        """List the uploads that are neither completed nor aborted."""
        return await self._uploads.list(bucket, query)

    async def complete(
        self,
        bucket: ContainerRecord,
        key: str,
        upload_id: str,
        parts: Sequence[CompletedPart],
        *,
        checksum: str = "",
        size_bytes: int | None = None,
        condition: Condition | None = None,
        versioned: Versioning = Versioning.OFF,
        write_id: Timestamp | None = None,
        known: Upload | None = None,
    ) -> Completion:
        """Make the parts an object. Repeating this after success returns the same answer.

        If another completion is under way, this waits for its end. Parts that the completion does
        not name are removed.

        Args:
            parts: at least one, ascending. If a number is repeated, its last entry counts.
            checksum: the checksum that the object must have, as base64, with or without `-` and the
                part count.
            size_bytes: the size that the object must have.
            condition: see `Engine.put_composite`; if it refuses, the upload remains.
            versioned: see `Engine.put_composite`.
            write_id: see `Engine.put_object`; unused if another request completes the upload.
            known: the result of `look`, which saves a read. It may be outdated.

        On cancel: steps that were begun are finished first.

        Raises:
            NoSuchUploadError: there is none, or it was completed with other parts, or the completed
                object was deleted.
            InvalidPartOrderError: the part numbers do not ascend.
            InvalidPartError: a part is missing, or has another ETag or checksum.
            PartChecksumMissingError: the plan is a composite checksum, and a part names none.
            EntityTooSmallError: a part other than the last is too small.
            EntityTooLargeError: the object would be too large.
            SizeMismatchError: the object would have another size.
            ChecksumMismatchError: the object would have another checksum.
            PreconditionFailedError: the condition refused.
            OutcomeUnknownError: the object may exist, even if the upload was aborted meanwhile.
        """
        require_writable(bucket)
        request = CompletionRequest(
            check_order(parts), checksum, size_bytes, condition, versioned, write_id
        )
        while True:
            held, known = await self._unclaimed(bucket, key, upload_id, known), None
            if held.completion is not None:
                if await self._engine.object(bucket, key) is None:
                    raise NoSuchUploadError("what it made was deleted")
                return _repeated(held.completion, request)
            selection = PartSelection(self._parts, bucket, held, request.parts)
            with trio.move_on_after(self._settings.completion_s_max, shield=True):
                claimed = await self._claim(bucket, held, selection)
                if claimed is None:
                    continue
                result = await self._complete(bucket, held, claimed, request, selection)
                break
            raise OutcomeUnknownError("the completion took too long")
        # An attempt that was stored after the selection is removed by its sender.
        if not (selection.uses_all or held.may_get_late_record or result.has_lost_claim):
            with suppress(StoreError):  # the sweep removes what is left
                await self.reclaim_parts(
                    bucket.account, bucket.name, key, upload_id, may_return=not held.owns_parts
                )
        return result.completion

    async def abort(
        self, bucket: ContainerRecord, key: str, upload_id: str, prefetched: Lookup | None = None
    ) -> None:
        """End an upload and remove its parts.

        Raises:
            NoSuchUploadError: there is none, or it is completed already.
        """
        require_writable(bucket)
        known = await self.look(bucket, key, upload_id, prefetched)
        while True:
            held, known = await self._unclaimed(bucket, key, upload_id, known), None
            if held.state is UploadState.CLAIMED:
                composites = await self._reclaimer.composites_of(bucket, key, upload_id)
                if composites:
                    await self._finish_earlier(bucket, held, composites[0][0])
                    raise NoSuchUploadError(upload_id)
            if held.completion is not None:
                raise NoSuchUploadError(upload_id)
            aborted = self._clock.now()
            if await self._uploads.delete(bucket, held):
                break
        if held.may_get_late_record:
            return  # the sweep decides about the parts
        attempts = await self._parts.of_upload(bucket, key, upload_id)
        if held.owns_parts and all(part.written < aborted for part in attempts):
            await self._parts.drop(bucket, attempts)
            return
        # A completion may have used them, or a switch of sites has copied the upload again.
        with suppress(UnavailableError):  # the sweep removes what is left
            await self._reclaimer.release(bucket.account, bucket.name, key, upload_id)

    async def _claim(
        self, bucket: ContainerRecord, held: Upload, selection: PartSelection
    ) -> Upload | None:
        """Claim an upload, and prefetch its parts meanwhile; return None if it has changed."""
        wanted = held._replace(
            state=UploadState.CLAIMED,
            claim=self._world.random.randbytes(8).hex(),
            lease_ms=wall_ms(self._world.clock) + int(2000 * self._settings.completion_s_max),
        )

        async def claim() -> Upload | None:
            prepared = await self._uploads.prepare(bucket, held)
            return await self._uploads.change(bucket, held, wanted, prepared)

        return (await both(claim, selection.prefetch))[0]

    async def _unclaimed(
        self, bucket: ContainerRecord, key: str, upload_id: str, known: Upload | None = None
    ) -> Upload:
        """Wait until no completion holds the upload, then return it.

        Args:
            known: an earlier state, if the caller's next write is conditional on it.

        Raises:
            NoSuchUploadError: there is none (any more).
        """
        if known is not None and known.state is UploadState.OPEN:
            return known
        lease_s, claim, seen_s = 2 * self._settings.completion_s_max, "", trio.current_time()
        while True:
            upload = await self._uploads.find(bucket, key, upload_id)
            if upload is None:
                raise NoSuchUploadError(upload_id)
            if upload.claim != claim:
                claim, seen_s = upload.claim, trio.current_time()
            if (
                upload.state is not UploadState.CLAIMED
                or not upload.lease_ms
                or self._engine.time.is_older(upload.lease_ms / 1000 - lease_s, lease_s)
                or trio.current_time() - seen_s >= lease_s  # so no wrong clock prolongs the wait
            ):
                return upload
            await trio.sleep(_POLL_INTERVAL_S)

    async def _complete(
        self,
        bucket: ContainerRecord,
        held: Upload,
        claimed: Upload,
        request: CompletionRequest,
        selection: PartSelection,
    ) -> _Result:
        """Complete an upload: finish the steps that an expired claim left, or do all of them."""
        try:
            if held.state is UploadState.CLAIMED:
                earlier = await self._reclaimer.composites_of(bucket, held.key, held.id)
                if earlier:
                    result = await self._finish_earlier(bucket, claimed, earlier[0][0])
                    return result._replace(completion=_repeated(result.completion, request))
            records, prepared = await both(
                selection.select, partial(self._uploads.prepare, bucket, claimed)
            )
            record = await self._put(bucket, claimed, request, records)
        except Exception as error:
            is_unused = held.state is UploadState.OPEN and isinstance(error, _REFUSALS)
            released = held if is_unused else claimed._replace(lease_ms=0)
            may_exist = await self._release(bucket, claimed, released)
            if not (may_exist or isinstance(error, OutcomeUnknownError)):
                raise NoSuchUploadError(held.id) from error
            raise
        try:
            return await self._finish(bucket, claimed, record, prepared)
        except NoSuchUploadError as error:
            raise OutcomeUnknownError("the upload ended while its object was stored") from error

    async def _put(
        self,
        bucket: ContainerRecord,
        upload: Upload,
        request: CompletionRequest,
        records: Mapping[int, ObjectRecord],
    ) -> ObjectRecord:
        """Write the manifest as the object."""
        settings = self._settings
        limits = (settings.part_size_bytes_min, settings.object_size_bytes_max)
        manifest, etag, attributes = assemble(upload, request, records, limits)
        return await self._engine.put_composite(
            bucket,
            upload.key,
            attributes,
            manifest.pack(),
            size_bytes=manifest.size_bytes,
            etag=etag,
            condition=request.condition,
            versioned=request.versioned,
            write_id=request.write_id,
        )

    async def _release(self, bucket: ContainerRecord, claimed: Upload, released: Upload) -> bool:
        """End a claim. If it only expires, the next request finds out what it may have done.

        Returns:
            Whether the upload may still exist.
        """
        with trio.move_on_after(_RELEASE_DEADLINE_S, shield=True), suppress(StoreError):
            if await self._uploads.change(bucket, claimed, released) is None:
                return await self._uploads.find(bucket, claimed.key, claimed.id) is not None
        return True

    async def _finish_earlier(
        self, bucket: ContainerRecord, claimed: Upload, record: ObjectRecord
    ) -> _Result:
        """Do `_finish` with the object of a failed completion, which may not be listed yet."""
        await list_version(self._engine, bucket, record)
        return await self._finish(bucket, claimed, record)

    async def _finish(
        self,
        bucket: ContainerRecord,
        claimed: Upload,
        record: ObjectRecord,
        prepared: PreparedAmendment | None = None,
    ) -> _Result:
        """Mark the upload as completed with this object.

        Raises:
            NoSuchUploadError: the upload was aborted or forgotten meanwhile.
        """
        checksum = ""
        if claimed.plan is not None:
            checksum = record.system.get(checksum_key(claimed.plan.algorithm), "")
        completion = Completion(
            record.write_id, record.is_null, record.etag, record.size_bytes, checksum
        )
        # This node may not have noticed yet that its clock is behind.
        now_s = int(max(wall_s(self._world.clock), self._engine.time.confirmed_s()))
        done = claimed._replace(
            state=UploadState.COMPLETED,
            attributes=Attributes("", {}, {}),
            completion=completion,
            forget_at_s=now_s + self._settings.completed_keep_s,
        )
        held = claimed
        while await self._uploads.change(bucket, held, done, prepared) is None:
            prepared = None  # it lost the claim
            held = await self._unclaimed(bucket, claimed.key, claimed.id)
            if held.completion is not None:
                return _Result(held.completion, has_lost_claim=True)
        return _Result(completion, has_lost_claim=held is not claimed)


def _repeated(completion: Completion, request: CompletionRequest) -> Completion:
    """Return the completion of an earlier request, if the repeated request matches it."""
    try:
        etag = etag_of_parts([part.etag for part in request.parts.values()])
    except ValueError:
        etag = ""
    if etag != completion.etag:
        raise NoSuchUploadError("it was completed with other parts")
    return completion
