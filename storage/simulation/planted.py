"""Planted bugs: mistakes that somebody in a hurry might make, to test that the checks find them.

Each bug is a patch of named functions of the real code. It is applied for some runs and then
removed; the code itself contains none of it. Patches need interpreted modules, because compiled
modules call each other's functions directly.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import storage.container.server
import storage.device.pack_appender
import storage.fleet.healer
import storage.fleet.mover
import storage.object.effects
import storage.object.server
import storage.proxy.agreement.voters
import storage.proxy.registers.registers
import storage.sharder.copier
import storage.simulation.pack_faults
import storage.simulation.run
import storage.writer.conversion
from atoll.errors import OperatorError
from atoll.world import DiskError, Random
from atoll.world.memory_disk import MemoryBlockFile, MemoryDisk, MemoryFile
from storage.auditor.auditor import Auditor
from storage.auditor.pack_audit import PackAudit
from storage.device.checkpoints import Checkpoints
from storage.device.folder import DeviceFolder
from storage.device.journal import Journal
from storage.device.pack_appender import PackAppender
from storage.device.transaction import Transaction
from storage.ledger.copy_count import RangeStock
from storage.ledger.copy_count import Shape as CodedShape
from storage.model.mutation import Outcome, PutRow, Status
from storage.model.row import Counters
from storage.model.shards import ShardMap
from storage.placement.rollback import CommitHistory
from storage.proxy.agreement.quorum import Tally
from storage.proxy.erasure.repair import Repairs
from storage.proxy.listings.shards import ShardReader
from storage.proxy.registers.recorder import Recorder
from storage.replicator.obsolete import ObsoleteRecords
from storage.sharder.copier import ShardCopier
from storage.simulation import repair_bugs
from storage.simulation.cluster import Shape
from storage.simulation.deaths import DEVICE_DIES, RETURNS
from storage.simulation.faults import (
    FAILED_SYNC,
    FULL_IN_MOVE,
    LOGS_LOST,
    POWER_IN_MOVE,
    TORN_APPEND,
    FaultInjector,
)
from storage.simulation.shard_bugs import (
    first_page,
    first_source,
    only_source,
    skip_versions,
    trust_map,
)
from storage.simulation.standby_bugs import ignore_tokens, ignore_waiting
from storage.simulation.workload import PAUSES_S_MAX, RACE, Mixture
from storage.sites import change_feed, follower
from storage.writer.compaction import Compaction
from storage.writer.writer import Writer

Real = Callable[..., Any]


class PlantedError(OperatorError):
    """A bug cannot be planted; the message says why."""


@dataclass(frozen=True, slots=True)
class Patch:
    """A replacement for a function.

    Attributes:
        owner: the module or class that contains the function.
        name: the function's name there.
        planted: is called instead; its first argument is the real function.
    """

    owner: Any
    name: Any
    planted: Callable[..., Any]

    @contextmanager
    def applied(self) -> Iterator[None]:
        """Apply the patch while the context is open.

        Raises:
            PlantedError: the function does not exist, or is compiled.
        """
        table = vars(self.owner)
        if self.name not in table:
            raise PlantedError(f"{self.owner} has no {self.name} any more to plant a bug in")
        held, planted = table[self.name], self.planted
        if not hasattr(held, "__code__"):
            raise PlantedError(f"{self.name} is compiled: set ATOLL_INTERPRETED=1")

        def patched(*arguments: Any, **options: Any) -> Any:
            return planted(held, *arguments, **options)

        setattr(self.owner, self.name, patched)
        try:
            yield
        finally:
            setattr(self.owner, self.name, held)


@dataclass(frozen=True, slots=True)
class Bug:
    """A planted bug.

    Attributes:
        what: says what is wrong, as a statement.
        patches: the patches that cause it.
        nodes: the number of nodes with which it shows soonest.
        seed: a seed that found the bug when this was last checked.
        is_rare: whether it takes seconds of CPU time to find, unless that seed still does.
    """

    what: str
    patches: tuple[Patch, ...]
    nodes: int = 1
    seed: int = 0
    is_rare: bool = False

    @contextmanager
    def planted(self) -> Iterator[None]:
        """Plant it while the context is open.

        Raises:
            PlantedError: it cannot be planted.
        """
        with ExitStack() as stack:
            for patch in self.patches:
                stack.enter_context(patch.applied())
            yield


@contextmanager
def planted(name: str) -> Iterator[None]:
    """Plant a bug while the context is open.

    Raises:
        PlantedError: there is no bug with this name, or it cannot be planted.
    """
    if name not in BUGS:
        raise PlantedError(f"no planted bug is called {name}; there are: {', '.join(BUGS)}")
    with BUGS[name].planted():
        yield


# Bugs in what is written


def _do_nothing(real: Real, *arguments: Any, **options: Any) -> None:
    return


def _doubt_nothing(real: Real, *arguments: Any) -> None:
    real(*arguments)


def _forget_payloads(real: Real, disk: MemoryDisk, folder: Path) -> None:
    if folder.name == "index":
        real(disk, folder)


def _append_unsynced(real: Real, journal: Any, record: Any) -> None:
    with Patch(MemoryBlockFile, "sync", _do_nothing).applied():
        real(journal, record)


def _clear_unsynced(real: Real, checkpoints: Any) -> None:
    checkpoints._data.sync = lambda: None
    real(checkpoints)


# Bugs in packs


def _sync_again(real: Real, appender: Any) -> None:
    if appender._file is not None:
        with suppress(DiskError):
            appender._file.sync()
    real(appender)


def _move_unsynced(real: Real, compaction: Any, *arguments: Any) -> None:
    real(compaction, *arguments)
    compaction._appender._is_synced = True


def _delete_first(real: Real, compaction: Any, entries: Any, txn: Any) -> None:
    txn.payloads.disk.unlink(txn.payloads.pack_path(entries[0].place.pack))
    with Patch(storage.simulation.pack_faults, "inspect_packs", _do_nothing).applied():
        real(compaction, entries, txn)  # only a fault may reveal it
        compaction._appender.sync()


def _convert_at_once(real: Real, txn: Any, name: bytes, seal: bytes) -> Any:
    size_bytes = real(txn, name, seal)
    txn.payloads.remove(name)
    return size_bytes


# Bugs in decisions


def _apply_what_can_be(real: Real, writer: Any, txn: Any, number: int, group: Any) -> Any:
    rows = [one for one in group if isinstance(one, PutRow)]
    others = [one for one in group if not isinstance(one, PutRow)]
    answers: dict[int, Outcome] = {}
    for part in (others, rows):
        if part:
            answers |= dict(zip(map(id, part), real(writer, txn, number, part), strict=True))
    return [answers[id(one)] for one in group]


def _same(real: Real, counters: Any, name: bytes, old: Any, new: Any) -> Any:
    return counters


async def _judge_once(real: Real, *arguments: Any, **options: Any) -> Any:
    return await real(*arguments, **{**options, "is_exact": False})


def _forget_promises(real: Real, *arguments: Any) -> Outcome | None:
    refusal: Outcome | None = real(*arguments)
    return None if refusal is None or refusal.status == Status.PROMISED else refusal


async def _believe(real: Real, *arguments: Any) -> bool:
    return True


# Bugs in who is asked


def _fill_at_once(real: Real, *arguments: Any, **options: Any) -> None:
    real(*arguments, **{**options, "is_filled": True})


def _one_is_enough(real: Real, tally: Any, voters: Any, needed: int | None = None) -> None:
    real(tally, voters, min(1, len(set(voters))))


def _one(real: Real, voters: int) -> int:
    return 1


# Bugs in what is reported


def _overlook_parity(
    real: Real, stock: Any, copies: int, fragments: int, objects: int, shape: CodedShape
) -> None:
    has_data = fragments >= shape.data_count
    real(stock, copies, shape.fragments if has_data else fragments, objects, shape)


# Workloads and faults that reveal a bug


def _drawn(is_wanted: Callable[[Mixture, Shape], bool]) -> Patch:
    """Return a patch that limits clients to workloads that reveal a bug; others need many runs."""

    def draw(real: Real, random: Random, shape: Shape) -> Mixture:
        mixture: Mixture = real(random, shape)
        return mixture if is_wanted(mixture, shape) else draw(real, random, shape)

    return Patch(storage.simulation.run, "draw_mixture", draw)


def _suffering(*kinds: str, rate: float = 1.0) -> Patch:
    """Return a patch with which some faults happen at this rate, and no others."""

    def create(real: Real, faults: Any, *arguments: Any) -> None:
        real(faults, *arguments)
        happens, faults.kinds = faults.happens, set(kinds)
        faults.happens = lambda kind, _: happens(kind, rate)

    return Patch(FaultInjector, "__init__", create)


def _shaped(shape: Shape) -> Patch:
    """Return a patch that gives all runs this cluster."""
    return Patch(storage.simulation.run, "draw_shape", lambda *_: shape)


def _churn(real: Real, random: Random, shape: Shape) -> Mixture:
    names = tuple((max(shape.containers), str(number)) for number in range(12))
    sizes = (900, 3000, 20_000, 150_000)
    return Mixture(("put", "put", "get", "delete"), names, False, sizes, max(PAUSES_S_MAX))


CHURN = Patch(storage.simulation.run, "draw_mixture", _churn)
"""A workload that keeps compaction busy, erasure coded if the cluster can be."""
_SMALL = _shaped(Shape(1, 3, 3, 2))
_ALONE = _shaped(Shape(1, 1, 1, 2))
_WITHOUT_PACKS = _shaped(Shape(1, 1, 1, 2, has_packs=False))
_WITH_SPARE = _shaped(Shape(1, 4, 3, 1))
_SHARDED = _shaped(Shape(1, 4, 3, 2, has_shards=True))
_SHARDED_NODES = _shaped(Shape(4, 1, 3, 1, has_shards=True))
_PAIRED = _shaped(Shape(1, 1, 1, 1, is_paired=True))
_RETURNS = _suffering(DEVICE_DIES, RETURNS)
_CHANGES = _suffering("an operator changes the devices")
_EMPTIED = _suffering("a device is emptied")
_POWER_CUTS = _suffering("power goes out at a step", rate=0.002)
_FREQUENT_CHECKPOINTS = Patch(Checkpoints, "prepare", lambda _, checkpoints: checkpoints.make())
_FILES = _drawn(lambda mixture, _: len(mixture.names) > 3 and min(mixture.sizes) > 1024)
_DELETIONS = _drawn(
    lambda mixture, _: len(mixture.names) > 5 and mixture.operations.count("delete") > 2
)
_RACES = _drawn(lambda mixture, _: mixture.operations == RACE)
_LISTED_RACES = _drawn(
    lambda mixture, _: (
        len(mixture.names) == 1
        and "list" in mixture.operations
        and mixture.operations.count("swap") + mixture.operations.count("create") > 3
        and mixture.pause_s_max == min(PAUSES_S_MAX)
    )
)
_LISTED_WRITES = _drawn(
    lambda mixture, _: (
        len(mixture.names) > 2
        and mixture.operations.count("list") > 1
        and mixture.operations.count("put") > 2
        and mixture.pause_s_max == PAUSES_S_MAX[1]
    )
)
_VERSIONS = _drawn(lambda mixture, _: mixture.operations.count("version") > 3)
_CODED = _drawn(lambda mixture, shape: shape.coded is None or ("coded", "a") in mixture.names)

BUGS = {
    "unsynced-payload": Bug(
        "a payload's bytes are not synced",
        (Patch(MemoryFile, "sync", _do_nothing), _WITHOUT_PACKS, _FILES, _POWER_CUTS),
    ),
    "unsynced-name": Bug(
        "a payload's name is not synced",
        (Patch(MemoryDisk, "sync_folder", _forget_payloads), _WITHOUT_PACKS, _FILES, _POWER_CUTS),
        seed=4,
    ),
    "unsynced-index": Bug(
        "the journal is not synced", (Patch(Journal, "append", _append_unsynced), _POWER_CUTS)
    ),
    "unsynced-checkpoint": Bug(
        "the journal is cleared although the index is not synced",
        (Patch(Checkpoints, "make", _clear_unsynced), _FREQUENT_CHECKPOINTS, _POWER_CUTS),
    ),
    "trusted-tail": Bug(
        "recovery indexes a torn fragment at the end of a pack",
        (
            Patch(storage.device.pack_appender, "is_intact", lambda *_: True),
            _shaped(Shape(1, 3, 3, 1, coded=(2, 1))),
            CHURN,
            _suffering(TORN_APPEND, rate=0.05),
        ),
        seed=6,
        is_rare=True,
    ),
    "repeated-sync": Bug(
        "a failed sync of a pack is repeated, and then believed",
        (
            Patch(PackAppender, "sync", _sync_again),
            _ALONE,
            _FILES,
            _suffering(FAILED_SYNC, rate=0.1),
        ),
    ),
    "unsynced-move": Bug(
        "compaction does not sync its copies",
        (
            Patch(Compaction, "_move", _move_unsynced),
            _ALONE,
            CHURN,
            _suffering(POWER_IN_MOVE, rate=0.5),
        ),
    ),
    "deleted-source": Bug(
        "compaction deletes a pack before it writes the copies, to have space for them",
        (
            Patch(Compaction, "_move", _delete_first),
            _ALONE,
            CHURN,
            _suffering(FULL_IN_MOVE),
        ),
        seed=3,
    ),
    "hasty-conversion": Bug(
        "conversion deletes a file before its entry is committed",
        (
            Patch(storage.writer.conversion, "_convert_file", _convert_at_once),
            _WITHOUT_PACKS,
            CHURN,
            _suffering(POWER_IN_MOVE, rate=0.5),
        ),
    ),
    "early-acknowledgement": Bug(
        "a write is acknowledged before its quorum",
        (Patch(Tally, "__init__", _one_is_enough),),
        nodes=3,
        is_rare=True,
    ),
    "minority-read": Bug(
        "readers ask no majority",
        (
            Patch(storage.proxy.registers.registers, "majority", _one),
            Patch(storage.proxy.agreement.voters, "majority", _one),
        ),
        nodes=3,
        is_rare=True,
    ),
    "unsummed-tombstones": Bug(
        "deletions of versions are not summed up",
        (Patch(storage.object.effects, "_mark", _do_nothing), _SMALL),
    ),
    "row-alone": Bug(
        "a row is stored although its record was refused",
        (Patch(Writer, "_apply_group", _apply_what_can_be), _LISTED_RACES, _SMALL, _suffering()),
        is_rare=True,
    ),
    "stale-counters": Bug(
        "counters do not change with their rows", (Patch(Counters, "replace", _same), _SMALL)
    ),
    "dropped-report": Bug(
        "what is owed to an account is dropped", (Patch(Transaction, "owe", _do_nothing), _SMALL)
    ),
    "loose-condition": Bug(
        "a condition is judged before the write, and not with it",
        (Patch(Recorder, "store", _judge_once),),
        nodes=3,
        is_rare=True,
    ),
    "broken-promise": Bug(
        "a device takes what it promised to a round of agreement not to take",
        (
            Patch(storage.object.server, "_promised_to_another", _forget_promises),
            _RACES,
            _suffering(),
        ),
        nodes=3,
        is_rare=True,
    ),
    "early-vote": Bug(
        "an emptied device votes before it is filled",
        (Patch(DeviceFolder, "format", _fill_at_once), _EMPTIED),
        nodes=3,
        is_rare=True,
    ),
    "believed-copy": Bug(
        "a device that was set back to an older copy votes",
        (
            Patch(CommitHistory, "learn", _doubt_nothing),
            _suffering("a device is set back", "a device is emptied"),
        ),
        nodes=3,
        is_rare=True,
    ),
    "resurrection": Bug(
        "a device that was marked out brings deleted objects back",
        (
            Patch(ObsoleteRecords, "find", repair_bugs.find_nothing),
            _WITH_SPARE,
            _DELETIONS,
            _RETURNS,
        ),
        seed=7,
    ),
    "forgotten-weight": Bug(
        "a device that is taken back does not get its weight again",
        (
            Patch(storage.fleet.healer, "take_back", repair_bugs.forget_weight),
            _WITH_SPARE,
            _RETURNS,
        ),
    ),
    "awaited-dead": Bug(
        "a change of the rings waits for a device that died during it",
        (
            Patch(storage.fleet.mover, "next_step", repair_bugs.wait_for_all),
            _shaped(Shape(1, 5, 3, 1)),
            _suffering(DEVICE_DIES, "an operator changes the devices"),
        ),
        seed=9,
        is_rare=True,
    ),
    "cleared-target": Bug(
        "a repair first deletes the fragment on its target, where another may have moved it",
        (
            Patch(Repairs, "_make", repair_bugs.clear_targets),
            Patch(Repairs, "_make", repair_bugs.pause),
            CHURN,
            _CHANGES,
        ),
        nodes=5,
        is_rare=True,
    ),
    "stale-writer": Bug(
        "a shard takes rows from a writer with an outdated map",
        (
            Patch(storage.container.server, "refuses_rows", _do_nothing),
            _SHARDED,
            _LISTED_WRITES,
            _suffering(),
        ),
        is_rare=True,
    ),
    "stale-reader": Bug(
        "a listing does not check that its shards are still active",
        (Patch(ShardReader, "_confirmed", trust_map), _SHARDED, _LISTED_WRITES, _suffering()),
        is_rare=True,
    ),
    "single-write": Bug(
        "during a split, rows are written only to the old shard",
        (Patch(ShardMap, "numbers_for", only_source), _SHARDED, _LISTED_WRITES, _suffering()),
        seed=34,
        is_rare=True,
    ),
    "uncopied-versions": Bug(
        "a split does not copy the rows of versions",
        (Patch(ShardCopier, "_write", skip_versions), _SHARDED, _VERSIONS, _suffering()),
    ),
    "half-merged": Bug(
        "a merge copies only its first shard",
        (Patch(ShardCopier, "__init__", first_source), _SHARDED_NODES, _LISTED_WRITES),
        nodes=4,
        seed=2,
        is_rare=True,
    ),
    "minority-copy": Bug(
        "a split or merge copies the rows of one replica, which may have missed some",
        (
            Patch(storage.sharder.copier, "compare_pages", first_page),
            _SHARDED_NODES,
            _LISTED_WRITES,
        ),
        nodes=4,
        is_rare=True,
    ),
    "early-checkpoint": Bug(
        "a standby states a time although copies from before it are unfinished",
        (Patch(follower.Follower, "progress", ignore_waiting), _PAIRED, CHURN),
        seed=13,
        is_rare=True,
    ),
    "trusted-log": Bug(
        "a standby does not notice that a change log has lost entries",
        (Patch(change_feed, "coverage", ignore_tokens), _PAIRED, CHURN, _suffering(LOGS_LOST)),
        is_rare=True,
    ),
    "unread-payloads": Bug(
        "the audit does not read payloads",
        (
            Patch(Auditor, "_audit_payload", _believe),
            Patch(PackAudit, "audit_range", _believe),
            _FILES,
            _suffering("bits rot"),
        ),
        nodes=3,
        is_rare=True,
    ),
    "overlooked-parity": Bug(
        "the ledger does not miss parity",
        (
            Patch(RangeStock, "take_coded", _overlook_parity),
            _shaped(Shape(4, 1, 3, 1, coded=(2, 2))),
            _CODED,
            _EMPTIED,
        ),
        nodes=4,
        is_rare=True,
    ),
}
"""All bugs, by name."""
