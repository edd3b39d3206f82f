"""Replaces the index of a stopped device by a rebuilt one.

The work happens in the device's folder `salvage/pending`, and resumes after a crash at any step:

1. The new index is built in `rebuilt`. The originals are only read.
2. The report is written. From now on the new index is complete.
3. The device is marked as failed. It gets a new id, because its commits are counted anew, and loses
   its vote if it has peers, because it may have forgotten writes and promises.
4. The originals move to `index`, and the new index takes their place.
5. Payloads without a record move to `payloads`; the disk process would delete them.
6. The mark is removed, and `pending` is renamed to the next free number.

An index on another disk stays there: `rebuilt` and `index` are in a `salvage` folder beside it.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable
from contextlib import closing
from dataclasses import replace
from functools import partial
from pathlib import Path

from atoll.cluster import read_cluster
from atoll.errors import OperatorError, RefusedError
from atoll.world import World
from storage.data_folder import StorageFolder
from storage.device.folder import DeviceDescription, DeviceFolder
from storage.device.journal import Change
from storage.device.lmdb_index import LmdbIndex
from storage.device.recovery import DATA_FILE
from storage.model.index import Index, IndexFailedError, IndexFullError, Snapshot
from storage.model.path import PathHasher
from storage.placement.rings import read_rings
from storage.placement.rollback import SET_BACK, SUPERSEDED, CommitHistory
from storage.salvage import packs, repairs
from storage.salvage.originals import read_changes
from storage.salvage.orphans import keep_orphans

REPORT = "report.txt"
REPORT_LINES_MAX = 1_000_000
BATCH_BYTES_MAX = 4 * 1024 * 1024
_LOST = "its index is lost"
_UNFINISHED = "its salvage was interrupted"


def salvage_device(
    world: World, data: Path, number: int, *, is_index_lost: bool = False
) -> Path | None:
    """Salvage a device of a stopped node.

    Args:
        is_index_lost: confirms that a missing index will not return, as an unmounted disk would.

    Returns:
        The folder with the report and the originals; None if nothing is damaged.

    Raises:
        OperatorError: the device cannot be salvaged.
    """
    disk, node = world.disk, StorageFolder(data)
    device = DeviceFolder(disk, node.device(number))
    cluster, description = read_cluster(disk, data), device.read()
    if cluster is None or description is None:
        raise OperatorError(f"{device.root}: there is no device, or its node has no cluster.json")
    if (description.cluster_id, description.number) != (cluster.cluster_id, number):
        raise OperatorError(f"{device.root}: it is not device {number} of this cluster")
    failure = device.failure() or ""
    is_superseded = CommitHistory(disk, node.past).disks.is_superseded(
        number, description.device_id
    )
    if is_superseded or SUPERSEDED in failure or SET_BACK in failure:
        raise OperatorError(f"{device.root} is outdated; run: atoll device replace {number}")
    rings, pending = read_rings(disk, node.rings), device.root / "salvage" / "pending"
    if is_index_lost and REPORT not in disk.entries(pending):
        description = _give_up_index(world, device, description)
    device.check_index(description)
    index_folder = device.index_folder(description)
    beside = index_folder.parent / "salvage" / "pending"
    if REPORT not in disk.entries(pending):
        hasher = PathHasher(bytes.fromhex(cluster.hash_salt)) if len(rings.devices) == 1 else None
        try:
            lines = _rebuild(world, device, description, beside / "rebuilt", hasher)
        except (IndexFailedError, IndexFullError) as error:
            raise OperatorError(f"{device.root}: cannot rebuild the index: {error}") from error
        if not lines:
            _empty(world, beside / "rebuilt")
            return None
        disk.make_folder(pending)
        disk.replace(pending / REPORT, "".join(f"{line}\n" for line in lines).encode())
    if "rebuilt" in disk.entries(beside):
        voters = (one for ring in rings.placement().voters_of_all() for one in ring)
        has_peers = any(number in one and len(one) > 1 for one in voters)
        device.fail(_UNFINISHED)
        device.renew(world, is_filled=description.is_filled and not has_peers)
        if "index" not in disk.entries(beside):
            _move(world, index_folder, beside / "index")
        _move(world, beside / "rebuilt", index_folder)
    if device.failure() == _UNFINISHED:
        description = replace(description, index_commits=0)
        with closing(device.open_index(description, writable=True)) as index:
            keep_orphans(world, index, device.payloads, pending / "payloads")
        device.clear_failure()
    taken = [int(name) for name in disk.entries(pending.parent) if name.isdecimal()]
    done = pending.with_name(str(max(taken, default=0) + 1))
    if beside != pending and disk.entries(beside):
        _move(world, beside, beside.with_name(done.name))
    _move(world, pending, done)
    return done


def _give_up_index(
    world: World, device: DeviceFolder, description: DeviceDescription
) -> DeviceDescription:
    """Put an empty file in the place of a lost index; on the device, if its disk is gone too."""
    try:
        device.check_index(description)
    except RefusedError:
        description = replace(description, index_id="")
    folder = device.index_folder(description)
    if DATA_FILE not in world.disk.entries(folder):
        device.fail(_LOST)  # first, or LMDB would take the file for a new index
        world.disk.make_folder(folder)
        world.disk.replace(folder / DATA_FILE, b"")
    elif device.read_failure() != _LOST:
        raise OperatorError(f"{folder}: the index exists; salvage it without --lost-index")
    device.set_index_id(description.index_id)
    return description


def _rebuild(
    world: World,
    device: DeviceFolder,
    description: DeviceDescription,
    target: Path,
    hasher: PathHasher | None,
) -> list[str]:
    """Build the new index, and return the lines of the report; none if nothing is damaged.

    Args:
        hasher: only if the device holds all objects and listings of its cluster.
    """
    lines: list[str] = []

    def note(kind: str, text: str) -> None:
        if len(lines) < REPORT_LINES_MAX:
            lines.append(f"{kind:8}{text if text.isprintable() else ascii(text)}")
        elif len(lines) == REPORT_LINES_MAX:
            lines.append("more is damaged or lost than this report can list")

    damaged, lost = partial(note, "damaged"), partial(note, "lost")
    if (reason := device.failure()) is not None:
        note("failed", reason)
    _empty(world, target)
    size = description.map_size_bytes
    with closing(LmdbIndex(target, map_size_bytes=size, writable=True, create=True)) as index:
        index.size_bytes_max = sys.maxsize
        try:
            _apply(index, read_changes(world.disk, device.index_folder(description), damaged))
        except FileNotFoundError as error:
            remedy = "to extract the payloads without it, add --lost-index"
            raise OperatorError(f"{device.root}: there is no index to salvage; {remedy}") from error
        _repair(index, partial(repairs.drop_damaged_payloads, note=damaged))
        if not lines and _opens(device, description, damaged):
            return []
        _repair(index, repairs.repair_versions)
        if hasher is not None:
            _repair(index, partial(repairs.match_listings, hasher=hasher, lost=lost))
            _repair(index, repairs.repair_versions)
        _repair(index, repairs.reindex_trash)
        _repair(index, partial(packs.find_candidates, payloads=device.payloads))
        packs.index_candidates(index, device.payloads)
        _repair(index, packs.find_orphans)
        check = partial(repairs.check_objects, payloads=device.payloads, lost=lost)
        _repair(index, partial(check, has_all=hasher is not None))
        _repair(index, repairs.recount_rows)
        _repair(index, repairs.recount_sums)
    world.disk.sync_folder(target)
    return lines


def _opens(
    device: DeviceFolder, description: DeviceDescription, note: Callable[[str], None]
) -> bool:
    """Tell whether LMDB accepts an index whose entries are all intact."""
    try:
        device.open_index(description).close()
    except (IndexFailedError, RefusedError) as error:
        note(f"index: {error}")
        return False
    return True


def _repair(index: Index, repair: Callable[[Snapshot], Iterable[Change]]) -> None:
    with index.snapshot() as view:
        _apply(index, repair(view))


def _apply(index: Index, changes: Iterable[Change]) -> None:
    """Commit changes in batches of limited size."""
    remaining, size_bytes = iter(changes), BATCH_BYTES_MAX
    while size_bytes >= BATCH_BYTES_MAX:
        size_bytes = 0
        with index.batch() as batch:
            for table, key, value in remaining:
                if value is None:
                    batch.delete(table, key)
                else:
                    batch.put(table, key, value)
                size_bytes += len(key) + len(value or b"")
                if size_bytes >= BATCH_BYTES_MAX:
                    break


def _empty(world: World, folder: Path) -> None:
    world.disk.make_folder(folder)
    for name in world.disk.entries(folder):
        world.disk.unlink(folder / name)


def _move(world: World, source: Path, target: Path) -> None:
    world.disk.rename(source, target)
    world.disk.sync_folder(target.parent)
    world.disk.sync_folder(source.parent)
