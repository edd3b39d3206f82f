"""The disk process: the only writer of one device, which also holds the device's lock."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from mmap import PAGESIZE

import trio

from atoll.cluster import read_cluster, require_cluster
from atoll.config import DeviceSettings
from atoll.crypto.master_secrets import MasterSecrets
from atoll.errors import RefusedError
from atoll.feature_record import FeatureRecord, LocalRecord, extend_record
from atoll.log import get_logger
from atoll.roles import RoleContext
from atoll.status import MEASURES
from atoll.ticking import rest
from atoll.world import DiskError, ExhaustedError, FileFeature, World, wall_s
from atoll.world.media import describe_disk
from storage.data_folder import StorageFolder
from storage.device.events import has_events
from storage.device.file_system import check_file_system
from storage.device.folder import DeviceDescription, DeviceFolder, FolderWatch, remedy
from storage.device.held_space import follow_held
from storage.device.lmdb_index import AHEAD_SIZE_BYTES, LmdbIndex
from storage.device.pack_appender import PackAppender, pack_size_bytes
from storage.device.probe import fail_deadly
from storage.device.space import measure_space
from storage.metrics import (
    DEVICE_FILLING,
    DEVICE_FREE,
    DEVICE_FULL,
    DEVICE_NEARLY_FULL,
    DEVICE_SIZE,
    OUTBOX_ENTRIES,
    QUARANTINED,
    TRASH_BYTES,
    TRASH_RESTORES,
)
from storage.model.activity import DEVICE_RATES
from storage.model.features import GROWING_INDEXES, PACKS, TRASH
from storage.model.index import Index, IndexCorruptedError, IndexFailedError, OpenIndex
from storage.model.latency import DISK_TIMES
from storage.model.trash import read_totals
from storage.settings import StorageSettings
from storage.writer.index_space import IndexSpace
from storage.writer.leftover_sweep import LeftoverSweep
from storage.writer.leftovers import Leftovers
from storage.writer.pack_upkeep import PackUpkeep
from storage.writer.recount import upgrade_sums
from storage.writer.service import DiskService
from storage.writer.trash_upkeep import TrashUpkeep
from storage.writer.writer import Writer

HOUSEKEEPING_INTERVAL_S = 60.0
QUICK_COMMIT_S = 0.02
"""Above the sync time of a busy disk, because a thread adds wake-ups to each commit."""
WATCH_INTERVAL_S = 0.5
RECORD_INTERVAL_S = 5.0
RESTORE_ALERT_S = 86400
log = get_logger()


async def main(context: RoleContext, open_index: OpenIndex = LmdbIndex) -> None:
    """Serve one device until stopped.

    If the index is structurally damaged, the device is failed.

    Args:
        open_index: opens the index of a device.

    Raises:
        RefusedError: this is not the expected device, it was failed before, or its file system
            lacks something.
    """
    data = StorageFolder(context.data)
    world = context.world
    cluster = read_cluster(world.disk, context.data)
    if cluster is None:
        raise RefusedError(f"{context.data}: there is no cluster")
    folder = DeviceFolder(world.disk, data.device(context.index), open_index)
    await fail_deadly(context)
    description = folder.check(cluster.cluster_id, context.index)
    missing = _check_file_systems(world, folder, description)
    try:
        index = folder.open_index(description, writable=True)
        await world.threads.run(_restore_folders, world, folder)
        if await world.threads.run(upgrade_sums, index):
            log.info("range checksums upgraded to the current format", device=context.index)
        await _serve(context, folder, index, description, missing)
    except* IndexCorruptedError as errors:
        reason = str(_first(errors))
        folder.fail(reason)
        advice = remedy(context.index)
        raise RefusedError(f"{folder.root}: the device was failed: {reason}; {advice}") from errors
    except* IndexFailedError:
        try:  # a commit may notice the loss of a disk before `_watch_folder` does
            folder.check_index(description)
        except RefusedError as refusal:
            if not isinstance(refusal.__cause__, ExhaustedError):
                raise
        raise


def _check_file_systems(
    world: World, folder: DeviceFolder, description: DeviceDescription
) -> frozenset[FileFeature]:
    """Return the optional features that the device must work without; raises RefusedError."""
    missing = check_file_system(world.disk, folder.root)
    if description.index_id:  # only an index exchanges folders
        missing -= {FileFeature.EXCHANGING}
        missing |= check_file_system(world.disk, folder.index_link)
    if missing:
        log.info("the file system lacks optional features", features=sorted(map(str, missing)))
    return missing


def _restore_folders(world: World, folder: DeviceFolder) -> None:
    """Make the payload folders again that a power cut took before their first use.

    If their parent is gone too, data is missing, and the device must not look sound.
    """
    try:
        if folder.payloads.root.name in world.disk.entries(folder.root):
            folder.payloads.format()
    except DiskError as error:  # a full disk still serves what it has
        log.warning("payload folders may be missing", reason=str(error))


def _delete_unfinished(folder: DeviceFolder) -> None:
    try:
        folder.payloads.delete_unfinished()
    except DiskError as error:
        log.warning("cannot delete unfinished files; will retry", reason=str(error))


def _first(errors: BaseExceptionGroup[IndexCorruptedError]) -> BaseException:
    error: BaseException = errors
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error


def _open_writer(context: RoleContext, folder: DeviceFolder, index: Index) -> Writer:
    world, devices = context.world, context.config[DeviceSettings]
    settings = context.config[StorageSettings]
    cluster = require_cluster(world.disk, context.data)
    reserve_bytes = devices.reserve_size_bytes
    appender = PackAppender(
        folder.payloads,
        world.random.randbytes(4),
        pack_size_bytes(world.disk.total_bytes(folder.root), devices.pack_size_bytes_max),
        devices.inline_size_bytes_max // 8,
        partial(extend_record, world.disk, context.data, FeatureRecord.of([PACKS])),
    )
    writer = Writer(
        index,
        folder.payloads,
        reclaim_age_s=settings.tombstone_age_s(),
        reserve_bytes=reserve_bytes,
        floor_bytes=measure_space(world, folder.root, reserve_bytes).floor_bytes,
        clock=world.clock,
        drift_ms_max=settings.clock_drift_ms_max,
        allow_shards=folder.allow_shards,
        appender=appender,
    )
    writer.revoked_keys = MasterSecrets(world, context.data, known=cluster).revoked
    writer.expiry.age_s = settings.trash_age_s
    return writer


async def _serve(
    context: RoleContext,
    folder: DeviceFolder,
    index: Index,
    description: DeviceDescription,
    missing: frozenset[FileFeature],
) -> None:
    world, device_id = context.world, description.device_id
    settings, data = context.config[StorageSettings], StorageFolder(context.data)
    writer = _open_writer(context, folder, index)
    writer.flush()
    service = DiskService(writer, world, QUICK_COMMIT_S)
    is_active = LocalRecord(world, context.data).is_active
    upkeep = PackUpkeep(index, writer, service, partial(is_active, PACKS))
    trash = TrashUpkeep(folder.payloads, writer, service, partial(is_active, TRASH))
    age_s_min = settings.orphan_age_s()
    leftovers = Leftovers(index, folder.payloads, world, age_s_min, trash.discard_file)
    sweep = LeftoverSweep(world, folder.root, index, leftovers, settings.audit_interval_s)

    index_space = _manage_space(context, folder, index, FileFeature.EXCHANGING not in missing)
    number = (str(context.index),)
    owed, quarantined = map(context.metrics.gauge, (OUTBOX_ENTRIES, QUARANTINED))
    disk = {"path": str(folder.root.absolute()), **describe_disk(folder.root)}

    def status() -> Mapping[str, object]:
        quarantined[number] = len(world.disk.entries(folder.payloads.quarantine))
        facts: dict[str, object] = {
            "device": context.index,
            "batches": service.batches,
            MEASURES: disk | _commit_times(context.index, service),
            "groups": service.groups,
            "leftovers_removed": leftovers.removed,
            "is_filled": folder.is_filled(),
            "quarantined": int(quarantined[number]),
        }
        context.metrics.gauge(DEVICE_FILLING)[number] = int(not facts["is_filled"])
        try:
            measured = _measure(index) | upkeep.status() | _report_trash(context, index)
            owed[number] = float(measured["outbox"])
            facts |= {} if index_space is None else index_space.report(context)
            return {**facts, **_report_space(context, folder, index, writer), **measured}
        except (DiskError, IndexFailedError) as error:
            return {**facts, "trouble": str(error)}

    context.status = status
    try:
        listener = await world.network.listen(str(data.disk_socket(context.index)))
        context.ready()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_watch_folder, folder, index, device_id)
            nursery.start_soon(follow_held, world.disk, data.volumes, context.index, writer.hold)
            nursery.start_soon(upkeep.run)
            nursery.start_soon(trash.run)
            nursery.start_soon(_keep_house, writer, service, index, sweep, context)
            if FileFeature.UNNAMED_FILES in missing:
                nursery.start_soon(world.threads.run, _delete_unfinished, folder)
            if index_space is not None:
                nursery.start_soon(index_space.run)
            if description.index_id:
                nursery.start_soon(_track_commits, world, folder, index, device_id)
            await service.serve(listener, context.stopping)
            nursery.cancel_scope.cancel()
        writer.flush()
        if description.index_id:
            _record_commits(folder, index, device_id)
    finally:
        writer.appender.close()
        index.close()


def _measure(index: Index) -> dict[str, int]:
    measured = index.measure()
    if measured.get("events"):
        with index.snapshot() as snapshot:
            if not has_events(snapshot):
                return measured | {"events": 0}  # a drain waits for this
    return measured


def _report_trash(context: RoleContext, index: Index) -> dict[str, int]:
    """Set the gauges of the device's trash, and return the same for `atoll status`."""
    with index.snapshot() as snapshot:
        totals = read_totals(snapshot)
    is_recent = wall_s(context.world.clock) < totals.restored_s + RESTORE_ALERT_S
    restores = totals.restored if is_recent else 0
    for metric, value in ((TRASH_BYTES, totals.size_bytes), (TRASH_RESTORES, restores)):
        context.metrics.gauge(metric)[(str(context.index),)] = value
    return {"trash_bytes": totals.size_bytes, "trash_restores": restores}


def _manage_space(
    context: RoleContext, folder: DeviceFolder, index: Index, can_compact: bool
) -> IndexSpace | None:
    """Apply the limits of an index; return what keeps it small, unless it is simulated."""
    if not isinstance(index, LmdbIndex):
        return None
    world, settings = context.world, context.config[DeviceSettings]
    turns = None
    if world.disk.file_system(index.folder) != world.disk.file_system(folder.root):
        space = measure_space(world, index.folder, settings.reserve_size_bytes)
        index.floor_bytes = space.floor_bytes
        turns = folder.root.parent
    may_grow = partial(LocalRecord(world, context.data).is_active, GROWING_INDEXES)
    return IndexSpace(world, index, settings, may_grow, turns, can_compact=can_compact)


def _commit_times(number: int, service: DiskService) -> dict[str, object]:
    totals = number, "commit", *service.timer.totals()
    return {
        "commit_latency_s": service.timer.meter.mean_s(),
        DISK_TIMES: [totals],
        DEVICE_RATES: {str(number): service.timer.rates()},
    }


def _report_space(
    context: RoleContext, folder: DeviceFolder, index: Index, writer: Writer
) -> dict[str, object]:
    """Set the gauges of the device's space, and return the same for `atoll status`."""
    reserve_bytes = context.config[DeviceSettings].reserve_size_bytes
    space = measure_space(context.world, folder.root, reserve_bytes)
    space = space._replace(floor_bytes=max(space.floor_bytes, writer.data_floor_bytes))
    is_full = space.is_full or index.is_nearly_full()
    for metric, value in (
        (DEVICE_SIZE, space.total_bytes),
        (DEVICE_FREE, space.free_bytes),
        (DEVICE_NEARLY_FULL, space.is_nearly_full),
        (DEVICE_FULL, is_full),
    ):
        context.metrics.gauge(metric)[(str(context.index),)] = float(value)
    return {**space._asdict(), "is_full": is_full}


async def _watch_folder(folder: DeviceFolder, index: Index, device_id: str) -> None:
    """End when the device was removed, or when another process, the auditor, has failed it.

    Raises:
        RefusedError: this has happened.
    """
    watch = FolderWatch(folder, device_id, index)
    while (reason := watch.look()) is None:
        await rest(WATCH_INTERVAL_S)
    raise RefusedError(f"{folder.root}: the device cannot be used: {reason}")


async def _track_commits(world: World, folder: DeviceFolder, index: Index, device_id: str) -> None:
    while True:
        await world.threads.run(_record_commits, folder, index, device_id)
        await rest(RECORD_INTERVAL_S)


def _record_commits(folder: DeviceFolder, index: Index, device_id: str) -> None:
    # A full disk must still delete, and `_watch_folder` reports one that has failed.
    with suppress(DiskError, RefusedError):
        folder.record_commits(device_id, index.commits())


async def _keep_house(
    writer: Writer, service: DiskService, index: Index, sweep: LeftoverSweep, context: RoleContext
) -> None:
    threads = context.world.threads
    # In one go the disk gives the index far sooner than page by page, as readers would ask for it.
    for _ in range(index.measure().get("pages", 0) * PAGESIZE // AHEAD_SIZE_BYTES):
        await threads.run(index.read_ahead)
    while True:
        await threads.run(writer.restore_reserve)
        index.reader_check()
        await sweep.run_once(service)
        await rest(HOUSEKEEPING_INTERVAL_S)
