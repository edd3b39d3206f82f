"""Falsifies listing rows on all their replicas, which only the listing audit can repair.

In every run, any other wrong row that the audit finds is a violation. Otherwise its repairs would
hide the bugs that lose rows.
"""

from __future__ import annotations

from contextlib import suppress

import trio

from storage.auditor.listing_audit import AGE_S_MIN
from storage.auditor.row_check import WrongRow
from storage.model.container import ContainerRecord
from storage.model.due import DueKind, read_due
from storage.model.errors import StoreError
from storage.model.listing import Query
from storage.model.object import ObjectRecord
from storage.model.sums import range_bytes
from storage.model.timestamp import ClockDriftError
from storage.model.version_rows import VersionQuery
from storage.proxy.engine import Attributes, BytesBody, Versioning
from storage.proxy.registers.owed_rows import CLEAR_INTERVAL_S
from storage.proxy.store import Store
from storage.simulation.activity import Activity, RunContext
from storage.simulation.checker import ViolationError
from storage.simulation.inspection import expect
from storage.simulation.process import OperationCutError
from storage.simulation.sites.failover import Failover

ACCOUNT, CONTAINER = "AUTH_rows", "falsified"
FALSIFIED = "listing rows are falsified"
SHARE = 0.1
NAMES = ("ghost", "outdated", "overwritten", "unlisted", "versioned")
PASS_S = 12.0
"""Within this time, an audit that is due starts and ends."""
PASSES_MAX = 3
_FOREVER = 2**32 - 1
_PASSING = (StoreError, ClockDriftError, OperationCutError, ConnectionRefusedError)


class AuditWatch(Activity):
    """Fails the run if the audit finds a wrong row that nothing else was going to repair."""

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        run.cluster.faults.check_wrong_row = self._check

    def _check(self, row: WrongRow) -> None:
        if row.address.path.account == ACCOUNT:
            self._run.outcomes["the audit found a falsified row"] += 1
        else:
            expect(self._has_note(row), f"the audit found a wrong row, {row.problem}: {row}")

    def _has_note(self, row: WrongRow) -> bool:
        """Return whether a device has noted that it must check the row, or its name's range."""
        name_range = range_bytes(self._run.cluster.hasher(*row.address.path))
        for machine in self._run.cluster.machines:
            for index in machine.indexes.values():
                with index.snapshot() as snapshot:
                    for due in read_due(snapshot, _FOREVER, _FOREVER):
                        is_named = all(name in due.names for name in row.address.path)
                        if due.kind == DueKind.LIST_NAME and is_named:
                            return True
                        if due.kind == DueKind.LIST and due.subject.endswith(name_range):
                            return True
        return False


class WrongRows(Activity):
    """The fault. The audit meets it during the first day, beside other faults and a writer."""

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self._versions: list[bytes] = []

    @classmethod
    def is_wanted(cls, run: RunContext) -> bool:
        """Leave out runs with a standby, whose comparisons trust the listings."""
        has_standby = run.cluster.shape.is_paired or Failover.is_wanted(run)
        return run.draws(FALSIFIED, SHARE) and not has_standby

    async def prepare(self, day: int) -> None:
        """Falsify the rows, and let them grow old enough to be audited."""
        if day == 0:
            await self._run.cluster.workers[0].call(self._falsify)
            self._run.cluster.faults.counts[FALSIFIED] += 1
            self._run.cluster.let_pass(AGE_S_MIN)

    async def _falsify(self, store: Store) -> None:
        await store.create_container(ACCOUNT, CONTAINER, {})
        writes = store.records.writes
        for name in ("outdated", "overwritten", "unlisted"):
            plain = await _put(store, name)
        old, new = [await _put(store, "versioned", Versioning.ENABLED) for _ in range(2)]
        self._versions = [new.version_id, old.version_id]
        await trio.sleep(CLEAR_INTERVAL_S + 1)  # or the notes of these writes would cause a repair
        for name in NAMES:
            target, now = writes.target(await _container(store), name), store.clock.now()
            if name == "versioned":
                ghost = old._replace(write_id=now, created=now, changed=now)
                rows = [target.rows.removed(old.created, now), target.rows.version(ghost)]
            else:
                rows = [target.rows.current(None if name == "unlisted" else plain, now)]
            await writes.list(target, rows)

    async def work(self, day: int) -> None:
        """Overwrite one of the names at about the time of its repair."""
        if day == 0:
            await trio.sleep(PASS_S * (1 - self._run.random.random() / 3))
            with suppress(*_PASSING):
                await self._run.cluster.workers[0].call(lambda store: _put(store, "overwritten"))

    async def finish(self) -> None:
        """Wait for the repair. Faults and ring changes may have made a pass skip a name."""
        cluster = self._run.cluster
        for _ in range(PASSES_MAX):
            with suppress(ViolationError, *_PASSING):
                return await cluster.workers[0].call(self._check_listings)
            cluster.let_pass(AGE_S_MIN)
            await trio.sleep(PASS_S)
        return await cluster.workers[0].call(self._check_listings)

    async def _check_listings(self, store: Store) -> None:
        container = await _container(store)
        records = [await store.object(container, name) for name in NAMES]
        stored = [(record.name, record.etag) for record in records if record]
        entries = await store.list_objects(container, Query())
        listed = [(entry.name, entry.row.etag) for entry in entries if entry.row]
        expect(listed == stored, f"the audit leaves {listed} listed, instead of {stored}")
        versions = await store.list_versions(container, VersionQuery(prefix="versioned"))
        is_repaired = [entry.version for entry in versions] == self._versions
        expect(is_repaired, f"the audit leaves wrong versions listed: {versions}")


async def _container(store: Store) -> ContainerRecord:
    container = await store.container(ACCOUNT, CONTAINER)
    if container is None:
        raise ViolationError(f"{CONTAINER} is gone")
    return container


async def _put(store: Store, name: str, versioned: Versioning = Versioning.OFF) -> ObjectRecord:
    body, attributes = BytesBody(store.clock.now()), Attributes("text/plain", {}, {})
    container = await _container(store)
    return await store.put_object(container, name, attributes, body, versioned=versioned)
