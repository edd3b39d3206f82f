"""Sets aside what only a former primary has, before it is made equal to the new one.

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
from storage.model.timestamp import ZERO, milliseconds
from storage.node.site_record import SiteRecord
from storage.proxy.system_containers import ensure_container
from storage.s3.access.acl import ACL
from storage.s3.marks import ON
from storage.sites import protocol
from storage.sites.exports import Exports
from storage.sites.site import Site
from storage.sites.versions import Versions, subject_of

RECOVERED: Final = "x-atoll-recovered"
"""In the metadata of such a bucket: the name of the original. A standby does not delete it."""
_DROPPED: Final = (HOLD, MODE, UNTIL, ACL, SOURCE_VERSION, "x-delete-at")
_NAME_LENGTH_MAX: Final = 255


class Recovery:
    """Keeps writes until the first full comparison has ended.

    Attributes:
        from_ms: older records are known to have reached the other site; None to keep nothing.
    """

    def __init__(self, site: Site, record: SiteRecord) -> None:
        self._site = site
        self._local = Exports(site, record.accounts)
        self._until_ms = record.since_ms
        self.from_ms = record.keeps_from_ms

    async def keep(self, container: ContainerRecord, record: ObjectRecord) -> None:
        """Set a record aside that is about to be undone, if a client here may have written it."""
        store = self._site.store
        if not self._may_be_own(record):
            return
        bucket = await self._bucket(container)
        if await store.object(bucket, record.name, record.write_id) is not None:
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

    def _may_be_own(self, record: ObjectRecord) -> bool:
        if self.from_ms is None:
            return False
        window = range(self.from_ms, self._until_ms + 1)
        # A transition or a new master key may have renewed it since. A copy has a new payload.
        has_old_payload = TIER in record.system or milliseconds(record.payload_id) < window.stop
        is_renewed = record.is_data and has_old_payload and milliseconds(record.modified) in window
        return is_renewed or milliseconds(record.changed) in window

    async def _bucket(self, original: ContainerRecord) -> ContainerRecord:
        time = "".join(filter(str.isdigit, format_time_ms(self._until_ms)))
        name, store = f"recovered-{time}-{original.name}"[:_NAME_LENGTH_MAX], self._site.store
        with self._site.request():
            if await store.container(original.account, name) is None:
                values = {RECOVERED: original.name, READ_ONLY: "yes", VERSIONING: ON}
                await store.create_container(original.account, name, values, original.policy)
            return await ensure_container(store, original.account, name)
