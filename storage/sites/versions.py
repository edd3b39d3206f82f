"""Makes one version here equal to its state at another site, through the importer's writes."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from atoll.concurrency import gather
from storage.importer.names import RECENT_MS
from storage.importer.source import SourceChangedError, read_all
from storage.importer.version_copy import VersionCopy
from storage.model.container import ContainerRecord
from storage.model.errors import PreconditionFailedError, UnavailableError
from storage.model.lock import HOLD, MODE, UNTIL, forbids, is_held
from storage.model.master_keys import CONTENT_KEY
from storage.model.mutation import Authority
from storage.model.object import LINEAGE, NULL_VERSION, OF_PAYLOAD, TIMES, ObjectRecord, dated
from storage.model.object import State as RecordState
from storage.model.reserved import bucket_of_parts
from storage.model.row import STORAGE_CLASS
from storage.model.sites import Subject
from storage.model.timestamp import Timestamp, milliseconds
from storage.proxy.engine import Attributes, Shown, Trailer
from storage.proxy.manifest import Manifest, Segment
from storage.proxy.objects.amendments import Amendments
from storage.proxy.objects.grafts import Graft
from storage.proxy.policy_moves import change_at_home
from storage.s3.encryption.seal import address_of
from storage.s3.encryption.sealing import Upload
from storage.sites.data_keys import resealed
from storage.sites.exports import payload_size
from storage.sites.protocol import SiteReader, State, state_of
from storage.sites.site import Site

PARTS_AT_ONCE: Final = 2
_OF_WRITE: Final = frozenset((*OF_PAYLOAD, CONTENT_KEY, LINEAGE, TIMES))
_OF_SITE: Final = _OF_WRITE | {STORAGE_CLASS}
"""Each site applies the transitions of lifecycle rules by itself."""


def subject_of(record: ObjectRecord) -> Subject:
    """Return the subject that a record belongs to."""
    return Subject(record.account, record.container, record.name, record.version_id)


def has_same_attributes(one: ObjectRecord, other: ObjectRecord) -> bool:
    """Return whether two records of one write look the same to clients."""
    first, second = (
        (record.content_type, record.metadata, _without(record.system, _OF_SITE))
        for record in (one, other)
    )
    return not one.is_data or first == second


def _require_same(seen: ObjectRecord, current: ObjectRecord | None) -> None:
    """Refuse to change a version that differs from the one that the caller has seen."""
    if current is None or current.created != seen.created or not has_same_attributes(seen, current):
        raise PreconditionFailedError("it has changed here meanwhile")


class _StoredBytes:
    """The stored bytes of a version, as the body of an upload."""

    def __init__(
        self,
        reader: SiteReader,
        record: ObjectRecord,
        data: bytes | None,
        reseal: Callable[[], Mapping[str, str]],
    ) -> None:
        self._reseal = reseal
        self._reader = reader
        self._record = record
        self._data = data
        self._offset = 0

    async def receive(self) -> bytes:
        record = self._record
        if self._offset >= payload_size(record):
            return b""
        piece = self._data or await self._reader.read(
            subject_of(record), record.write_id, self._offset
        )
        self._offset += len(piece)
        return piece

    def trailer(self) -> Trailer:
        record = self._record
        seal = self._reseal()  # the master key may have rotated during the copy
        return Trailer(seal, Shown(record.size_bytes, record.etag) if record.is_sealed else None)


class Versions:
    """Copies, amends and removes versions. On cancel: each is done, or can be repeated."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self._store = site.store
        self._amendments = Amendments(site.store.records)

    async def copy(
        self, reader: SiteReader, state: State, local: ObjectRecord, replaces: Timestamp
    ) -> None:
        """Store the version in a state as `local`, which has its attributes."""
        remote = ObjectRecord(*state.value)
        self._store.clock.observe(remote.created)  # or later writes here would seem older
        target = VersionCopy(self._store, self._site.request, local, replaces)
        if not local.is_data:
            await target.put_marker(_without(local.system, _OF_WRITE))
            return

        def upload_of(source: State, system: Mapping[str, str] | None = None) -> Upload:
            record = ObjectRecord(*source.value)
            reseal = partial(
                resealed, self._site.keyring, record, source.data_key, address_of(local)
            )
            system = _without(record.system if system is None else system, _OF_WRITE) | reseal()
            return Upload(
                Attributes(record.content_type, record.metadata, system),
                _StoredBytes(reader, record, source.data, reseal),
                payload_size(record),
                None if record.is_sealed else record.etag,
            )

        upload = upload_of(state, local.system)
        if not remote.manifest_size_bytes:
            await target.put(upload)
            return
        manifest = Manifest.unpack(await read_all(upload.body))
        if bucket_of_parts(manifest.segments[0].container) != remote.container:
            await target.put_manifest(manifest, upload.attributes)  # its segments are objects
            return

        async def copy_parts(upload_id: str) -> Manifest:
            async def copy_part(segment: Segment) -> Segment:
                subject = Subject(remote.account, segment.container, segment.name, NULL_VERSION)
                if (part := await state_of(reader, subject)).value is None:
                    raise SourceChangedError(f"its part {segment.number} is missing")
                stored = await target.put_part(upload_id, segment.number, upload_of(part))
                return Segment(*stored[:4], *segment[4:])

            segments = await gather(copy_part, manifest.segments, PARTS_AT_ONCE)
            return Manifest(segments, manifest.inline, manifest.note)

        await target.put_in_parts(upload.attributes, copy_parts)

    async def amend(
        self, container: ContainerRecord, seen: ObjectRecord, remote: ObjectRecord
    ) -> None:
        """Give a version the attributes of a record, but never weaken a compliance lock.

        Raises:
            PreconditionFailedError: the version is no longer as it was `seen`.
        """

        def rewrite(stored: ObjectRecord, timestamp: Timestamp) -> ObjectRecord:
            _require_same(seen, stored)
            at_s = milliseconds(remote.modified) / 1000
            is_weaker = forbids(stored.system, remote.system, at_s, bypass_governance=True)
            kept = _OF_SITE | {MODE, UNTIL} if is_weaker else _OF_SITE
            system = _without(remote.system, kept)
            system |= {name: value for name, value in stored.system.items() if name in kept}
            amended = stored._replace(
                changed=timestamp,
                content_type=remote.content_type,
                metadata=remote.metadata,
                system=system,
            )
            return dated(amended, remote.written, remote.modified)

        name, version = remote.name, remote.version_id
        with self._site.request():
            await change_at_home(
                self._amendments.rewrite, container, name, rewrite, version, Authority.BYPASS
            )

    async def remove(self, container: ContainerRecord, stored: ObjectRecord) -> None:
        """Delete a version. Its hold may have been lifted at the primary just before.

        Raises:
            LockedError: a compliance lock protects it.
            PreconditionFailedError: the version is no longer as in `stored`.
        """
        store, name, version = self._store, stored.name, stored.version_id
        if is_held(stored.system):
            held, stored = stored, stored._replace(system={**stored.system, HOLD: "OFF"})
            await self.amend(container, held, stored)
        with self._site.request():
            if store.records.recorder.is_there(stored, container):
                is_same = partial(_require_same, stored)
                await store.delete_version(
                    container, name, version, is_same, bypass_governance=True
                )
            elif not await store.expire_object(container, name, version, stored.write_id):
                raise UnavailableError("it has expired here, and could not be deleted")

    async def add_tombstone(
        self, container: ContainerRecord, subject: Subject, state: State, replaces: Timestamp
    ) -> None:
        """Record the deletion of a version that no majority has here.

        An interrupted copy may have left it on a minority, from which it would spread.
        """
        store, name, created = self._store, subject.name, Timestamp(state.deleted)
        store.clock.observe(Timestamp(state.changed))
        graft, writes = Graft(subject.version, created, created, replaces), store.records.writes

        async def write(home: ContainerRecord) -> None:
            added = await store.grafts.store_empty(home, name, graft, RecordState.TOMBSTONE, {})
            target, current = writes.target(home, name), await store.objects.trace(home, name)
            await writes.list(target, [target.rows.current(current, added.changed)])

        with self._site.request():
            await store.migration.carry_if_new(container, name)
            await change_at_home(write, container)

    async def ensure_listed(self, container: ContainerRecord, stored: ObjectRecord) -> None:
        """Relist a recent version if its row is missing. Keepers have repaired the older ones."""
        if self._site.now_ms() - milliseconds(stored.changed) >= RECENT_MS:
            return
        with self._site.request():
            await self._store.ensure_listed(container, stored)

    async def relist(self, container: ContainerRecord, stored: ObjectRecord) -> None:
        """Write the listing rows of a version, which a failed attempt may have left out."""
        with self._site.request():
            versions = await self._store.containers.versions_to_list(container, stored)
            await self._store.relist(container, stored.name, versions, stored.changed)

    async def forget(self, container: ContainerRecord, tombstone: ObjectRecord) -> None:
        """Reclaim a tombstone early, so that its version id can exist again."""
        names = container.account, container.name, tombstone.name
        reclaim, version = self._store.deletions.reclaim, tombstone.version_id
        with self._site.request():
            for policy in dict.fromkeys((container.policy, container.moved.policy)):
                if not await reclaim(names, policy, version, tombstone.changed):
                    raise UnavailableError(
                        "it was deleted here; restoring it needs all devices to be up and filled"
                    )


def _without(system: Mapping[str, str], names: frozenset[str]) -> dict[str, str]:
    return {name: value for name, value in system.items() if name not in names}
