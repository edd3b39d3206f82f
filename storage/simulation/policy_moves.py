"""Operators move containers to other storage policies, and back, while clients use them.

A move must be invisible, so it is not reported to the checker. Two keepers work on one move
whenever they disagree about which devices are reachable. That is rare even among these faults, so a
worker plays the second keeper, and is often overtaken.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial

import trio

from storage.duties.duty import free_duty
from storage.duties.failures import EXPECTED
from storage.fleet.container_mover import DRAIN_ADVICE, ContainerMover
from storage.fleet.fence import Fence
from storage.fleet.move_orders import Order, give_order, open_orders
from storage.model.container import TABLE, ContainerRecord, read_container
from storage.model.reserved import SYSTEM_ACCOUNT
from storage.node.report import ask_supervisor
from storage.proxy.store import Store
from storage.simulation.activity import Activity, RunContext
from storage.simulation.checker import VERSIONED, ViolationError
from storage.simulation.doors.exchange import ACCOUNT
from storage.simulation.faults import TRANSIENT_KINDS
from storage.simulation.inspection import expect
from storage.simulation.machine import DATA_FOLDER, Worker
from storage.simulation.operators import Operators
from storage.simulation.process import OperationCutError
from storage.simulation.stored import Stored

PAUSE_S_MAX = 2.0
RIVAL_PAUSE_S_MAX = 4.0
RIVAL_STALL_RATE = 0.7
CALM_SHARE = 0.5
"""These runs have no crashes or outages, which rarely let a second move begin."""
MOVE_S_MAX = 200
_PASSING = (*EXPECTED, OperationCutError)


class _Rival(ContainerMover):
    """A mover that takes itself for the leader of every move."""

    def _leads(self, order: Order) -> bool:
        return True

    async def _fence(self, order: Order, containers: list[ContainerRecord]) -> bool:
        """Often stall until the policy has changed; the keeper has then waited for this fence."""
        store, known = self._store, containers[0]
        if store.world.random.random() >= RIVAL_STALL_RATE:
            return await super()._fence(order, containers)
        while True:
            await trio.sleep(PAUSE_S_MAX)
            with suppress(*EXPECTED):
                current = await store.container(known.account, known.name)
                if current is None or current.policy != known.policy:
                    return False  # as if it had stalled after its last read


class PolicyMoves(Activity):
    """The moves of a run."""

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self._cluster = run.cluster
        self._random = run.random
        self._rivals: trio.Nursery  # exists only while the run lasts
        self._moving: tuple[str, str] | None = None
        if run.draws("calm moves", CALM_SHARE):
            run.cluster.faults.kinds -= set(TRANSIENT_KINDS)
        run.cluster.need_jobs("mover")

    @classmethod
    def is_wanted(cls, run: RunContext) -> bool:
        """Return whether the cluster has moves."""
        return run.cluster.shape.has_moves

    async def background(self) -> None:
        """Own the rivals, whose stalls may outlast a day."""
        async with trio.open_nursery() as self._rivals:
            await trio.sleep_forever()

    async def disturb(self) -> None:
        """Keep one container on the move, until cancelled."""
        await trio.sleep(self._random.random() * PAUSE_S_MAX)
        containers = self._containers()
        self._moving = self._moving or containers[self._random.randrange(len(containers))]
        account, name = self._moving
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._start_rivals)
            while True:
                with suppress(*_PASSING):
                    await self._any_worker().request(partial(self._order, account, name))
                await trio.sleep(self._random.random() * PAUSE_S_MAX)

    def _containers(self) -> list[tuple[str, str]]:
        """Return the containers of the plain clients, and the buckets of all other workloads."""
        records = (
            read_container(snapshot, key)
            for snapshot in Stored(self._cluster).snapshots.values()
            for key, _ in snapshot.scan(TABLE, b"")
        )
        others = {
            (record.account, record.name)
            for record in records
            if record and record.account not in (ACCOUNT, SYSTEM_ACCOUNT) and record.name[0] != "\0"
        }
        plain = [(ACCOUNT, name) for name in (*self._run.containers * 2, VERSIONED)]
        return plain + sorted(others) * 2

    def _any_worker(self) -> Worker:
        workers = self._cluster.workers
        return workers[self._random.randrange(len(workers))]

    async def _order(self, account: str, name: str, store: Store) -> None:
        container = await store.container(account, name)
        if container is not None and container.move is None:
            others = [one.number for one in store.policies.all if one.number != container.policy]
            order = Order(account, name, others[self._random.randrange(len(others))])
            if await give_order(store, order) is order:
                self._run.outcomes["move ordered"] += 1
                self._run.note("operator", f"moves {order.place} to policy {order.policy}")

    async def _start_rivals(self) -> None:
        while True:
            await trio.sleep(self._random.random() * RIVAL_PAUSE_S_MAX)
            self._rivals.start_soon(self._compete, self._any_worker())

    async def _compete(self, worker: Worker) -> None:
        if (node := worker.node) is None:
            return
        world = node.store.world
        fence = Fence(world, node, node.folder.rings, ask_supervisor(world, DATA_FOLDER))

        spend = free_duty(world.clock).spend
        rival = _Rival(node.store, node.placement, node.replicas, node.epochs, fence.wait, spend)
        with suppress(*_PASSING):
            await worker.call(lambda _: rival.run_once())

    async def settle(self) -> None:
        """Wait until the keepers have carried out all orders; drain a device if one says so."""

        async def read(store: Store) -> list[Order]:
            return [order async for order in open_orders(store)]

        orders = None
        for _ in range(MOVE_S_MAX):
            with suppress(*_PASSING):
                if not (orders := await self._any_worker().request(read)):
                    return
                if any(DRAIN_ADVICE in order.state for order in orders):
                    waiting = await Operators(self._cluster, self._random).remove_failed()
                    expect(not waiting, waiting)
            await trio.sleep(1)
        raise ViolationError(f"policy moves do not end: {orders}")
