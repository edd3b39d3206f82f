"""An operator who adds a machine to the running cluster, as `atoll node join` does."""

from __future__ import annotations

from dataclasses import replace

import trio

from atoll.crypto.node_tls import NodesSettings
from atoll.feature_record import extend_record
from atoll.world import World
from atoll.world.simulated import InlineThreads
from storage.node.founding import NewNode, settle_in
from storage.node.join_token import create_token, read_token
from storage.node.joining import join_cluster
from storage.simulation.activity import Activity, RunContext
from storage.simulation.cluster import WEIGHT
from storage.simulation.faults import DATA
from storage.simulation.key_rotations import KeyRotations
from storage.simulation.master_keys import MasterKeys
from storage.simulation.network import ProcessNetwork
from storage.simulation.procedure import FAILURES, RETRY_S, day_of_procedures

DELAY_S_MAX = 4.0
ATTEMPT_S_MAX = 10.0
"""The operator interrupts the command after this time, because the rings may change all day."""


class Join(Activity):
    """The new machine then serves clients and suffers faults, and all checks include it."""

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        run.cluster.need_jobs("roster", "mover")
        self._machine = run.cluster.create_machine(len(run.cluster.machines), range(0))
        self._first_day = day_of_procedures(run)
        self._joining = trio.Lock()

    @classmethod
    def is_wanted(cls, run: RunContext) -> bool:
        """Prefer runs with new master keys, which a joining node must not miss."""
        shape, share = run.cluster.shape, 0.5 if MasterKeys.is_wanted(run) else 0.15
        is_possible = shape.nodes > 1 and not (shape.has_index_disks or KeyRotations.is_wanted(run))
        return is_possible and run.draws("a join", share)

    async def work(self, day: int) -> None:
        """Try to join."""
        if day >= self._first_day:
            await trio.sleep(self._run.random.random() * DELAY_S_MAX)
            with trio.move_on_after(ATTEMPT_S_MAX):
                await self._join()

    async def background(self) -> None:
        """Repeat an interrupted command that has changed the rings, and then run the machine."""
        while self._machine.host.address not in self._run.cluster.newest.members:
            await trio.sleep(RETRY_S)
        await self._join()
        await self._machine.run()

    async def _join(self) -> None:
        cluster, machine = self._run.cluster, self._machine
        async with self._joining:
            while machine not in cluster.machines:
                machine.clock.skipped_s = cluster.machines[0].clock.skipped_s
                network = ProcessNetwork(cluster.internet, machine.host, lambda: None)
                world = World(
                    machine.clock, self._run.random, machine.disk, network, InlineThreads()
                )
                try:
                    await self._attempt(world)
                except FAILURES as error:
                    self._run.note("operator", f"join: {error!r}")
                    await trio.sleep(RETRY_S)
                finally:
                    network.die(with_machine=False)

    async def _attempt(self, world: World) -> None:
        cluster, machine = self._run.cluster, self._machine
        member, address = cluster.any_worker().machine, machine.host.address
        token = read_token(create_token(replace(world, disk=member.disk), DATA.root))
        node = NewNode(address=address, listen=address, weight=WEIGHT)
        secrets, identity, welcome = await join_cluster(
            world, token, token.seed, node, lambda _: None, NodesSettings(), None, "new"
        )
        rings, users, devices = welcome.rings, welcome.users, welcome.devices
        settle_in(world, DATA, machine.config, secrets, identity, rings, users, devices)
        extend_record(machine.disk, DATA.root, welcome.features)
        machine.devices += devices
        machine.front_address = member.front_address
        cluster.machines.append(machine)
        self._run.note("operator", f"node {identity.number} has joined with devices {devices}")
        self._run.outcomes["join: done"] += 1
