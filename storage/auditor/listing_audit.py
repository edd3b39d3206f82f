"""The listing audit: compares listing rows with records, in both directions, and repairs the rows.

Rows and records are on different devices, so the replicator cannot notice that all replicas of a
row are wrong. Each device walks its share once per audit interval, and stores its position in its
ledger. Older releases ignore that entry.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from itertools import islice
from typing import NamedTuple

import trio

from atoll.log import get_logger
from atoll.ticking import rest
from atoll.world import wall_s
from storage.auditor.auditor import SAVE_INTERVAL_S
from storage.auditor.dates import POLL_INTERVAL_S
from storage.auditor.listing_walk import START, ListingWalk, ObjectPath, RowAddress, Step
from storage.auditor.row_check import WrongRow, check_row
from storage.device.ledger import LISTING_AUDIT, TABLE
from storage.duties.duty import Duty
from storage.duties.failures import isolate
from storage.duties.worker_pool import work_off
from storage.model.checksum import DamagedError, unpack_body
from storage.model.due import ROW_PATIENCE_S
from storage.model.errors import UnavailableError
from storage.model.index import Index, lookup
from storage.model.mutation import Prove
from storage.model.timestamp import at_milliseconds
from storage.node.node import Node
from storage.placement.epochs import Epochs
from storage.proxy.store import Store
from storage.replica.local import LocalReplica
from storage.writer.client import COMMIT_DEADLINE_S, CommitUnknownError, DeviceUnavailableError

AGE_S_MIN = 2 * ROW_PATIENCE_S
"""A more recent write is left to its writer, and then to `storage.updater.unlisted`."""
PAGE_STEPS = 256
NAMES_AT_ONCE = 4
CHECK_OPERATIONS, REPAIR_OPERATIONS = 20, 100
"""What the budget is charged. Both call other nodes, which costs far more than a local read."""
ATTEMPTS_MAX = 3
"""For each page; after that, a name that keeps failing waits for the next pass."""
_FORMAT = b"LA\1"
_TIME_SIZE_BYTES = 8
log = get_logger()


class Checkpoint(NamedTuple):
    """How far a device's latest pass has come.

    Attributes:
        started_s: in seconds since 1970.
        position: see `storage.auditor.listing_walk`; empty once the pass has ended.
    """

    started_s: int = 0
    position: bytes = b""

    def encode(self) -> bytes:
        """Return the stored form."""
        return _FORMAT + self.started_s.to_bytes(_TIME_SIZE_BYTES) + self.position


def read_checkpoint(index: Index) -> Checkpoint:
    """Return a device's checkpoint. One that cannot be used only causes a new pass."""
    with index.snapshot() as snapshot, suppress(DamagedError):
        body = lookup(snapshot, TABLE, LISTING_AUDIT)
        if body is not None and (stored := unpack_body(body)).startswith(_FORMAT):
            fields = stored.removeprefix(_FORMAT)
            return Checkpoint(int.from_bytes(fields[:_TIME_SIZE_BYTES]), fields[_TIME_SIZE_BYTES:])
    return Checkpoint()


@dataclass(slots=True)
class ListingReport:
    """The result of a pass, or of its rest after a restart.

    Attributes:
        checked: rows that were compared with their records.
        repaired: those that were wrong.
        skipped: names that kept failing.
    """

    checked: int = 0
    repaired: int = 0
    skipped: int = 0


class ListingAudit:
    """Audits one device's share of all listings.

    Args:
        epochs: registers each check, so that ring changes and policy moves wait only for one.
        duty: is charged for the work.
        on_wrong_row: is called for each wrong row, before it is repaired.
    """

    def __init__(
        self,
        store: Store,
        epochs: Epochs,
        index: Index,
        replica: LocalReplica,
        duty: Duty,
        interval_s: float,
        on_wrong_row: Callable[[WrongRow], None],
    ) -> None:
        self._store = store
        self._clock = store.world.clock
        self._epochs = epochs
        self._index = index
        self._replica = replica
        self._duty = duty
        self._interval_s = max(interval_s, AGE_S_MIN)
        self._poll_s = min(interval_s, POLL_INTERVAL_S)
        self._on_wrong_row = on_wrong_row
        self._checkpoint: Checkpoint | None = None

    async def run(self) -> None:
        """Audit once per interval, until cancelled."""
        number = self._replica.number
        while True:
            await rest(self._poll_s)
            with isolate(f"the listings of device {number}"):
                report = await self.run_once()
                if report.checked or report.skipped:
                    log.info("listings audited", device=number, **asdict(report))

    async def run_once(self) -> ListingReport:
        """Finish an interrupted pass, or make a new one if it is due.

        On cancel: the next call repeats at most `SAVE_INTERVAL_S` and one page.

        Raises:
            IndexFailedError: the index cannot be read now.
        """
        report = ListingReport()
        if not self._replica.is_reachable:
            return report
        started_s, position = self._checkpoint = self._checkpoint or read_checkpoint(self._index)
        now_s, saved_s = int(wall_s(self._clock)), self._clock.monotonic_s()
        if not position and abs(now_s - started_s) >= self._interval_s:  # a clock may be set back
            started_s, position = now_s, START
        while position and self._replica.is_reachable:
            steps = self._read_page(position)
            position = steps.pop().position if len(steps) > PAGE_STEPS else b""
            await self._audit_page(steps, report)
            self._checkpoint = Checkpoint(started_s, position)
            if not position or self._clock.monotonic_s() >= saved_s + SAVE_INTERVAL_S:
                await self._save(self._checkpoint)
                saved_s = self._clock.monotonic_s()
        return report

    def _read_page(self, position: bytes) -> list[Step]:
        """Return a page of steps, and the first one of the next page."""
        placement = self._store.records.context.placement
        with self._index.snapshot() as snapshot:
            walk = ListingWalk(snapshot, placement, self._replica.number, self._before())
            return list(islice(walk.steps(position), PAGE_STEPS + 1))

    def _before(self) -> bytes:
        return at_milliseconds(int(1000 * (wall_s(self._clock) - AGE_S_MIN)))

    async def _save(self, checkpoint: Checkpoint) -> None:
        mutation = Prove(LISTING_AUDIT, checkpoint.encode())
        with suppress(DeviceUnavailableError, CommitUnknownError):  # a restart then repeats more
            await self._replica.commit([mutation], COMMIT_DEADLINE_S)

    async def _audit_page(self, steps: Sequence[Step], report: ListingReport) -> None:
        pending: dict[ObjectPath, list[RowAddress]] = {}
        for address in dict.fromkeys(address for step in steps for address in step.rows):
            pending.setdefault(address.path, []).append(address)

        async def audit(path: ObjectPath) -> None:
            with isolate(f"the listing of {'/'.join(path)}"):
                await self._audit_name(path, pending[path], report)
                del pending[path]

        await self._duty.spend(0, len(steps))
        for attempt in range(ATTEMPTS_MAX):
            await trio.sleep(self._poll_s if attempt else 0)
            await work_off(list(pending), audit, NAMES_AT_ONCE)
            if not pending:
                return
        report.skipped += len(pending)

    async def _audit_name(
        self, path: ObjectPath, addresses: Sequence[RowAddress], report: ListingReport
    ) -> None:
        """Check some rows of a name, and repair the wrong ones in one round."""
        wrong = [row for address in addresses if (row := await self._check(address))]
        report.checked += len(addresses)
        if not wrong:
            return
        for row in wrong:  # first, because the row may be the last trace of a lost object
            version = "current" if row.address.created is None else row.address.version.hex()
            details = {"path": "/".join(path), "version": version, "reason": row.problem}
            log.warning("a listing row is wrong; will repair it", **details)
            self._on_wrong_row(row)
        await self._duty.spend(0, REPAIR_OPERATIONS)
        versions = [row.address.created for row in wrong if row.address.created is not None]
        with self._epochs.request():
            container = await self._store.container(path.account, path.container)
            if container is None:
                return
            await self._store.relist(container, path.name, versions, max(r.newest for r in wrong))
        report.repaired += len(wrong)

    async def _check(self, address: RowAddress) -> WrongRow | None:
        """Check a row in the container that has its name now, whichever one the walk saw."""
        store, names = self._store, address.path[:2]
        await self._duty.spend(0, CHECK_OPERATIONS)
        await trio.lowlevel.checkpoint()  # reads of local devices never yield
        with self._epochs.request():
            container = await store.recent_container(*names)
            if container is None:
                return None
            wrong = await check_row(store.records, container, address, self._before())
            if wrong and await store.container(*names) != container:
                # A split or a move may have emptied the places that were read.
                raise UnavailableError("its container changed during the check")
            return wrong


async def audit_listings(
    node: Node, duty: Duty, interval_s: float, on_wrong_row: Callable[[WrongRow], None]
) -> None:
    """Run the `ListingAudit` of each of a node's devices, until cancelled."""
    async with trio.open_nursery() as nursery:
        for device in node.devices.values():
            parts = node.store, node.epochs, device.index, device.replica
            nursery.start_soon(ListingAudit(*parts, duty, interval_s, on_wrong_row).run)
