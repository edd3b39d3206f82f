"""Carries out the orders to move containers to another storage policy.

`storage.proxy.policy_moves` describes how a container moves. Each round reads how far a move has
come and continues from there, so nothing is lost if a keeper dies. The hidden containers of a
bucket, which hold its parts and uploads, move with it.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Mapping

import trio

from atoll.log import get_logger
from storage.duties.failures import isolate, isolate_object
from storage.duties.leader import is_leader
from storage.duties.worker_pool import work_off
from storage.fleet.move_orders import Order, end_order, find_order, open_orders, tell_state
from storage.model.container import ContainerRecord, Move, Stage, is_same_stage
from storage.model.errors import StoreError, UnavailableError
from storage.model.fragments import map_of
from storage.model.object import ObjectRecord, object_prefix
from storage.model.reserved import parts_of, uploads_of
from storage.placement.epochs import Epochs
from storage.placement.voters import Placement
from storage.proxy.agreement.leases import GRANT_S, run_out
from storage.proxy.agreement.quorum import blocking, majority
from storage.proxy.garbage import Candidate, DeviceFragments, DeviceRecord
from storage.proxy.store import Store
from storage.replica import reads
from storage.replica.interface import Replica, ReplicaFailedError

HANDS = 32
"""How many names are moved at the same time."""
TELL_INTERVAL_S = 2.0
DRAIN_ADVICE = "drain it if it will not return"
Tell = Callable[[str], None]
Wait = Callable[[Tell], Awaitable[None]]
log = get_logger()


class ContainerMover:
    """Moves those containers whose first reachable voter is a device of this node.

    Args:
        store: the engine.
        placement: the rings.
        replicas: all devices of the cluster, by number.
        epochs: registers requests with the version of the rings that they use.
        wait: returns when all requests that began before the call have ended.
        spend: charges copied bytes to the budget.

    Attributes:
        carried: how many names were copied to their new policy.
        removed: how many names were removed from their old policy.
    """

    def __init__(
        self,
        store: Store,
        placement: Placement,
        replicas: Mapping[int, Replica],
        epochs: Epochs,
        wait: Wait,
        spend: Callable[[int], Awaitable[None]],
    ) -> None:
        self._store = store
        self._placement = placement
        self._replicas = replicas
        self._epochs = epochs
        self._wait = wait
        self._fenced: dict[str, list[ContainerRecord]] = {}
        self._spend = spend
        self._state = self._told = ""
        self.carried = 0
        self.removed = 0

    async def run_once(self) -> None:
        """Carry out all orders of this node; one that fails does not stop the others.

        On cancel: the next round continues.

        Raises:
            StoreError: the orders cannot be read.
        """
        orders = [order async for order in open_orders(self._store)]
        self._fenced = {order.place: self._fenced.get(order.place, []) for order in orders}
        for order in orders:
            if self._leads(order):
                await self._carry_out(order)

    def _leads(self, order: Order) -> bool:
        voters = self._placement.container(self._store.hasher(order.account, order.container))
        return is_leader(voters, self._replicas)

    async def _carry_out(self, order: Order) -> None:
        self._state = self._told = order.state
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._tell_on, order)
            with isolate(f"container {order.place}") as attempt:
                while await self._step(order):
                    pass
            if attempt.has_failed:
                self._state = f"waits: {attempt.error}"
                await self._tell(order)
            nursery.cancel_scope.cancel()

    async def _tell_on(self, order: Order) -> None:
        while True:
            await trio.sleep(TELL_INTERVAL_S)
            await self._tell(order)

    async def _tell(self, order: Order) -> None:
        state = self._state
        if state != self._told:
            try:
                with self._epochs.request():
                    await tell_state(self._store, order, state)
            except StoreError:
                return  # the next call reports it again
            self._told = state

    def _note(self, state: str) -> None:
        self._state = state

    async def _step(self, order: Order) -> bool:
        """Take the next step for those containers of an order that are furthest behind.

        Returns:
            Whether to call this again.
        """
        with self._epochs.request():
            containers = await self._left(order)
            current = await find_order(self._store, order.account, order.container)
            if current is None or current.policy != order.policy:
                return False  # another keeper has finished it
            if not containers:
                await end_order(self._store, order)
                log.info("container moved", container=order.place)
                return False
        resting = [one for one in containers if one.move is None]
        if resting:
            # A bucket that moves begins alone: until then, it can still be deleted and replaced.
            await self._note_move(resting[:1], lambda _: Move(Stage.SOON, order.policy))
            return True
        stage = next(one for one in Stage if any(_is_at(found, one) for found in containers))
        last = [one for one in containers if _is_at(one, stage)]
        if await self._fence(order, last) and stage is Stage.DONE:
            return True  # an older request may have created a hidden container meanwhile
        if stage is Stage.SOON:
            await self._note_move(last, lambda one: Move(Stage.NOW, one.moved.policy))
        elif stage is Stage.NOW:
            for one in last:
                await self._carry(one)
            await self._note_move(last, lambda one: Move(Stage.DONE, one.policy))
        else:
            for one in last:
                await self._clear(one)
            # The bucket ends last: it may then be replaced, and only it names the hidden ones.
            await self._note_move(last[::-1], lambda _: None)
        return True

    async def _fence(self, order: Order, containers: list[ContainerRecord]) -> bool:
        """Wait for older requests, once for each stage: a fence restarts a ring change's step.

        Returns:
            Whether it has waited now.
        """
        fenced = self._fenced.get(order.place, [])
        if not all(any(is_same_stage(one, other) for other in fenced) for one in containers):
            await run_out(GRANT_S)  # requests that start after this see the current stage
            await self._wait(self._note)
            self._fenced[order.place] = containers
            return True
        return False

    async def _left(self, order: Order) -> list[ContainerRecord]:
        """Return the containers of an order that have not finished the move."""
        bucket = await self._store.trace_container(order.account, order.container)
        if bucket is None:
            return []
        hidden = uploads_of(bucket), parts_of(bucket)
        found = [bucket, *[await self._store.container(order.account, name) for name in hidden]]
        return [
            one
            for one in found
            if one is not None
            and one.alive
            and (one.move is not None or (bucket.alive and one.policy != order.policy))
        ]

    async def _note_move(
        self,
        containers: list[ContainerRecord],
        move: Callable[[ContainerRecord], Move | None],
    ) -> None:
        with self._epochs.request():
            for one in containers:
                await self._store.containers.move(one, move(one))

    # names

    async def _carry(self, container: ContainerRecord) -> None:
        """Move all names of a container to its new policy.

        Raises:
            UnavailableError: some names could not be moved; all others were.
        """
        failures: list[Exception] = []

        async def carry(name: str) -> None:
            with isolate_object(container, name) as attempt:
                with self._epochs.request():
                    await self._store.migration.confirm_stage(container)
                    await self._store.migration.carry(container, name, self._spend)
                self.carried += 1
                self._note(f"{self.carried} names carried over")
            if attempt.error is not None:
                failures.append(attempt.error)

        async def carry_page(names: Mapping[str, bool]) -> None:
            with self._epochs.request():  # so that an overtaken keeper does not fail name by name
                await self._store.migration.confirm_stage(container)
            await work_off([one for one, has_gone in names.items() if not has_gone], carry, HANDS)

        silent, ranges = set(), self._placement.voters_of_objects(container.policy)
        # A voter that has just joined may still lack names.
        needed = majority if self._placement.is_changing else blocking
        name_hash = self._store.hasher(container.account, container.name)
        for number, replica in self._each_device(container.policy):
            try:
                await replica.read(reads.CONTAINER, name_hash)  # an unfilled device refuses this
                await self._visit(container, container.policy, replica, carry_page)
            except ReplicaFailedError:
                silent.add(number)
        for voters in set(ranges):
            if len(set(voters) - silent) < needed(len(voters)):
                raise UnavailableError(f"device {min(silent)} is silent")
        if failures:
            raise UnavailableError(f"{len(failures)} names were not carried: {failures[0]}")

    def _each_device(self, policy: int) -> Iterator[tuple[int, Replica]]:
        """Yield all devices; raises UnavailableError if they change, so the pass is repeated.

        The same goes for a policy's voters: names may have moved to a device that was yielded.
        """
        replicas, voters = dict(self._replicas), self._placement.voters_of_objects(policy)
        for item in replicas.items():
            yield item
            if replicas.keys() != self._replicas.keys():
                raise UnavailableError("a device was added or removed")
            if voters != self._placement.voters_of_objects(policy):
                raise UnavailableError("the rings have changed")

    async def _visit(
        self,
        container: ContainerRecord,
        policy: int,
        replica: Replica,
        visit: Callable[[Mapping[str, bool]], Awaitable[None]],
    ) -> None:
        """Visit all names of a container of which a device has records, page by page."""
        start = b""
        while True:
            with self._epochs.request():
                page = await replica.read(
                    reads.NAMES_IN, policy, container.account, container.name, start
                )
            if page.names:
                await visit(page.names)
            if not page.next:
                return
            start = page.next
            await trio.lowlevel.checkpoint()

    async def _clear(self, container: ContainerRecord) -> None:
        """Remove what is left of a container in its old policy.

        Repeats until no device has any of its records. Otherwise a device that returns could copy
        old records back to the others.

        Raises:
            ReplicaFailedError: a device does not answer.
        """
        move = container.move
        if move is None or move.policy == container.policy:
            return
        policy, number = move.policy, 0

        async def remove(name: str) -> None:
            with self._epochs.request():
                await self._remove(container, policy, name, number)
            self.removed += 1
            self._note(f"{self.removed} names removed where they were")

        async def remove_page(names: Mapping[str, bool]) -> None:
            await work_off(names, remove, HANDS)

        before = -1
        while before < self.removed:
            before = self.removed
            for number, replica in self._each_device(policy):
                if not replica.is_reachable:
                    reason = f"is silent, and may hold old copies; {DRAIN_ADVICE}"
                    raise ReplicaFailedError(number, reason)
                await self._visit(container, policy, replica, remove_page)

    async def _remove(
        self, container: ContainerRecord, policy: int, name: str, holder: int
    ) -> None:
        """Remove all records of a name in a policy, from its voters and from one other device."""
        name_hash = self._store.hasher(container.account, container.name, name)
        prefix = object_prefix(policy, name_hash)
        candidates: list[Candidate] = []
        payloads: dict[bytes, ObjectRecord] = {}
        for number in {holder, *self._placement.object(policy, name_hash)}:
            replica = self._replicas[number]
            for record in await replica.read(reads.RECORDS, prefix):
                candidates.append(DeviceRecord(replica, policy, name_hash, record))
                payloads[record.payload_id] = record
        # The records go first, because one without its fragments would be reported as lost.
        # If this is interrupted, the fragments are collected as orphans.
        await self._store.migration.collect_copies(container, candidates)
        candidates = []
        for payload_id, record in payloads.items():
            if (fragments := map_of(record)) is not None:
                own = self._placement.fragments(policy, name_hash)
                # The record may name devices that have left the cluster.
                candidates += [
                    DeviceFragments(self._replicas[number], policy, name_hash, payload_id)
                    for number in self._replicas.keys() & {*own, *fragments.devices}
                ]
        await self._store.migration.collect_copies(container, candidates)


def _is_at(container: ContainerRecord, stage: Stage) -> bool:
    return container.move is not None and container.move.stage is stage
