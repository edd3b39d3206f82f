"""Planted bugs of volumes: what a careless engine would do, to test that the checks find it."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import trio

import storage.simulation.volumes.run
import storage.volume.front.owner
import storage.volume.front.recovery
import storage.volume.front.service
import storage.volume.increments.chunks
import storage.volume.segments.adoption
from atoll.world.simulated import MemoryDisk
from native.volume import BLOCK_BYTES
from storage.simulation.patches import Patch, Real
from storage.simulation.planted import Bug
from storage.simulation.volumes.faults import Troubles
from storage.simulation.volumes.groups import KEYS as GROUP_KEYS
from storage.volume.backup_fence import BackupFence
from storage.volume.backups import CONTAINER
from storage.volume.catalog.register import Register
from storage.volume.front.failover import FailoverConnection
from storage.volume.front.owner import Owner
from storage.volume.front.volume import Volume
from storage.volume.increments.index import BackupIndex
from storage.volume.keys import DataKeys
from storage.volume.maintenance import Upkeep
from storage.volume.segments.adoption import Adoption
from storage.volume.segments.cleaning import Cleaner
from storage.volume.segments.difference import Difference
from storage.volume.segments.files import SegmentFiles
from storage.volume.segments.garbage import Garbage
from storage.volume.segments.liveness import Liveness
from storage.volume.segments.replication import OpenSegment


def _do_nothing(real: Real, *arguments: Any, **options: Any) -> None:
    return


async def _skip(real: Real, *arguments: Any) -> None:
    return


async def _close_all_ended(real: Real, cleaner: Any, register: Any, *more: Any) -> None:
    def hasten(now: Register) -> Register:
        return replace(
            now, position=max([now.position, *(one.span[1] for one in now.log if one.span)])
        )

    await cleaner._catalog.registers.change(register.key, lambda now: now and hasten(now))
    await real(cleaner, register, *more)


def _end_unsynced(real: Real, segment: Any) -> None:
    for copy in segment._followers:
        copy.synced = segment.count
    real(segment)
    segment._count_synced()


def _believe_entries(real: Real, *arguments: Any) -> bytes:
    return b"\1" * len(real(*arguments))


def _count_any_copy(real: Real, segment: Any) -> None:
    quorum, segment._quorum = segment._quorum, 1
    real(segment)
    segment._quorum = quorum


def _forget_deleted_snapshots(real: Real, register: Register) -> Any:
    return real(replace(register, shared=()))


def _ignore_ticket(real: Real, volume: Any, ticket: Any, token: str) -> Any:
    return real(volume, None, token)


async def _keep_newest(real: Real, difference: Any, dropped: Any, kept: Any) -> None:
    await real(difference, dropped, sorted(kept)[-1:])


async def _use_old_registers(
    real: Real, liveness: Any, family: str, state: Any, members: Any
) -> None:
    await trio.sleep(1)
    state.pinned, state.dropped = state.pinned | state.dropped, set()
    await real(liveness, family, state, members)


def _trust_count(real: Real, garbage: Any, number: int, present: Any) -> Any:
    empty = [candidate.number for candidate in garbage.best(0, len(garbage))]
    dead = real(garbage, number, present)
    return present if number in empty else dead


def _forget_lower_layers(real: Real, index: BackupIndex) -> Any:
    entries = index.entries.values()
    return real(BackupIndex.of(entry._replace(layers=entry.layers[-1:]) for entry in entries))


async def _delete_by_name(real: Real, fence: Any, names: Any, *condition: Any) -> None:
    if condition:
        await real(fence, names, *condition)
    for name in () if condition else names:
        await fence._account.delete(CONTAINER, name)


def _ignore_patches(real: Real, layers: Any, changed: set[int], *more: int) -> Any:
    return real(layers, changed.difference(*layers[1:]), *more)


async def _acknowledge_early(real: Real, volume: Any, syncs: bool) -> Any:
    return await real(volume, False)


def _replace_any_session(real: Real, connection: Any, now: Register) -> Any:
    (connection._previous,) = now.attachments
    return real(connection, now)


def _end_all_attachments(real: Real, now: Register) -> Any:
    return replace(real(now), attachments=()) if now.is_exposed else real(now)


async def _snapshot_late(real: Real, volume: Any, *arguments: Any) -> None:
    """Delay one owner, which is harmless while writes are held."""
    await trio.sleep(1 if volume.register.key == GROUP_KEYS[0] else 0)
    await real(volume, *arguments)


async def _swap_blocks(real: Real, volume: Any, offset: int, data: memoryview, guard: Any) -> None:
    first, second = data[:BLOCK_BYTES], data[BLOCK_BYTES : 2 * BLOCK_BYTES]
    await real(
        volume, offset, memoryview(b"".join((second, first, data[2 * BLOCK_BYTES :]))), guard
    )


def _convert_unsynced(real: Real, *arguments: Any) -> None:
    arguments[-1].sync = lambda: None
    real(*arguments)


def _link_first(real: Real, *arguments: Any) -> None:
    path, file = arguments[-2:]
    file.link(path)
    file.link = lambda _: None
    real(*arguments)


def _believe_blocks(real: Real, data: Any, places: Any) -> int:
    return len(places)


def _keep_old_blocks(real: Real, adoption: Any, summary: Any, *more: Any) -> None:
    real(adoption, summary._replace(blocks=adoption._layout.blocks), *more)


async def _keep_recycling(real: Real, files: Any, name: str, convert: Any) -> None:
    copy = await files.finished(name)
    await real(files, name, convert)
    if copy:
        files._own[name] = copy


async def _trust_any_outcome(real: Real, *arguments: Any) -> bool:
    await real(*arguments)
    return True


def _lend_one_line(real: Real, segment: Any) -> Any:
    return (lines := real(segment)) and lines[:1]


def _count_late_mirrors(real: Real, segment: Any, syncs: Any) -> None:
    for mirror, line in segment._lent.items():
        mirror.synced = line.sent
    real(segment, syncs)


def _suffering(**troubles: float) -> Patch:
    """Return a patch that limits a run to the troubles that reveal a bug."""
    only = Troubles(**troubles)
    return Patch(storage.simulation.volumes.run, "draw_troubles", lambda real, random: only)


BUGS = {
    "hasty-cleaning": Bug(
        "segments are cleaned that no stored root covers",
        (Patch(Cleaner, "close", _close_all_ended),),
    ),
    "partial-flush": Bug(
        "a flush syncs the newest segment only",
        (Patch(OpenSegment, "end", _end_unsynced), _suffering(power=0.02)),
    ),
    "lonely-flush": Bug(
        "a flush waits for one copy only",
        (Patch(OpenSegment, "_count_synced", _count_any_copy), _suffering(slow=0.1, wipe=0.01)),
        seed=27,
        nodes=3,
    ),
    "believed-entries": Bug(
        "after a power cut, entries count whose blocks never reached the disk",
        (Patch(SegmentFiles, "_settle", _believe_entries), _suffering(power=0.03)),
    ),
    "short-log": Bug(
        "a log ends where the disk damaged it",
        (
            Patch(storage.volume.front.recovery, "_check", _do_nothing),
            _suffering(rot=0.03, power=0.02),
        ),
        seed=7,
    ),
    "unsynced-name": Bug(
        "the names of segments are not synced",
        (Patch(MemoryDisk, "sync_folder", _do_nothing), _suffering(power=0.02)),
    ),
    "no-lease": Bug(
        "who takes a volume over does not wait until the old owner has stopped serving",
        (Patch(Owner, "_outwait", _skip), _suffering(pause=1e-9)),
        nodes=3,
    ),
    "late-write": Bug(
        "a forwarded write that was given up and repeated still takes effect",
        (Patch(storage.volume.front.service, "_guard", _ignore_ticket), _suffering(loss=0.1)),
        seed=68,
        nodes=3,
    ),
    "early-acknowledgement": Bug(
        "a failover attachment acknowledges a write that no majority has",
        (
            Patch(storage.volume.front.service, "_acknowledge", _acknowledge_early),
            _suffering(power=0.01),
        ),
        nodes=3,
    ),
    "no-session": Bug(
        "a connection that its client has abandoned can still write",
        (Patch(FailoverConnection, "_start_session", _skip), _suffering()),
        nodes=3,
    ),
    "stolen-session": Bug(
        "the first write of an abandoned connection takes the session from its successor",
        (Patch(FailoverConnection, "_with_session", _replace_any_session), _suffering()),
        seed=7,
        nodes=3,
    ),
    "revoked-failover": Bug(
        "a new owner ends failover attachments like the others",
        (
            Patch(storage.volume.front.owner, "_without_writer", _end_all_attachments),
            _suffering(pause=0.002),
        ),
        seed=3,
        nodes=3,
    ),
    "no-cipher": Bug(
        "an encrypted volume is served like a plain one",
        (Patch(DataKeys, "cipher", _do_nothing), _suffering()),
    ),
    "idle-steward": Bug(
        "nobody repairs the open segments of a volume whose owner has died",
        (Patch(Upkeep, "settle", _skip), _suffering(death=1e-9)),
        seed=4,
        nodes=5,
    ),
    "forgotten-clone": Bug(
        "closing drops the blocks of a deleted snapshot, which a clone needs",
        (Patch(Register, "_sharing", _forget_deleted_snapshots), _suffering()),
        seed=16,
    ),
    "shared-garbage": Bug(
        "an overwritten block counts as dead, although a snapshot or clone has it",
        (Patch(Difference, "run", _keep_newest), _suffering()),
    ),
    "old-registers": Bug(
        "a dropped root is compared with registers that are older than it",
        (Patch(Liveness, "_update", _use_old_registers), _suffering()),
    ),
    "trusted-count": Bug(
        "a segment is deleted because its count of live blocks is 0",
        (Patch(Garbage, "reconcile", _trust_count), _suffering()),
    ),
    "no-hold": Bug(
        "guests keep writing while the volumes of a group get their snapshots",
        (
            Patch(Volume, "_is_free", lambda real, volume: True),
            Patch(Volume, "snapshot", _snapshot_late),
            _suffering(),
        ),
        seed=5,
        nodes=3,
    ),
    "forgotten-parent": Bug(
        "forgetting a backup deletes a chunk that a later one has patched",
        (Patch(BackupIndex, "objects", _forget_lower_layers), _suffering()),
    ),
    "stalled-removal": Bug(
        "a removal deletes chunks by name, although a new backup has reused them since its check",
        (Patch(BackupFence, "delete", _delete_by_name), _suffering()),
        seed=5,
    ),
    "stalled-backup": Bug(
        "a backup is committed although a removal has deleted its chunks meanwhile",
        (Patch(BackupFence, "confirm", _skip), _suffering()),
        seed=7,
    ),
    "stale-patch": Bug(
        "a backup leaves out a changed block because an earlier patch has it",
        (Patch(storage.volume.increments.chunks, "plan_patch", _ignore_patches), _suffering()),
    ),
    "unsynced-payload": Bug(
        "the header and trailer of an adopted segment are not synced",
        (Patch(Adoption, "_convert", _convert_unsynced), _suffering()),
        seed=1,
    ),
    "early-link": Bug(
        "a segment gets its name as a payload before it is whole",
        (Patch(Adoption, "_convert", _link_first), _suffering(kill=0.02)),
        seed=1,
    ),
    "old-blocks": Bug(
        "an adopted segment keeps blocks from its file's previous use",
        (Patch(Adoption, "_convert", _keep_old_blocks), _suffering()),
        seed=1,
    ),
    "unverified-payload": Bug(
        "a segment is adopted although a disk has damaged one of its blocks",
        (
            Patch(storage.volume.segments.adoption, "count_intact", _believe_blocks),
            _suffering(rot=0.05),
        ),
        seed=1,
        nodes=3,
    ),
    "recycled-payload": Bug(
        "the file of an adopted segment is reused for a new one",
        (Patch(SegmentFiles, "hand_over", _keep_recycling), _suffering()),
        seed=1,
    ),
    "unrecorded-payload": Bug(
        "a segment's copies are removed although its adoption stored no record",
        (Patch(Adoption, "store", _trust_any_outcome), _suffering(loss=0.1)),
        seed=1,
        nodes=3,
    ),
    "one-line": Bug(
        "a node without a copy answers a flush natively after one mirror has synced",
        (Patch(OpenSegment, "lend", _lend_one_line), _suffering()),
        seed=1006,
        nodes=4,
    ),
    "late-mirror": Bug(
        "a mirror that native code has stopped waiting for counts as synced",
        (Patch(OpenSegment, "take_back", _count_late_mirrors), _suffering()),
        seed=1001,
        nodes=4,
    ),
    "swapped-blocks": Bug(
        "the first two blocks of a write are stored in each other's place",
        (Patch(Volume, "_write", _swap_blocks), _suffering()),
    ),
}
"""All bugs, by name."""
