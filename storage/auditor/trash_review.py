"""Checks that what is in the trash is garbage, so that a mistake is undone before it expires.

Each entry is checked soon after its deletion. It is checked again later, because the record that
needs it may still have been on its way.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from atoll.ticking import rest
from storage.duties.duty import Duty, free_duty
from storage.model.errors import StoreError
from storage.model.features import TRASH
from storage.model.trash import TrashEntry
from storage.node.node import Node
from storage.placement.epochs import Epochs
from storage.proxy.store import Store
from storage.replica import reads
from storage.replica.interface import Replica, ReplicaFailedError

REVIEW_INTERVAL_S: Final = 5.0
PASSES_PER_AGE: Final = 3
DEPTH_MAX: Final = 3
"""A restore can make other entries needed: an object its parts, and those their tier objects."""
RETRY_S: Final = 60.0


class TrashReview:
    """Reviews the trash of some devices.

    Args:
        age_s: how long the trash keeps an entry.

    Attributes:
        failures: by device, the last reason why an entry could not be checked.
    """

    def __init__(
        self, store: Store, replicas: Iterable[Replica], epochs: Epochs, duty: Duty, age_s: float
    ) -> None:
        self._store = store
        self._replicas = list(replicas)
        self._epochs = epochs
        self._duty = duty
        self._clock = store.world.clock
        self._pass_interval_s = age_s / PASSES_PER_AGE
        self._next_pass_s = self._clock.monotonic_s() + self._pass_interval_s
        # For each device, the last sequence number that was checked once, and that of a later pass.
        self._checked = dict.fromkeys(self._replicas, 0)
        self._rechecked: dict[Replica, int] = {}
        self._restored = 0
        self.failures: dict[int, str] = {}

    async def run_once(self) -> int:
        """Check the next pages; return the number of restores. On cancel: some are checked."""
        self._restored, now_s = 0, self._clock.monotonic_s()
        # A ring change trashes all that it moves, and must not wait for this work.
        if self._store.records.context.placement.is_changing:
            return 0
        if now_s >= self._next_pass_s and not self._rechecked:
            self._next_pass_s = now_s + self._pass_interval_s
            self._rechecked = dict.fromkeys(self._replicas, 0)
        for replica in self._replicas:
            await self._check_page(replica, self._checked)
            if replica in self._rechecked and not await self._check_page(replica, self._rechecked):
                del self._rechecked[replica]
        if self._restored:
            self._next_pass_s = now_s  # see `DEPTH_MAX`
        return self._restored

    async def run_whole(self) -> int:
        """Check all entries; return the number of restores."""
        self._restored = 0
        for _ in range(DEPTH_MAX + 1):
            restoring = [replica for replica in self._replicas if await self._check_all(replica)]
            if not restoring:
                break
        for replica in restoring:
            self.failures[replica.number] = "restored objects are deleted again"
        return self._restored

    async def _check_all(self, replica: Replica) -> bool:
        """Check the entries that a device has now; return whether any was restored."""
        # A restore may return its entry to the trash, so following new entries might never end.
        last, restored, cursors = 0, self._restored, {replica: 0}
        while entries := await self._read_page(replica, last):
            last = entries[-1].sequence
        while cursors[replica] < last and await self._check_page(replica, cursors):
            pass
        return self._restored > restored

    async def _read_page(self, replica: Replica, after: int) -> list[TrashEntry]:
        if not self._store.features.is_active(TRASH):
            return []
        try:
            return await replica.read(reads.TRASH_PAGE, after)
        except ReplicaFailedError as error:
            self.failures[replica.number] = str(error)
            return []

    async def _check_page(self, replica: Replica, cursors: dict[Replica, int]) -> bool:
        """Return whether there were any entries."""
        entries = await self._read_page(replica, cursors[replica])
        for entry in entries:
            cursors[replica] = entry.sequence  # first, so that no entry can block the others
            try:
                with self._epochs.request():
                    self._restored += await self._store.trash.review(entry)
            except StoreError as error:
                self.failures[replica.number] = str(error)
                self._next_pass_s = min(self._next_pass_s, self._clock.monotonic_s() + RETRY_S)
            await self._duty.spend(0)
        return bool(entries)


async def review_trash(node: Node, duty: Duty, age_s: float) -> None:
    """Review the trash of a node's devices until cancelled."""
    replicas = [device.replica for device in node.devices.values()]
    review = TrashReview(node.store, replicas, node.epochs, duty, age_s)
    while True:
        await rest(REVIEW_INTERVAL_S)
        await review.run_once()


async def review_cluster(node: Node) -> tuple[int, list[str]]:
    """Review all devices once; return the number of restores, and what could not be checked.

    On cancel: some entries are checked.
    """
    duty = free_duty(node.store.world.clock)
    replicas = [node.replicas[number] for number in node.follower.rings.devices]
    review = TrashReview(node.store, replicas, node.epochs, duty, 0)
    restored = await review.run_whole()
    return restored, [
        f"the trash of device {device} was not fully checked: {reason}"
        for device, reason in review.failures.items()
    ]
