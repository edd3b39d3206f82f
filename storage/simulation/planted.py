"""Planted bugs: mistakes that somebody in a hurry might make, to test that the checks find them.

Each bug is a patch of named functions of the real code. It is applied for some runs and then
removed; the code itself contains none of it. Patches need interpreted modules, because compiled
modules call each other's functions directly.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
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
import storage.writer.conversion
from atoll.cluster_time import ClusterTime
from atoll.world.memory_disk import MemoryBlockFile, MemoryDisk, MemoryFile
from storage.administration.rotation import Census
from storage.auditor.auditor import Auditor
from storage.auditor.pack_audit import PackAudit
from storage.device.checkpoints import Checkpoints
from storage.device.folder import DeviceFolder
from storage.device.journal import Journal
from storage.device.pack_appender import PackAppender
from storage.device.transaction import Transaction
from storage.fleet import copy_verdict
from storage.ledger.copy_count import RangeCounts
from storage.model.mutation import Outcome, PutRow, Status
from storage.model.row import Counters
from storage.model.shards import ShardMap
from storage.model.waiting_list import WaitingList
from storage.placement.rollback import CommitHistory
from storage.proxy.agreement.quorum import Tally
from storage.proxy.erasure.repair import Repairs
from storage.proxy.listings.shards import ShardReader
from storage.proxy.registers.recorder import Recorder
from storage.proxy.registers.writes import Writes
from storage.replicator.obsolete import ObsoleteRecords
from storage.sharder.copier import ShardCopier
from storage.simulation import adoptions, pack_bugs, repair_bugs
from storage.simulation.buckets import bugs as bucket_bugs
from storage.simulation.buckets.successors import RecreatedAccounts
from storage.simulation.cluster import Shape
from storage.simulation.deaths import DEVICE_DIES
from storage.simulation.deletion_bugs import HASTY_REAPER, OVERTAKEN_MOVER
from storage.simulation.faults import (
    CLOCK_OFF,
    DELETION_STALLS,
    FAILED_SYNC,
    FULL_IN_MOVE,
    LOGS_LOST,
    POWER_IN_MOVE,
    RETURN_KINDS,
    SITES_APART,
    TORN_APPEND,
)
from storage.simulation.overwrite_bugs import FAILED_OVERWRITES, UNCOUNTED_COPIES
from storage.simulation.patches import Patch, PlantedError, Real
from storage.simulation.priorities import REVERSED_GROUPS
from storage.simulation.scenarios import (
    ADOPTIONS,
    ALONE,
    BURSTS,
    CHANGES,
    CHURN,
    CODED,
    CODED_WITH_SPARES,
    CODED_WRITES,
    DELETIONS,
    DISTANT,
    EMPTIED,
    FILES,
    FREQUENT_CHECKPOINTS,
    LASTING_FRAGMENTS,
    LATE_CONNECTIONS,
    LISTED_RACES,
    LISTED_WRITES,
    LOST_LATE_ROWS,
    MANY_KEYS,
    MOVING,
    OVERWRITES,
    PAIRED,
    POWER_CUTS,
    PRIORITIES,
    RACES,
    REVIVALS,
    SHARDED,
    SHORTCUTS,
    SMALL,
    VERSIONS,
    WATCHED_HEALTH,
    WITH_SPARE,
    WITHOUT_EXTRAS,
    WITHOUT_PACKS,
    delayed,
    shaped,
    suffering,
)
from storage.simulation.shard_bugs import (
    first_page,
    first_source,
    only_source,
    skip_versions,
    trust_map,
)
from storage.simulation.sites import bugs as site_bugs
from storage.simulation.write_shortcuts import IGNORED_EARLY_FAILURE, UNSYNCED_REST
from storage.sites import change_feed, follower
from storage.writer.compaction import Compaction
from storage.writer.writer import Writer


@dataclass(frozen=True, slots=True)
class Bug:
    """A planted bug.

    Attributes:
        what: says what is wrong, as a statement.
        patches: the patches that cause it.
        scenario: the patches that provoke it, and are harmless without it.
        nodes: the number of nodes with which it shows soonest.
        seed: a seed that found the bug when this was last checked.
        is_rare: whether finding it may take seconds of CPU time.
        has_extras: whether its scenario keeps what `WITHOUT_EXTRAS` leaves out.
    """

    what: str
    patches: tuple[Patch, ...]
    scenario: tuple[Patch, ...] = ()
    nodes: int = 1
    seed: int = 0
    is_rare: bool = False
    has_extras: bool = False

    @contextmanager
    def planted(self) -> Iterator[None]:
        """Plant it while the context is open.

        Raises:
            PlantedError: it cannot be planted.
        """
        with ExitStack() as stack:
            plain = WITHOUT_EXTRAS if self.scenario and not self.has_extras else ()
            for patch in plain + self.patches + self.scenario:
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


BUGS = {
    "unsynced-payload": Bug(
        "a payload's bytes are not synced",
        (Patch(MemoryFile, "sync", _do_nothing),),
        (WITHOUT_PACKS, FILES, POWER_CUTS),
    ),
    "unsynced-name": Bug(
        "a payload's name is not synced",
        (Patch(MemoryDisk, "sync_folder", _forget_payloads),),
        (WITHOUT_PACKS, FILES, POWER_CUTS),
        seed=4,
    ),
    "unsynced-index": Bug(
        "the journal is not synced", (Patch(Journal, "append", _append_unsynced),), (POWER_CUTS,)
    ),
    "unsynced-checkpoint": Bug(
        "the journal is cleared although the index is not synced",
        (Patch(Checkpoints, "make", _clear_unsynced),),
        (FREQUENT_CHECKPOINTS, POWER_CUTS),
    ),
    "trusted-tail": Bug(
        "recovery indexes a torn fragment at the end of a pack",
        (Patch(storage.device.pack_appender, "is_intact", lambda *_: True),),
        (shaped(Shape(1, 3, 3, 1, coded=(2, 1))), BURSTS, suffering(TORN_APPEND, rate=0.1)),
    ),
    "repeated-sync": Bug(
        "a failed sync of a pack is repeated, and then believed",
        (Patch(PackAppender, "sync", pack_bugs.sync_again),),
        (ALONE, FILES, suffering(FAILED_SYNC, rate=0.1)),
    ),
    "unsynced-rest": Bug(
        "the sync of an early write is taken for that of its whole entry",
        UNSYNCED_REST,
        (ALONE, SHORTCUTS, CHURN, POWER_CUTS),
    ),
    "failed-early-sync": Bug(
        "an entry relies on an early write whose sync has failed",
        IGNORED_EARLY_FAILURE,
        (ALONE, SHORTCUTS, CHURN, suffering(FAILED_SYNC, rate=0.3)),
    ),
    "reversed-groups": Bug(
        "groups with priority overtake each other", REVERSED_GROUPS, PRIORITIES, has_extras=True
    ),
    "unsynced-move": Bug(
        "compaction does not sync its copies",
        (Patch(Compaction, "_move", pack_bugs.move_unsynced),),
        (ALONE, CHURN, suffering(POWER_IN_MOVE, rate=0.5)),
    ),
    "deleted-source": Bug(
        "compaction deletes a pack before it writes the copies, to have space for them",
        (Patch(Compaction, "_move", pack_bugs.delete_first),),
        (ALONE, CHURN, suffering(FULL_IN_MOVE)),
        seed=3,
    ),
    "hasty-conversion": Bug(
        "conversion deletes a file before its entry is committed",
        (Patch(storage.writer.conversion, "_convert_file", pack_bugs.convert_at_once),),
        (WITHOUT_PACKS, CHURN, suffering(POWER_IN_MOVE, rate=0.5)),
        is_rare=True,
    ),
    "early-acknowledgement": Bug(
        "a write is acknowledged before its quorum",
        (Patch(Tally, "__init__", _one_is_enough),),
        (OVERWRITES, suffering("commit fails")),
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
        (Patch(storage.object.effects, "_mark", _do_nothing),),
        (SMALL,),
    ),
    "row-alone": Bug(
        "a row is stored although its record was refused",
        (Patch(Writer, "_apply_group", _apply_what_can_be),),
        (ALONE, LISTED_RACES, delayed(Writes, "send", before_s=0.05), suffering()),
    ),
    "stale-counters": Bug(
        "counters do not change with their rows", (Patch(Counters, "replace", _same),), (SMALL,)
    ),
    "dropped-report": Bug(
        "what is owed to an account is dropped", (Patch(Transaction, "owe", _do_nothing),), (SMALL,)
    ),
    "loose-condition": Bug(
        "a condition is judged before the write, and not with it",
        (Patch(Recorder, "store", _judge_once),),
        (RACES, DISTANT, suffering()),
        nodes=3,
        is_rare=True,
    ),
    "broken-promise": Bug(
        "a device takes what it promised to a round of agreement not to take",
        (Patch(storage.object.server, "_promised_to_another", _forget_promises),),
        (RACES, DISTANT, suffering()),
        nodes=3,
        is_rare=True,
    ),
    "early-vote": Bug(
        "an emptied device votes before it is filled",
        (Patch(DeviceFolder, "format", _fill_at_once),),
        (EMPTIED,),
        nodes=3,
        is_rare=True,
    ),
    "believed-copy": Bug(
        "a device that was set back to an older copy votes",
        (Patch(CommitHistory, "learn", _doubt_nothing),),
        (suffering("a device is set back", "a device is emptied"),),
        nodes=3,
        is_rare=True,
    ),
    "superseded-disk": Bug(
        "a disk votes again after its replacement has voted",
        (Patch(CommitHistory, "learn", _doubt_nothing),),
        (suffering("a device is emptied", *RETURN_KINDS),),
        seed=5,
        nodes=3,
        is_rare=True,
    ),
    "resurrection": Bug(
        "a device that was marked out brings deleted objects back",
        (Patch(ObsoleteRecords, "_is_old", repair_bugs.deem_young),),
        (WITH_SPARE, DELETIONS, REVIVALS),
        is_rare=True,
    ),
    "forgotten-weight": Bug(
        "a device that is taken back does not get its weight again",
        (Patch(storage.fleet.healer, "take_back", repair_bugs.forget_weight),),
        (WITH_SPARE, REVIVALS),
        is_rare=True,
    ),
    "awaited-dead": Bug(
        "a change of the rings waits for a dead device",
        (Patch(storage.fleet.mover, "next_step", repair_bugs.wait_for_all),),
        (WITH_SPARE, suffering(DEVICE_DIES, "an operator removes a dead device")),
        is_rare=True,
    ),
    "awaited-garbage": Bug(
        "a departing device waits until the fragments of replaced objects may be deleted",
        (Patch(Repairs, "relocate", repair_bugs.leave_in_place),),
        (CODED_WITH_SPARES, CODED_WRITES, CHANGES, *LASTING_FRAGMENTS),
        is_rare=True,
    ),
    "cleared-target": Bug(
        "a repair first deletes the fragment on its target, where another may have moved it",
        (Patch(Repairs, "_make", repair_bugs.clear_targets),),
        (delayed(Repairs, "_make", before_s=2.0), CHURN, CHANGES),
        nodes=5,
        is_rare=True,
    ),
    "trusted-clock": Bug(
        "a keeper tells the age of fragments by its own clock, and does not wait",
        (
            Patch(ClusterTime, "is_older", repair_bugs.trust_clock),
            Patch(WaitingList, "__init__", repair_bugs.skip_wait),
        ),
        (
            delayed(Recorder, "store", before_s=3.0),
            CODED_WRITES,
            suffering(CLOCK_OFF),
        ),
        nodes=5,
        is_rare=True,
    ),
    "overtaken-mover": Bug(
        "a keeper clears a container's former policy although the container has moved back",
        OVERTAKEN_MOVER,
        (MOVING, OVERWRITES, suffering()),
        is_rare=True,
    ),
    "hasty-reaper": Bug(
        "the reaper empties an account that has been created again",
        HASTY_REAPER,
        (ALONE, bucket_bugs.with_workloads(RecreatedAccounts), suffering(DELETION_STALLS)),
    ),
    "uncounted-copies": Bug(
        "a change of metadata supersedes a failed overwrite although no majority has the payload",
        UNCOUNTED_COPIES,
        FAILED_OVERWRITES,
    ),
    "hasty-discard": Bug(
        "an adoption discards its files after an unknown outcome",
        adoptions.HASTY_DISCARD,
        (SMALL, ADOPTIONS, OVERWRITES, suffering("commit fails", rate=0.2)),
    ),
    "stale-writer": Bug(
        "a shard takes rows from a writer with an outdated map",
        (Patch(storage.container.server, "refuses_rows", _do_nothing),),
        (SHARDED, LISTED_WRITES, suffering()),
        is_rare=True,
    ),
    "stale-reader": Bug(
        "a listing does not check that its shards are still active",
        (Patch(ShardReader, "_confirmed", trust_map),),
        (SHARDED, LISTED_WRITES, suffering()),
        is_rare=True,
    ),
    "single-write": Bug(
        "during a split, rows are written only to the old shard",
        (Patch(ShardMap, "numbers_for", only_source),),
        (SHARDED, LISTED_WRITES, delayed(ShardCopier, "run", after_s=2.0), suffering()),
        is_rare=True,
    ),
    "uncopied-versions": Bug(
        "a split does not copy the rows of versions",
        (Patch(ShardCopier, "_write", skip_versions),),
        (SHARDED, VERSIONS, suffering()),
    ),
    "half-merged": Bug(
        "a merge copies only its first shard",
        (Patch(ShardCopier, "__init__", first_source),),
        (SHARDED, LISTED_WRITES, suffering()),
        is_rare=True,
    ),
    "minority-copy": Bug(
        "a split or merge copies the rows of one replica, which may have missed some",
        (Patch(storage.sharder.copier, "compare_pages", first_page),),
        (SHARDED, MANY_KEYS, LOST_LATE_ROWS, suffering()),
        is_rare=True,
    ),
    "early-checkpoint": Bug(
        "a standby states a time although copies from before it are unfinished",
        (Patch(follower.Follower, "progress", site_bugs.ignore_waiting),),
        (
            PAIRED,
            CHURN,
            delayed(follower.Follower, "_finish", before_s=2.0),
            suffering(SITES_APART, rate=0.1),
        ),
        seed=1,
        is_rare=True,
    ),
    "trusted-log": Bug(
        "a standby does not notice that a change log has lost entries",
        (Patch(change_feed, "coverage", site_bugs.ignore_tokens),),
        (PAIRED, CHURN, suffering(LOGS_LOST)),
        is_rare=True,
    ),
    "unnoticed-restore": Bug(
        "a site that went back in time says that it is complete",
        site_bugs.WITHOUT_MARKS,
        (ALONE,),
        seed=58,
        has_extras=True,
        is_rare=True,
    ),
    "discarded-writes": Bug(
        "a former primary drops the writes that only it has",
        site_bugs.WITHOUT_RECOVERY,
        (ALONE,),
        seed=80,
        has_extras=True,
        is_rare=True,
    ),
    "overwriting-import": Bug(
        "an import replaces and deletes what clients wrote",
        site_bugs.WITHOUT_LOCAL_CHANGES,
        (ALONE,),
        seed=1,
        has_extras=True,
        is_rare=True,
    ),
    "unsent-multipart": Bug(
        "bucket replication skips multipart objects",
        site_bugs.WITHOUT_MULTIPART,
        (ALONE,),
        seed=12,
        has_extras=True,
        is_rare=True,
    ),
    "uncounted-keys": Bug(
        "a master key is erased although objects need it",
        (Patch(Census, "outdated", lambda *_: 0),),
        (ALONE,),
        seed=4,
        has_extras=True,
        is_rare=True,
    ),
    "purged-successor": Bug(
        "DeleteBucket purges hidden containers by name, which the next bucket already uses",
        bucket_bugs.PURGE_BY_NAME,
        bucket_bugs.SLOW_DELETE_BUCKET,
    ),
    "purging-creation": Bug(
        "CreateBucket purges the hidden containers of its bucket, which others already use",
        bucket_bugs.PURGE_AFTER_CREATION,
        bucket_bugs.SLOW_CREATE_BUCKET,
    ),
    "late-upload": Bug(
        "an upload to a deleted bucket replaces an object in the next bucket of that name",
        bucket_bugs.UNCONFIRMED_CONTAINERS,
        bucket_bugs.LATE_UPLOADS,
    ),
    "counted-reservations": Bug(
        "a write gets QuotaExceeded because a killed process has reserved the room",
        bucket_bugs.COUNTED_RESERVATIONS,
        bucket_bugs.KILLED_NEAR_QUOTA,
        seed=1,
    ),
    "unread-payloads": Bug(
        "the audit does not read payloads",
        (Patch(Auditor, "_audit_payload", _believe), Patch(PackAudit, "audit_range", _believe)),
        (FILES, suffering("bits rot")),
        nodes=3,
        seed=1,
        is_rare=True,
    ),
    "false-alarm": Bug(
        "status believes a keeper that cannot reach devices which their own nodes can read",
        (Patch(copy_verdict, "_missed", lambda *_: []),),
        (shaped(Shape(4, 1, 3, 1)), suffering(), OVERWRITES, LATE_CONNECTIONS, WATCHED_HEALTH),
        nodes=4,
        is_rare=True,
    ),
    "overlooked-parity": Bug(
        "the ledger does not miss parity",
        (Patch(RangeCounts, "take_coded", repair_bugs.overlook_parity),),
        (shaped(Shape(4, 1, 3, 1, coded=(2, 2))), CODED, EMPTIED),
        nodes=4,
        is_rare=True,
    ),
}
"""All bugs, by name."""
