"""Sets aside what only this site has, before it is made equal to its primary.

Each such write becomes a version in a private bucket beside its own; a deletion becomes a marker.
"""

from __future__ import annotations

from typing import Final

from atoll.times import format_time_ms
from storage.importer.source import SourceChangedError
from storage.model.container import READ_ONLY, VERSIONING, ContainerRecord
from storage.model.imports import SOURCE_VERSION
from storage.model.lock import HOLD, MODE, UNTIL
from storage.model.object import TIER, ObjectRecord, State
from storage.model.sites import Subject
from storage.model.timestamp import ZERO, milliseconds
from storage.node.site_record import Rollback
from storage.proxy.engine import Attributes, BytesBody
from storage.proxy.system_containers import ensure_container
from storage.s3.access.acl import ACL
from storage.s3.marks import ON
from storage.sites import protocol
from storage.sites.exports import BucketState, Exports, summary
from storage.sites.lease import Lease
from storage.sites.settings_report import settings_report
from storage.sites.site import Site
from storage.sites.versions import Versions, subject_of

RECOVERED: Final = "x-atoll-recovered"
"""In the metadata of such a bucket: the original's name, or "/". A standby does not delete it."""
_DROPPED: Final = (HOLD, MODE, UNTIL, ACL, SOURCE_VERSION, "x-delete-at")
_NAME_LENGTH_MAX: Final = 255


class Recovery:
    """Keeps a former primary's own writes, and those that the primary may have lost.

    Attributes:
        from_ms: older records are known to have reached the other site; None to keep nothing.
        is_comparing: whether a full comparison is due, as it is after the primary has lost disks.
    """

    def __init__(self, site: Site, lease: Lease) -> None:
        record = lease.record
        self._site = site
        self._lease = lease
        self._local = Exports(site, record.accounts)
        self._until_ms = record.since_ms
        self.from_ms = record.keeps_from_ms
        self.is_comparing = record.scan is not None

    @property
    def _keeps_all(self) -> bool:
        """After the primary's rollback, even a later write there may be unaware of what is here."""
        return self.is_comparing and self._lease.record.rollback is Rollback.PRIMARY

    async def keep(
        self, container: ContainerRecord, record: ObjectRecord, *, is_unknown: bool = False
    ) -> None:
        """Set a record aside that is about to be undone, if a client here may have written it.

        Args:
            is_unknown: the primary has no later write or tombstone, so this may be the last copy.
        """
        store = self._site.store
        may_be_lost = (is_unknown and self.is_comparing) or (self._keeps_all and record.is_visible)
        if not (may_be_lost or self._may_be_own(record)):
            return
        bucket = await self._bucket(container.account, container.name, container.policy)
        if (kept := await store.object(bucket, record.name, record.write_id)) is not None:
            await Versions(self._site).relist(bucket, kept)
            return
        system = {name: value for name, value in record.system.items() if name not in _DROPPED}
        local = record._replace(
            container=bucket.name, container_id=bucket.id, is_null=False, system=system
        )
        if record.is_data:
            state = await protocol.state_of(self._local, subject_of(record))
        else:
            state, local = protocol.State(ZERO, record), local._replace(state=State.DELETE_MARKER)
        if state.value is None:
            raise SourceChangedError("it was deleted meanwhile")
        await Versions(self._site).copy(self._local, state, local, ZERO)

    async def keep_settings(self, subject: Subject, remote: protocol.State) -> None:
        """Like `keep`, for an account, a container or a key. It stores a description."""
        may_differ = self._keeps_all or self.from_ms is not None or remote.changed == ZERO
        if not (self.is_comparing and may_differ):
            return
        store, local = self._site.store, await protocol.state_of(self._local, subject)
        ours, theirs, times = local.value, remote.value, [local.changed]
        if isinstance(ours, BucketState):
            container = await store.container(*subject[:2])
            if container is None or RECOVERED in container.values:
                return
            theirs = theirs and BucketState(*theirs)
            times = [time for name, (_, time) in container.metadata.items() if name != READ_ONLY]
        window = range(self.from_ms or 1, self._until_ms + 1)
        is_wanted = self.from_ms is None or any(milliseconds(time) in window for time in times)
        if self._keeps_all:
            is_wanted = local.changed != ZERO
        if not is_wanted or summary(ours or None) == summary(theirs or None):
            return
        if account := (ours or theirs)[0] if subject.name else subject.account:
            bucket, (name, data) = await self._bucket(account), settings_report(subject, ours)
            attributes = Attributes("application/json", {}, {})
            with self._site.request():
                if await store.object(bucket, name) is None:  # or they are partly replaced by now
                    await store.put_object(bucket, name, attributes, BytesBody(data))

    def _may_be_own(self, record: ObjectRecord) -> bool:
        if self.from_ms is None:
            return False
        window = range(self.from_ms, self._until_ms + 1)
        # A transition or a new master key may have renewed it since. A copy has a new payload.
        has_old_payload = TIER in record.system or milliseconds(record.payload_id) < window.stop
        is_renewed = record.is_data and has_old_payload and milliseconds(record.modified) in window
        return is_renewed or milliseconds(record.changed) in window

    async def _bucket(
        self, account: str, original: str = "", policy: int | None = None
    ) -> ContainerRecord:
        time = "".join(filter(str.isdigit, format_time_ms(self._until_ms)))
        name = "-".join(filter(None, ("recovered", time, original)))[:_NAME_LENGTH_MAX]
        store, record = self._site.store, self._lease.record
        needs_review = record.needs_review or bool(record.rollback)
        if (record.has_recovered, record.needs_review) != (True, needs_review):
            # This comes first, so that a crash cannot hide from the operator what was moved.
            await self._lease.save(has_recovered=True, needs_review=needs_review)
        with self._site.request():
            if await store.container(account, name) is None:
                values = {RECOVERED: original or "/", READ_ONLY: "yes"}
                values |= {VERSIONING: ON} if original else {}
                await store.create_container(account, name, values, policy)
            return await ensure_container(store, account, name)
