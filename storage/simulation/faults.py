"""Faults within machines; the seed decides which ones happen, and when.

Disk operations fail, disks are full or slow, and disk processes die. Workers and keepers die, too,
and clients hang up. No disk loses data that was synced, and all faults end. Each run has its own
mixture of faults, so that common ones do not always hide rare ones. Faults of whole machines, and
between them, are in `storage.simulation.disasters`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import trio

from atoll.world import DiskError, DiskFullError, Random
from storage.auditor.row_check import WrongRow
from storage.data_folder import StorageFolder
from storage.device.index_home import LINK_SUFFIX
from storage.device.journal import Change
from storage.model.index import IndexFailedError, IndexFullError, IndexInDoubtError, Snapshot
from storage.simulation.process import Process, ProcessDiedError
from storage.simulation.seeded import current_scheduler

DEVICE_KINDS = (
    "disk process dies at a step",
    "disk process is killed",
    "disk is slow",
    "disk fails",
    "disk is full",
    "commit fails",
    "index cannot be read",
)
TRANSIENT_KINDS = (
    *DEVICE_KINDS,
    "worker dies at a step",
    "worker is killed",
    "client hangs up",
    "a connection breaks",
    "a node is cut off",
    "a node is cut off one way",
    "a node pauses",
    "a node loses power",
    "all nodes lose power",
    "power goes out at a step",
    "a disk fills up",
)
"""The faults that affect neither stored data, clocks nor rings."""
CLOCKS_SKEWED = "clocks are skewed"
CLOCK_OFF = "a clock is an hour or days off"
DELETION_STALLS = "a task stalls between its check and its deletion"
WRITER_STALLS = "a writer stalls between its payload and its record"
KINDS = (
    *TRANSIENT_KINDS,
    DELETION_STALLS,
    WRITER_STALLS,
    CLOCKS_SKEWED,
    "bits rot",
    "a device is emptied",
    "a device is set back",
    "a device dies",
    "a node dies",
    "a dead device returns",
    CLOCK_OFF,
    "an operator changes the devices",
    "an operator cancels a change",
    "an operator removes a dead device",
)
SHARES = {
    "a device dies": 0.15,
    "a node dies": 0.15,
    "an operator changes the devices": 0.3,
    DELETION_STALLS: 0.8,
}
"""The share of runs that may have a fault, if it is not half. The rare ones prolong a run."""
FRAGMENTS_WAIT = "fragments wait for their record until a sweep has passed"
"""Comes with `CLOCK_OFF`, because only a wrong clock makes such fragments look abandoned."""
CREATION_STALLS = "a request stalls after it has created a bucket"
"""Comes with the workload in which another client uses that bucket meanwhile."""
RACED_BUCKET = "racingcreators"
"""The bucket of that workload, `RacingCreators`. It must be the class name in lower case."""
OLD_DISK_RETURNS = "a replaced disk is mounted again"
OLD_HISTORY_RETURNS = "a replaced disk returns with its node's old history"
RETURN_KINDS = dict.fromkeys((OLD_DISK_RETURNS, OLD_HISTORY_RETURNS), "a device is emptied")
"""The faults of `storage.simulation.old_disks`, and the general kind that enables each."""
TORN_APPEND = "an append to a pack is torn"
FAILED_SYNC = "the sync of a pack fails"
POWER_IN_MOVE = "power goes out during compaction or conversion"
FULL_IN_MOVE = "a disk fills up during compaction or conversion"
PACK_KINDS = {
    TORN_APPEND: "disk process dies at a step",
    FAILED_SYNC: "disk fails",
    POWER_IN_MOVE: "power goes out at a step",
    FULL_IN_MOVE: "a disk fills up",
}
"""The faults of `storage.simulation.pack_faults`, and the general kind that enables each."""
INDEX_DISK_LOST = "the disk of an index is lost"
INDEX_SET_BACK = "the disk of an index is set back"
INDEX_KINDS = {INDEX_DISK_LOST: "a device is emptied", INDEX_SET_BACK: "a device is set back"}
"""The same for `storage.simulation.index_disks`."""
SLOW_DEVICE = "a device stays slow"
SLOW_LINK = "a link stays slow"
SLOW_KINDS = {SLOW_DEVICE: "disk is slow", SLOW_LINK: "a connection breaks"}
"""The same for `storage.simulation.slowness`."""
SITES_APART = "the standby cannot reach its primary"
LOGS_LOST = "a node loses its change logs"
STANDBY_RESTORED = "the standby is restored from a copy"
SITE_KINDS = {
    SITES_APART: "a node is cut off",
    LOGS_LOST: "a disk fills up",
    STANDBY_RESTORED: "a node loses power",
}
"""The same for `storage.simulation.sites`."""
DATA = StorageFolder(Path("/simulated"))
"""No real folder has this name; the delivery of keys looks for some files on the real disk."""
_DEVICES = DATA.devices.name
_INDEX = "index"
_DEVICE_PART = len(DATA.devices.parts)
_FAILING = frozenset(
    ("create", "write", "sync", "link", "unlink", "rename", "replace", "open", "read", "list")
)
_PAYLOAD_PARTS = _DEVICE_PART + 3
"""Files above this depth describe the device itself. They are spared, because a node that cannot
read them gives the device up for good."""
TROUBLE_S_MAX = 5.0
PACES = (0.05, 0.3, 1.0)
SLOW_S_MAX = 6.0


class Commit(NamedTuple):
    """A transaction that a device has committed, with its index before and after it.

    Attributes:
        is_replay: whether it comes from the journal. It may repeat an earlier commit, or be one
            that a crash has interrupted. Its changes omit the removed keys.
    """

    device: int
    changes: list[Change]
    before: Snapshot
    after: Snapshot
    is_replay: bool = False


def device_of(path: Path) -> int:
    """Return the number of the device that a path belongs to; -1 for a path of the node itself."""
    parts = path.parts
    if len(parts) <= _DEVICE_PART or parts[_DEVICE_PART - 1] != _DEVICES:
        return -1
    return int(parts[_DEVICE_PART][1:].removesuffix(LINK_SUFFIX))


class FaultInjector:
    """Decides at each step of each process whether a fault happens.

    Args:
        devices: number of devices.
        note: writes to the trace.

    Attributes:
        kinds: the faults that may happen in this run.
        counts: how often each fault happened.
        is_quiet: whether no faults may happen now.
        slow_s: how much longer blocking work takes on some devices, even while it is quiet.
        cut_power: cuts the power of a process's machine; set by the simulation.
        writer_step: may cause further faults in disk processes; set by the simulation.
        commit_checks: are called after each commit; added by the simulation.
        check_wrong_row: is called when the audit finds a wrong row; set by the simulation.
    """

    def __init__(self, random: Random, devices: int, note: Callable[[str, str], None]) -> None:
        self._random = random
        self.note = note
        self.kinds = {kind for kind in KINDS if random.random() < SHARES.get(kind, 0.5)}
        special = PACK_KINDS | INDEX_KINDS | SLOW_KINDS | SITE_KINDS | {FRAGMENTS_WAIT: CLOCK_OFF}
        special |= RETURN_KINDS
        self.kinds |= {kind for kind, general in special.items() if general in self.kinds}
        self.counts = Counter(dict.fromkeys((*KINDS, *special), 0))
        self.writer_step: Callable[[Process, str, Path], None] = lambda *_: None
        self.commit_checks: list[Callable[[Commit], None]] = []
        self.check_wrong_row: Callable[[WrongRow], None] = lambda _: None
        self.is_quiet = True
        self.slow_s: dict[int, float] = {}
        self._troubles = dict.fromkeys(range(devices), "")
        self.cut_power: Callable[[Process], None] = _nobody
        self._step_rate = (0.0005, 0.002, 0.01)[random.randrange(3)]

    def happens(self, kind: str, rate: float) -> bool:
        """Decide whether a fault happens now, if this run may have it."""
        if self.is_quiet or kind not in self.kinds or self._random.random() >= rate:
            return False
        self.counts[kind] += 1
        self.note("fault", kind)
        return True

    async def trouble(self) -> None:
        """Give devices phases of trouble, at times several at once, until cancelled."""
        kinds = [kind for kind in DEVICE_KINDS if kind in self.kinds]
        devices = len(self._troubles)
        pace = PACES[self._random.randrange(len(PACES))]
        ease_s = TROUBLE_S_MAX * self._random.random() * 2 * pace
        async with trio.open_nursery() as nursery:
            for device in range(devices if kinds else 0):
                nursery.start_soon(self._trouble, device, kinds, ease_s, TROUBLE_S_MAX * pace)

    async def _trouble(
        self, device: int, kinds: list[str], ease_s: float, trouble_s: float
    ) -> None:
        while True:
            await trio.sleep(self._random.random() * ease_s)
            self._troubles[device] = kinds[self._random.randrange(len(kinds))]
            self.note("trouble", f"{self._troubles[device]} at {device}")
            await trio.sleep(self._random.random() * trouble_s)
            self._troubles[device] = ""

    def strikes(self, device: int, kind: str, rate: float) -> bool:
        """Decide whether an operation fails, given the trouble that the device is in now."""
        return self._troubles.get(device) == kind and self.happens(kind, rate)

    # Called by the processes

    def step(self, process: Process, operation: str, path: Path) -> None:
        """Possibly make a disk operation fail, or kill the process that requests it."""
        if self.slow_s:
            process.delay_s = max(process.delay_s, self.slow_s.get(device_of(path), 0.0))
        if self.is_quiet:
            return
        if self.happens("power goes out at a step", self._step_rate / 25):
            self.cut_power(process)
            raise ProcessDiedError(process.name)
        if process.device < 0 and self.happens("worker dies at a step", self._step_rate):
            self._kill(process)
        if process.device >= 0:
            self.writer_step(process, operation, path)
        device = device_of(path)
        if not self._troubles.get(device):
            return
        if process.device >= 0 and self.strikes(device, "disk process dies at a step", 0.1):
            self._kill(process)
        if operation not in _FAILING or len(path.parts) < _PAYLOAD_PARTS:
            return
        if path.parts[_DEVICE_PART + 1] == _INDEX and (operation != "sync" or process.device < 0):
            return  # the page cache serves all else; and a reader would give the device up for good
        if self.strikes(device, "disk fails", 0.3):
            raise DiskError(operation, path, "injected")
        if operation in ("write", "replace") and self.strikes(device, "disk is full", 0.7):
            raise DiskFullError(operation, path, "injected")

    def commit(self, process: Process, device: int, step: str) -> None:
        """Possibly make a commit fail, before or after it is durable, or kill the process."""
        process.check()
        if self.happens("power goes out at a step", self._step_rate / 5):
            self.cut_power(process)
            raise ProcessDiedError(process.name)
        if not self._troubles.get(device):
            return
        if self.strikes(process.device, "disk process dies at a step", 0.2):
            self._kill(process)
        if self.strikes(process.device, "commit fails", 0.2):
            raise (IndexFailedError if step == "commit" else IndexInDoubtError)("injected")
        if step == "commit" and self.strikes(device, "disk is full", 0.5):
            raise IndexFullError("injected")

    def check_commit(self, commit: Commit) -> None:
        """Run all checks of a commit."""
        try:
            for check in self.commit_checks:
                check(commit)
        except Exception as error:  # raised here, it could be lost with the dying disk process
            self.note("violation", str(error))
            current_scheduler().fail(error)

    def is_cached(self, path: Path) -> bool:
        """Tell whether the page cache has a file; it has none of a slow device."""
        return not self.slow_s or device_of(path) not in self.slow_s

    def _kill(self, process: Process) -> None:
        process.die()
        raise ProcessDiedError(process.name)

    def pause_s(self, process: Process) -> float:
        """Return how long blocking work takes."""
        if self.is_quiet:
            return 0.0
        if self.strikes(process.device, "disk is slow", 0.3):
            return self._random.random() * SLOW_S_MAX
        chance = self._random.random()
        return 0.0 if chance < 0.8 else (chance - 0.8) * 0.05


def _nobody(process: Process) -> None:
    return
