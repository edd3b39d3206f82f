"""A small second cluster, with faults of its own and of the link to the run's main cluster."""

from __future__ import annotations

from collections.abc import Callable
from copy import deepcopy

import trio

from atoll.cluster import Cluster as Identity
from storage.simulation.activity import Activity, RunContext
from storage.simulation.cluster import Cluster, Shape
from storage.simulation.deaths import Deaths
from storage.simulation.disasters import Disasters
from storage.simulation.faults import SITES_APART, TRANSIENT_KINDS, FaultInjector
from storage.simulation.inspection import inspect_indexes
from storage.simulation.keeper import OPTIONAL_JOBS

ADDRESS = "other-site:80"
"""Where each cluster reaches the load balancer of the other."""
URL = f"http://{ADDRESS}"
IDENTITY = Identity("c1" * 16, "5b" * 32, "7f" * 32, ("e6" * 32,))
SHAPES = (*6 * [Shape(1, 1, 1, 1)], Shape(1, 3, 3, 1), Shape(3, 1, 3, 1))
"""Mostly the cheapest, because the main cluster takes every role too."""
LINK_PHASE_S_MAX = 4.0
SEED_CLASSES = 22


class WithSecondCluster(Activity):
    """The base of activities that need a second cluster. Its clocks are exact.

    It runs only from `_start_second` to `_stop_second`, because even an idle cluster costs CPU.

    Attributes:
        seed_classes: the remainders of the seeds that have the activity. A run has only one second
            cluster, so they differ from those of all others, and of `KeyRotations`.
    """

    seed_classes: tuple[int, ...] = ()

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        shape = SHAPES[run.random.randrange(len(SHAPES))]
        faults = FaultInjector(
            run.random, shape.devices_of_all, lambda who, what: run.note(f"second's {who}", what)
        )
        faults.kinds &= set(TRANSIENT_KINDS)
        self._main = run.cluster
        self._second = run.cluster.second = Cluster(shape, run.random, faults, IDENTITY)
        self._disasters = Disasters(self._second, Deaths(self._second, run.random), run.random)
        self._is_needed = trio.Event()
        self._running = trio.CancelScope()
        self._is_link_cut = False
        for machine in self._second.machines:
            machine.omitted_jobs.update(OPTIONAL_JOBS)
        for cluster in (self._main, self._second):
            cluster.need_jobs("importer", "messenger")
        for machine in (*self._main.machines, *self._second.machines):
            machine.front_address = ADDRESS

    @classmethod
    def is_wanted(cls, run: RunContext) -> bool:
        """Choose by the seed, unless the shape asks for a standby."""
        return run.seed % SEED_CLASSES in cls.seed_classes and not run.cluster.shape.is_paired

    async def background(self) -> None:
        """Run the cluster and the link, beside the background work of other base classes."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(super().background)
            await self._is_needed.wait()
            await self._run_second()

    async def _run_second(self) -> None:
        with self._running:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._second.run)
                while True:
                    self._route()
                    await trio.sleep(self._run.random.random() * LINK_PHASE_S_MAX)

    async def disturb(self) -> None:
        """Cause the faults of the second cluster."""
        await self._is_needed.wait()
        self._second.faults.is_quiet = False
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._second.faults.trouble)
                nursery.start_soon(self._disasters.run)
        finally:
            self._second.faults.is_quiet = True

    def _start_second(self) -> None:
        self._is_needed.set()

    def _stop_second(self) -> None:
        inspect_indexes(self._second)
        self._set_link(is_cut=True)
        for machine in self._second.machines:
            machine.die()
        self._running.cancel()

    def _set_link(self, *, is_cut: bool) -> None:
        self._is_link_cut = is_cut
        self._route()

    def _route(self) -> None:
        """Act as both load balancers, which close their connections whenever they switch."""
        is_cut = self._is_link_cut or self._main.faults.happens(SITES_APART, 0.3)
        for source, target in (self._main, self._second), (self._second, self._main):
            former = source.internet.hosts.pop(ADDRESS, None)
            host = target.any_worker().machine.host
            if self._main.faults.is_quiet and former is not None and former.is_up:
                host = former
            if not is_cut:
                source.internet.hosts[ADDRESS] = host
            for pipe in source.internet.connections():
                if (is_cut or host is not former) and former in (pipe.source, pipe.target):
                    pipe.break_off()

    def _take_snapshot(self) -> Callable[[], None]:
        """Copy the disks of the running second cluster; return the function that restores them."""
        snapshots = [
            (
                machine,
                deepcopy(
                    {
                        path: content.after_crash(self._run.random)
                        for path, content in machine.disk.durable.items()
                    }
                ),
                {number: index.copy() for number, index in machine.indexes.items()},
            )
            for machine in self._second.machines
        ]

        def restore() -> None:
            self._run.note("operator", "restores the second cluster")
            self._set_link(is_cut=True)  # or a call would wait a minute for its timeout
            self._set_link(is_cut=False)
            for machine, files, indexes in snapshots:
                machine.cut_power()
                machine.free_disk()
                machine.indexes = indexes
                for names in machine.disk.files, machine.disk.durable:
                    names.clear()
                    names.update(files)

        return restore
