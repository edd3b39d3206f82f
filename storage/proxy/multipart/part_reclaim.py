"""Decides which parts are not needed any more, and removes them.

A part is needed while its upload can still be completed, or while the manifest of a version of the
object names it. Only manifests decide, because they never change and clients cannot amend them.
That includes the manifest of a failed completion on a single voter, because it may still win.
Every step is safe to repeat, and may be interrupted at any point.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from itertools import compress
from typing import Final

from storage.model.container import ContainerRecord
from storage.model.errors import (
    ObjectMissingError,
    UnavailableError,
)
from storage.model.object import ObjectRecord
from storage.model.reserved import parts_of
from storage.model.version_rows import VersionQuery
from storage.proxy.agreement.request_scope import advance_request_time
from storage.proxy.engine import Engine
from storage.proxy.garbage import Collector, HiddenObject, Proof
from storage.proxy.manifest import Manifest
from storage.proxy.multipart.parts import Part, Parts, upload_prefix
from storage.proxy.multipart.uploads import Uploads

_PAGE: Final = 1000
Composite = tuple[ObjectRecord, Manifest]


class PartReclaimer:
    """Removes parts that nothing needs.

    Args:
        engine: the store.
    """

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._uploads = Uploads(engine)
        self._parts = Parts(engine)

    async def composites_of(
        self, bucket: ContainerRecord, key: str, upload_id: str
    ) -> list[Composite]:
        """Return the versions of an object that were made by an upload, newest first.

        There is at most one, unless a completion had an unknown outcome and was repeated.

        Raises:
            PayloadLostError: a manifest cannot be read that may belong to this upload.
        """
        prefix = upload_prefix(key, upload_id)
        found: list[Composite] = []
        for record in await self._versions(bucket, key):
            if record.parts not in ("", upload_id):
                continue
            try:
                manifest = await self._engine.manifest(bucket, record)
            except ObjectMissingError as error:
                # The parts are deleted on this verdict, so a quorum must confirm it.
                current = await self._engine.object(bucket, key, record.version_id)
                if current is not None and (
                    current.write_id == record.write_id
                    or current.parts == upload_id  # a repeated completion has replaced it
                ):
                    raise UnavailableError(f"{key}: its manifest cannot be read") from error
                continue
            if manifest is not None and manifest.segments[0].name.startswith(prefix):
                found.append((record, manifest))
        return found

    async def _versions(self, bucket: ContainerRecord, key: str) -> list[ObjectRecord]:
        """Return the records of all composite versions of an object, newest first.

        Raises:
            UnavailableError: versions were deleted during the listing.
        """
        # A completion that failed may have stored its record, but not its listing rows.
        current = await self._engine.object(bucket.local, key)
        found = [current] if current is not None and current.manifest_size_bytes else []
        known = {one.write_id for one in found}
        query = VersionQuery(_PAGE, prefix=key)
        while True:
            entries = await self._engine.list_versions(bucket, query)
            marked = query.version_marker
            if marked and await self._engine.object(bucket, key, marked) is None:
                raise UnavailableError(f"{key}: the version that the listing went on from is gone")
            entries = [entry for entry in entries if entry.name == key]
            for entry in entries:
                record = await self._engine.object(bucket, key, entry.version)
                if (
                    record is not None
                    and record.manifest_size_bytes
                    and record.write_id not in known
                ):
                    found.append(record)
            if len(entries) < _PAGE:
                return found
            query = query._replace(key_marker=key, version_marker=entries[-1].version)

    async def reclaim(
        self, account: str, bucket: str, key: str, upload_id: str, *, may_return: bool = True
    ) -> int:
        """Move the unneeded parts of an upload to the trash; return how many.

        On cancel: some are removed.

        Args:
            may_return: whether a minority may hold a record of the upload that can still win,
                because a completion failed, or sent its record again after a deletion.

        Raises:
            StoreError: something could not be read, so the parts that may be needed stay.
        """
        record = await self._engine.container(account, bucket)
        if record is None:
            return 0  # the sweeper purges the hidden containers of a deleted bucket
        return await Collector(self._engine).collect(
            *await self.find(record, key, upload_id, may_return)
        )

    async def reclaim_late(
        self, bucket: ContainerRecord, key: str, upload_id: str, number: int, name: str
    ) -> None:
        """Do what `reclaim` does for one part, which was stored after its upload had ended.

        The others may belong to a failed completion whose record is still on its way. So may this
        one if it repeats a part that an abort has left; then it also waits for the sweeper.
        """
        if await self._uploads.find(bucket, key, upload_id) is None:
            attempts = await self._parts.attempts(bucket, key, upload_id, number)
            if any(attempt.name != name for attempt in attempts):
                return
        container = await self._engine.container(bucket.account, parts_of(bucket))
        if container is not None:
            collector = Collector(self._engine)
            proof = partial(self._are_unused, bucket, key, upload_id, [name])
            await collector.collect(await collector.identify(container, [name]), proof)

    async def release(
        self, account: str, bucket: str, key: str, upload_id: str, *, may_return: bool = True
    ) -> int:
        """Do what `reclaim` does, without the trash, after a client has deleted the object."""
        record = await self._engine.container(account, bucket)
        if record is None:
            return 0
        return await self._parts.drop(
            record, await self._unused(record, key, upload_id, may_return)
        )

    async def find(
        self, bucket: ContainerRecord, key: str, upload_id: str, may_return: bool = True
    ) -> tuple[list[HiddenObject], Proof]:
        """Return the unneeded parts of an upload, and the proof that they still are."""
        unused = await self._unused(bucket, key, upload_id, may_return)
        candidates = await self._parts.identify(bucket, unused)
        names = [part.name for part in candidates]
        return candidates, partial(self._are_unused, bucket, key, upload_id, names, may_return)

    async def _unused(
        self, bucket: ContainerRecord, key: str, upload_id: str, may_return: bool
    ) -> list[Part]:
        advance_request_time()  # the container of parts must not be older than the bucket
        parts = await self._parts.of_upload(bucket, key, upload_id)
        if not parts:
            return []
        answers = await self._are_unused(
            bucket, key, upload_id, [part.name for part in parts], may_return
        )
        return list(compress(parts, answers))

    async def _are_unused(
        self,
        bucket: ContainerRecord,
        key: str,
        upload_id: str,
        names: Sequence[str],
        may_return: bool = True,
    ) -> list[bool]:
        current = await self._engine.container(bucket.account, bucket.name)
        if current is None:
            return [False] * len(names)
        advance_request_time()  # the container of uploads must not be older than the bucket
        upload = await self._uploads.find(current, key, upload_id)
        if upload is not None and upload.completion is None:
            return [False] * len(names)
        composites = await self.composites_of(current, key, upload_id)
        used = {part.name for _, manifest in composites for part in manifest.segments}
        if may_return and not used.issuperset(names):
            copies = await self._engine.all_copies(current, key)
            stored = {copy.write_id for copy in copies if copy.is_data and copy.parts == upload_id}
            if stored - {record.write_id for record, _ in composites}:
                raise UnavailableError(f"{key}: a minority of its devices still has its manifest")
        return [name not in used for name in names]
