"""The keeper role: the one process of each node that does the background work."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import partial

import trio

from atoll.config import DeviceSettings
from atoll.crypto.node_tls import keep_renewed
from atoll.data_folder import DataFolder
from atoll.freed_memory import share_one_heap
from atoll.log import get_logger
from atoll.roles import RoleContext
from atoll.status import MEASURES
from atoll.ticking import rest
from atoll.together import cancel_when, together
from atoll.world.direct import DirectDisk
from storage.administration.settings import follow_settings
from storage.auditor.dates import AuditAges
from storage.auditor.duty import AuditDuty
from storage.auditor.listing_audit import audit_listings
from storage.auditor.row_check import WrongRow
from storage.auditor.trash_review import review_trash
from storage.data_folder import StorageFolder
from storage.device.probe import fail_deadly
from storage.duties.budget import Budget
from storage.duties.duty import Duties
from storage.fleet.agreement import Fingerprints
from storage.fleet.container_mover import ContainerMover
from storage.fleet.fence import Fence
from storage.fleet.healer import Healer
from storage.fleet.mover import Mover
from storage.fleet.progress import LOAD
from storage.fleet.progress_duty import ProgressDuty
from storage.fleet.queue_duty import QueueDuty
from storage.fleet.registrar import Registrar
from storage.importer import runner
from storage.importer.copier import Copier
from storage.importer.fall_through import FallThrough
from storage.importer.sources import Sources
from storage.ledger.copy_count import CopyCounts
from storage.ledger.ledger import Ledger
from storage.ledger.polling import poll_ledger
from storage.metrics import DEVICE_SHARDS, IMPORTS, KEEPER_ACTIONS
from storage.model.event import EXPIRATION, occasion
from storage.model.features import NAMES
from storage.node.node import Node, open_node
from storage.node.report import ask_supervisor
from storage.processes.feature_duty import follow_record
from storage.processes.keeper_lifecycle import LifecycleJobs
from storage.processes.keeper_metrics import (
    report_audits,
    report_copy_counts,
    report_duties,
    report_latencies,
    report_node,
    report_repair,
)
from storage.processes.keeper_options import KeeperOptions
from storage.processes.keeper_priority import KeeperPriority, load_per_core
from storage.processes.keeper_rounds import Rounds, Work
from storage.processes.stored_authorities import report_authorities
from storage.proxy.payloads.fanout import FAILURES
from storage.reaper.due import settle_due
from storage.reaper.parts import PartSweeper
from storage.reaper.reaper import reap
from storage.reconstructor.duty import ReconstructionDuty
from storage.replicator.duty import ReplicationDuty
from storage.s3.encryption.node_keys import node_keyring
from storage.s3.events.delivery import Delivery
from storage.s3.events.feed import Feed
from storage.s3.events.notifier import Notifier
from storage.s3.inventory.worker import InventoryWorker
from storage.s3.replication.existing import ExistingObjects
from storage.s3.settings import S3Settings
from storage.settings import StorageSettings
from storage.sharder.resharding import Resharding
from storage.sharder.sharder import Sharder
from storage.sites.lag import report_lags
from storage.sites.rule_duty import RuleDuty
from storage.sites.site import Site
from storage.sites.site_duty import SiteDuty
from storage.swift.settings import SwiftSettings
from storage.swift.sync.existing import send_existing
from storage.swift.sync.realms import Realms
from storage.swift.sync.sending import Synchronizer
from storage.updater.refunds import RefundDuty
from storage.volume.offsite.duty import OffsiteDuty

REPORT_REST_S = 2.0
"""A container is reported to its account once it had no writes for this long."""
SYNCHRONIZE_INTERVAL_S = 5.0
MOVE_INTERVAL_S = 1.0
REMEMBER_INTERVAL_S = 5.0
log = get_logger()


async def main(context: RoleContext) -> None:
    """Work in the background until stopped; start over when devices or files have changed.

    Raises:
        RefusedError: the files of the node contradict each other.
        KeyFileError: the file of master keys cannot be used.
    """
    priority = KeeperPriority(context.config[StorageSettings].keeper_nice)
    share_one_heap()
    changed = trio.Event()

    async def read_again() -> None:
        node_keyring(context.world, context.data, context.config)
        Realms.load(context.config[SwiftSettings].sync_realms_file)
        changed.set()
        await trio.lowlevel.checkpoint()

    context.reloads.append(read_again)
    while not context.stopping.is_set():
        changed = trio.Event()
        await _work(context, changed, priority)


async def _work(context: RoleContext, changed: trio.Event, priority: KeeperPriority) -> None:
    """Work until the set of devices changes, files are to be read again, or the role stops."""
    await fail_deadly(context)
    world = context.world
    if context.config[DeviceSettings].direct_writes:  # the kernel's write-back is not niced
        world = replace(world, disk=DirectDisk())
    opening = open_node(world, context.data, context.config, is_keeper=True)
    async with opening as node, together() as nursery:
        nursery.start_soon(priority.follow, node.follower, node.epochs)
        options = KeeperOptions(raise_priority=priority.raised, load_per_core=load_per_core)
        await run_keeper(context, node, changed, options)
        nursery.cancel_scope.cancel()


async def run_keeper(
    context: RoleContext, node: Node, changed: trio.Event, options: KeeperOptions
) -> None:
    """Run all jobs until the set of devices changes, `changed` is set, or the role stops."""
    node.store.keys = keyring = node_keyring(context.world, context.data, context.config)
    node.store.imports = FallThrough(node.store, keyring, node.secret)
    keeper = Keeper(context, node, options)
    context.status = keeper.status
    context.status_pause = node.follower.shorten
    context.ready()
    await node.peers.meet_all()
    async with trio.open_nursery() as nursery:
        for name, job in keeper.jobs():
            nursery.start_soon(options.run_job, name, job)
        for end in (context.stopping, node.local.changed, changed):
            nursery.start_soon(cancel_when, end, nursery.cancel_scope)
    await keeper.aclose()


class Keeper:
    """The duties of one node's keeper; each is a loop that calls a reconciler."""

    def __init__(self, context: RoleContext, node: Node, options: KeeperOptions) -> None:
        self._options = options
        self._data = context.data
        self._config = context.config
        self._fingerprints = Fingerprints(node, context.config)
        self._world = context.world
        self._settings = context.config[StorageSettings]
        self._s3_settings = context.config[S3Settings]
        self._node = node
        self._budget = Budget(
            context.world.clock,
            self._settings.keeper_bytes_per_s(len(node.devices)),
            self._settings.keeper_operations_per_s_max,
        )
        self._rounds = Rounds(node, self._budget)
        self._every = self._rounds.repeat
        self.duties = Duties(
            context.world,
            StorageFolder(context.data).paused,
            self._budget,
            self._settings.audit_bytes_per_s_max,
        )
        for duty in self.duties:
            duty.raise_priority = options.raise_priority
        self._lifecycle = LifecycleJobs(
            context, node, self._rounds, self.duties["lifecycle"], self._count
        )
        self._metrics = context.metrics
        self._actions = context.metrics.counter(KEEPER_ACTIONS)
        self._facts: dict[str, object] = {}
        self._durability: Mapping[str, object] = {}
        self._audit: AuditDuty | None = None
        self.audit_ages = AuditAges(
            self._world.clock, node.devices, self._settings.audit_interval_s
        )
        self._replication: ReplicationDuty | None = None
        self._reconstruction: ReconstructionDuty | None = None
        self._ask = ask_supervisor(context.world, DataFolder(context.data))
        self._mover = Mover(context.world, node, StorageFolder(context.data).rings, self._ask)
        self._queue = QueueDuty(context.world, node, self._ask)
        self._progress = ProgressDuty(context.world, node, self._ask)
        self.reweighting = options.reweighting(
            context.world, node, self._ask, self._settings.reweight_interval_s
        )
        self._healer = Healer(context.world, node, self._ask, self._settings.handoff_delay_s)
        self.offsite = OffsiteDuty(
            context.world, node, self.duties["backup"], self._settings.volume_rehearsal_interval_s
        )
        self.registrar = Registrar(node, options.host_name or os.uname().nodename)
        self._delivery: Delivery | None = None
        fence = partial(Fence(self._world, node, node.folder.rings, self._ask).wait, lambda _: None)
        site, indexes = Site.of(node), [device.index for device in node.devices.values()]
        self.site = SiteDuty(site, node.identity.node_id, fence, indexes, options.raise_priority)
        self._authorities = partial(report_authorities, context, self.site, self.offsite)
        self._rules = RuleDuty(node, self._s3_settings, self._count)
        realms = Realms.load(context.config[SwiftSettings].sync_realms_file)
        self._synchronizer = Synchronizer(context.world, node.store, realms)
        self._sources = Sources(node.store, node.secret)
        self._notifier: Notifier | None = None

    async def aclose(self) -> None:
        """Close the connections to other stores and to targets, after all jobs have ended."""
        for client in self._rules.replicator, self._synchronizer, self._sources, self._notifier:
            if client is not None:
                await client.aclose()

    def status(self) -> Mapping[str, object]:
        """Return what the duties have done, for `atoll status`."""
        actions = {labels[0]: count for labels, count in self._actions.items()}
        report_node(self._metrics, self._node)
        report_latencies(self._metrics, self._healer)
        report_audits(self._metrics, self.audit_ages)
        report_duties(self._metrics, self.duties)
        report_repair(self._metrics, self._node, self._healer.state, self.registrar.roster)
        rings: dict[str, object] = {"rings": self._node.epochs.oldest, "features": sorted(NAMES)}
        rings["feature_record"] = self._node.features.local.current().dump()
        rings["roster"] = self.registrar.roster.facts()
        if self._healer.state is not None:
            rings["repair"] = self._healer.state.facts()
        if self._replication is not None:
            rings["complete"] = self._replication.report_complete()
            rings["devices_with_notes"] = self._replication.devices_with_notes()
            rings["replicated_bytes"] = self.duties["replicator"].spent_bytes
        if self._reconstruction is not None:
            rings["swept"] = self._node.follower.renew(self._reconstruction.swept)
            rings["reconstructed_bytes"] = self._reconstruction.repairs.made_bytes
        if self._mover.waiting:
            rings["rings_wait"] = self._mover.waiting
        if self._queue.obstacle:
            rings["queue_obstacle"] = self._queue.obstacle
        if self.reweighting.obstacle:
            rings["weights_obstacle"] = self.reweighting.obstacle
        if problems := self.offsite.report(self._metrics):
            rings["backup_problems"] = problems
        if overdue := self.audit_ages.overdue:
            rings["audits_overdue"] = overdue
        if failures := self.duties.failures():
            rings["duty_failures"] = failures
        waiting = {} if self._delivery is None else self._delivery.status()
        if lags := report_lags(self._metrics, [self._rules.lag(waiting), self.site.lag()]):
            rings["replication_lags"] = lags
        return {
            **actions,
            **rings,
            **self._progress.status(),
            LOAD: self._options.load_per_core(),
            **self._authorities(),
            MEASURES: {
                "verified_s": list(self.audit_ages.verified_s.items()),
                "distant_zones": self._settings.distant_zones,
                "settings": self._fingerprints.read(),
            },
            "has_shards": self._node.local.has_shards(),
            "durability": self._durability,
            "duties": self.duties.facts(),
            **self._facts,
            **({"events_waiting": waiting} if waiting else {}),
        }

    async def tell_durability(self) -> None:
        """Read the ledger regularly, for metrics and `atoll status`."""
        ledger = Ledger(self._node.placement, self._node.replicas)

        async def read() -> CopyCounts:
            counts = await ledger.read()
            self._durability = counts.summary()
            if self._reconstruction is not None:
                coded = {f"objects-{one.number}" for one in self._node.placement.erasure_policies}
                short = sum(len(ring.short) for ring in counts.rings if ring.name in coded)
                self._reconstruction.short = short
            report_copy_counts(self._metrics, self._node, counts)
            return counts

        await poll_ledger(read, self._node.replicas, lambda: self._node.follower.step_epoch)

    def jobs(self) -> Iterator[tuple[str, Work]]:
        """Yield all of the keeper's work by name. Each job starts again after a failure."""
        is_strict = self._options.is_strict
        for name, work in self.essential_works():
            yield name, partial(self.duties.run_essential, name, work, is_strict=is_strict)
        for name, work in self.works():
            yield name, partial(self.duties[name].run, work, is_strict=is_strict)

    def essential_works(self) -> Iterator[tuple[str, Work]]:
        """Yield the work that an operator cannot pause."""
        yield "pauses", self.duties.watch
        yield "ledger", self.tell_durability
        yield "audit-ages", self.audit_ages.run
        yield "quotas", self._node.store.quotas.run
        yield "rings", self._mover.run
        yield "ring-queue", self._queue.run
        yield "certificate", partial(keep_renewed, self._config, self._data, self._world)
        yield "backup", self.offsite.run
        yield "commit-counts", self.remember
        yield "roster", self.registrar.run
        yield "settings", partial(follow_settings, self._node)
        yield "features", partial(follow_record, self._node)

    def works(self) -> Iterator[tuple[str, Work]]:
        """Yield each piece of background work with the name of its duty."""
        yield "updater", self.deliver_reports
        yield "updater", self.settle_refunds
        yield "expirer", self.settle_due
        yield "reaper", self.reap
        yield "sweeper", self.sweep_parts
        yield "lifecycle", self._lifecycle.apply_lifecycle
        yield "lifecycle", self._lifecycle.apply_transitions
        yield "messenger", self.deliver_events
        yield "mover", self.move_containers
        yield "mover", self.reweighting.run
        yield "mover", self._progress.run
        yield "messenger", self.replicate_existing
        yield "messenger", self._rules.run
        yield "messenger", self.site.run
        yield "messenger", self.synchronize_existing
        yield "importer", self.run_imports
        yield "inventory", self.write_inventories
        yield "sharder", self.shard_containers
        yield "auditor", self.audit
        yield "auditor", self.audit_listings
        trash_age_s = self._settings.trash_age_s
        yield "auditor", partial(review_trash, self._node, self.duties["auditor"], trash_age_s)
        yield "reconstructor", self.reconstruct
        if self._node.identity.address or len(self._node.devices) > 1:
            yield "replicator", self.replicate
        if self._node.identity.address or len(self._node.follower.rings.devices) > 1:
            yield "healer", self._healer.run

    async def deliver_reports(self) -> None:
        """The updater: deliver pending reports of containers to their accounts.

        Reading an account first delivers the reports for it, so readers need not wait for this.
        """
        accounts, devices = self._node.store.accounts, self._node.devices

        async def once() -> None:
            with self.duties["updater"].round():
                self._count("reports", await accounts.collect(devices, rest_s=REPORT_REST_S))

        await self._every(self._settings.keeper_interval_s, once)

    async def settle_refunds(self) -> None:
        """Take the parts and tier objects of deleted objects out of counters and quotas."""
        replicas = [device.replica for device in self._node.devices.values()]
        duty = RefundDuty(self._node.store, replicas, self._node.epochs)
        await self._every(self._settings.keeper_interval_s, duty.run_once, is_long=True)

    async def settle_due(self) -> None:
        """The expirer and the reclaimer: remove what has expired, and old tombstones."""
        occasion.set(EXPIRATION)
        replicas = [device.replica for device in self._node.devices.values()]
        positions: dict[int, bytes] = {}

        async def once() -> None:
            with self.duties["expirer"].round():
                report = await settle_due(
                    self._world, self._node.store, replicas, positions, self._node.epochs
                )
            self._count("expired", report.expired)
            self._count("reclaimed", report.reclaimed)

        await self._every(self._settings.keeper_interval_s, once, is_long=True)

    async def reap(self) -> None:
        """The reaper: delete what deleted accounts left."""
        indexes = [device.index for device in self._node.devices.values()]

        async def once() -> None:
            self._count("reaped", await reap(self._node.store, indexes))

        await self._every(self._options.reap_interval_s, once)

    async def sweep_parts(self) -> None:
        """The sweeper: delete parts that no upload or object needs."""
        indexes = {number: device.index for number, device in self._node.devices.items()}
        age_s_min = self._settings.orphan_age_s()
        node, idle_s = self._node, self._settings.audit_interval_s
        sweeper = PartSweeper(self._world, node.store, node.placement, indexes, age_s_min, idle_s)

        async def once() -> None:
            self._count("parts_swept", await sweeper.run_once())

        await self._every(self._options.sweep_interval_s, once)

    async def deliver_events(self) -> None:
        """The messenger: report events in buckets to their targets."""
        settings, request = self._s3_settings, self._node.epochs.request
        self._notifier = self._notifier or Notifier(self._world, self._node.store, settings)
        self._delivery = Delivery(
            self._world,
            {number: device.replica for number, device in self._node.devices.items()},
            (self._notifier.route, Feed(self._node.store, request).route),
            self._count,
            age_s_max=settings.notification_age_s_max,
            backlog_max=settings.notification_backlog_max,
            copying=[self._synchronizer.route],
            lasting=[self._rules.replicator.route],
            request=request,
            time=self._node.store.time,
        )
        await self._delivery.run(settings.notification_interval_s)

    async def replicate_existing(self) -> None:
        """The replicator of objects that are older than their bucket's replication rules."""
        existing = ExistingObjects(self._node.store, self._rules.replicator)

        async def once() -> None:
            await existing.run_once()

        await self._every(self._s3_settings.replication_interval_s, once)

    async def synchronize_existing(self) -> None:
        """The sender of objects that are older than their container's synchronization."""

        async def once() -> None:
            self._count("synchronized", await send_existing(self._node.store, self._synchronizer))

        await self._every(SYNCHRONIZE_INTERVAL_S, once)

    async def move_containers(self) -> None:
        """The mover of containers to other storage policies."""
        node, duty = self._node, self.duties["mover"]
        rings = node.folder.rings
        mover = ContainerMover(
            node.store,
            node.placement,
            node.replicas,
            node.epochs,
            Fence(self._world, node, rings, self._ask).wait,
            duty.spend,
        )

        async def once() -> None:
            carried, removed = mover.carried, mover.removed
            with duty.round():
                await mover.run_once()
            self._count("names_moved", mover.carried - carried)
            self._count("names_cleared", mover.removed - removed)

        await self._every(MOVE_INTERVAL_S, once, is_long=True)

    async def shard_containers(self) -> None:
        """The sharder: split the listings of large containers, and merge small shards."""
        node, duty, rows_max = self._node, self.duties["sharder"], self._settings.shard_rows_max
        resharding = Resharding(node.store, node.epochs, duty, rows_max)
        sharder = Sharder(node.store, node.devices, resharding, node.epochs, duty, rows_max)

        async def once() -> None:
            with duty.round():
                if not (node.local.has_shards() or (rows_max and resharding.can_spread())):
                    return  # a round would read the records of all containers for nothing
                report = await sharder.run_once()
            self._count("shards_replaced", report.replaced)
            self._count("shards_purged", report.purged)
            self._metrics.gauge(DEVICE_SHARDS).set_all(
                {(str(number),): count for number, count in sharder.shard_counts.items()}
            )

        await self._every(self._settings.shard_interval_s, once, is_long=True)

    async def run_imports(self) -> None:
        """The importer: copy buckets from the sources that an administrator has configured."""
        node, duty = self._node, self.duties["importer"]

        async def spend(size_bytes: int, operations: int) -> None:
            self._count("imported_bytes", size_bytes)
            await duty.spend(size_bytes, operations)

        keyring = node_keyring(self._world, node.folder.root, self._config)
        importer = runner.Importer(
            Copier(node.store, keyring, spend, node.epochs.request),
            self._sources,
            self._count,
            self._metrics.gauge(IMPORTS).set_all,
        )
        await self._every(runner.INTERVAL_S, importer.run_once, is_long=True)

    async def write_inventories(self) -> None:
        """The inventory worker: write the lists of objects that buckets ask for."""
        inventories = InventoryWorker(self._world, self._node.store, self._node.epochs.request)

        async def once() -> None:
            self._count("inventories_written", (await inventories.run_once()).written)

        await self._every(self._s3_settings.inventory_interval_s, once, is_long=True)

    async def replicate(self) -> None:
        """The replicator: fetch what this node's devices lack, hand on what is not theirs."""
        duty = ReplicationDuty(
            self._world, self._node, self._settings, self._count, self.duties["replicator"]
        )
        self._replication = duty
        self._facts["replication"] = duty.facts
        await duty.run()

    async def remember(self) -> None:
        """Store how many commits each device has made, for the next start."""
        while True:
            await rest(REMEMBER_INTERVAL_S)
            try:
                self._node.local.look_back()
                await self._node.local.save_history(self._node.follower.rings)
            except FAILURES as error:
                log.warning("cannot store the devices' commit history", reason=str(error))

    async def reconstruct(self) -> None:
        """The reconstructor: rebuild missing fragments, and remove those that nothing refers to."""
        duty = ReconstructionDuty(
            self._world, self._node, self._settings, self._count, self.duties["reconstructor"]
        )
        self._reconstruction = duty
        self._facts["fragments"] = duty.facts
        await duty.run()

    async def audit(self) -> None:
        """The auditor: read everything on the devices once per interval."""
        duty = self._audit = AuditDuty(
            self._world,
            self._node,
            self._settings,
            self._count,
            self.duties["auditor"],
            self._options.probe,
        )
        self._facts["audits"] = duty.facts
        await duty.run()

    async def audit_listings(self) -> None:
        """The auditor: compare listing rows with records once per interval."""

        def report(row: WrongRow) -> None:
            self._count("rows_wrong", 1)
            self._options.on_wrong_row(row)

        interval_s = self._settings.audit_interval_s
        await audit_listings(self._node, self.duties["auditor"], interval_s, report)

    def _count(self, action: str, count: int) -> None:
        """Count completed operations; the next round of any duty charges them to the budget."""
        if count:
            self._actions[(action,)] += count
            if action in ("payloads_mended", "fragments_made") and self._audit is not None:
                self._audit.suspect_damage()
            if not action.endswith("_bytes"):
                self._rounds.unpaid += count
