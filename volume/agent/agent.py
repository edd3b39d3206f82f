"""Carries out the orders of one back end.

It reports what it has finished, and begins what the answer asks for. What it forgets when it dies
is ordered again.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from uuid import UUID

import trio

from atoll.agent import liveness
from atoll.agent.epoch import Epoch
from atoll.agent.loop import SyncLoop
from atoll.bus import Body, Bus, Message
from atoll.errors import OperatorError
from atoll.failures import Failure, InvalidError, UnavailableError
from atoll.log import get_logger, log_level
from atoll.object_store import ObjectStore
from atoll.world import Disk as Files
from atoll.world import DiskError, World, real_world
from image.stores.object_store import Part
from volume import protocol
from volume.agent.backups import Archives
from volume.agent.images import Imaging
from volume.driver.interface import Driver, DriverError
from volume.protocol import CHANGED, REPORTS, Answer, Order, Outcome, Report, Room, address_of, due
from volume.settings import ZONE

LOOK_S = 1.0
"""An export whose process has died is served again after so long; guests wait for 5 s."""
TASKS_MAX = 32
COPIES_MAX = 2
"""So many images, and so many backups, are carried at a time."""
_EXPECTED = (DriverError, Failure, OperatorError, DiskError, OSError)

log = get_logger()


class Agent:
    """Looks after the disks that one driver has on one host."""

    def __init__(
        self,
        cloud: str,
        host: str,
        driver: Driver,
        bus: Bus,
        files: Files,
        memory: Path,
        *,
        store: ObjectStore | None = None,
        world: World | None = None,
        zone: str = ZONE,
        is_default: bool = True,
    ) -> None:
        """Know nothing but the epoch that was followed last.

        Args:
            cloud: whose disks these are.
            host: its name.
            driver: keeps them.
            bus: leads to control.
            files: where the epoch is kept.
            memory: the file that keeps it; a folder beside it is for scratch files.
            store: has images and backups.
            world: the real one by default.
            zone: of the back end.
            is_default: whether it takes volumes whose type names no back end.
        """
        self._cloud, self._name = cloud, f"{host}@{driver.name}"
        self._zone, self._is_default = zone, is_default
        self._driver, self._bus = driver, bus
        world = world or real_world()
        self._imaging = Imaging(driver, bus, store, memory.with_suffix(".scratch"), world)
        self._archives = Archives(driver, store, world)
        self._quick = trio.Semaphore(TASKS_MAX)
        self._images, self._backups = trio.Semaphore(COPIES_MAX), trio.Semaphore(COPIES_MAX)
        self._running: dict[str, tuple[Order, trio.CancelScope]] = {}
        self._outcomes: dict[str, Outcome] = {}
        self._troubles: dict[str, str] = {}
        self._room, self._measured_s = Room(size_bytes=0, free_bytes=0), float("-inf")
        self._loop = SyncLoop(bus, self._name, group=address_of(self._name), topic=CHANGED)
        self._epoch = Epoch(files, memory)

    def status(self) -> Mapping[str, object]:
        """Return how many orders are under way, and what is wrong."""
        return {"busy": len(self._running), **self._troubles}

    async def run(self) -> None:
        """Look after the disks for ever. On cancel: they are served on."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._loop.listen)
            nursery.start_soon(self._bus.serve, address_of(self._name), self._answer)
            nursery.start_soon(self._revive)
            await self._loop.run(lambda _was_woken: self._sync(nursery))

    async def _sync(self, nursery: trio.Nursery) -> float:
        """Report, and start the orders that are due; return the delay until the next report."""
        lease_s = trio.current_time() + liveness.VOLUME.lease_s
        try:
            self._follow(await self._report(), lease_s, nursery)
        except (DriverError, Failure, ValueError) as error:
            self._complain("report", error)
            return LOOK_S
        self._troubles.pop("report", None)
        return liveness.VOLUME.report_s

    async def _revive(self) -> None:
        while True:
            try:
                await self._driver.revive()
                self._troubles.pop("serve", None)
            except DriverError as error:
                self._complain("serve", error)
            await trio.sleep(LOOK_S)

    def _complain(self, what: str, error: Exception) -> None:
        if what not in self._troubles:
            log.warning(f"a back end cannot {what}", backend=self._name, reason=str(error))
        self._troubles[what] = str(error)

    async def _report(self) -> Mapping[str, Order]:
        """Tell control how the back end is, and return the orders that are due."""
        if trio.current_time() - self._measured_s >= liveness.VOLUME.report_s:
            self._room, self._measured_s = await self._driver.room(), trio.current_time()
        report = Report(
            cloud=self._cloud,
            epoch=self._epoch.number,
            name=self._name,
            cluster=self._driver.name if self._driver.is_shared else "",
            zone=self._zone,
            is_default=self._is_default,
            room=self._room,
            outcomes=dict(self._outcomes),
        )
        body = report.model_dump(mode="json")
        told = await self._bus.call(REPORTS, body, deadline_s=liveness.CALL_DEADLINE_S)
        answer = Answer.model_validate(told)
        if answer.cloud != self._cloud:
            raise ValueError(f"the control process belongs to cloud {answer.cloud}")
        self._epoch.accept(answer.epoch)
        for id_ in report.outcomes:
            del self._outcomes[id_]
        return answer.orders

    def _follow(self, orders: Mapping[str, Order], lease_s: float, nursery: trio.Nursery) -> None:
        """Stop what was withdrawn, and begin what is new once that has let go of its disks."""
        for id_, (_, scope) in self._running.items():
            if id_ not in orders:
                scope.cancel()
        under_way = {id_: order for id_, (order, _) in self._running.items()}
        for id_ in due({**under_way, **orders}.items()):
            if id_ not in under_way and id_ not in self._outcomes:
                self._running[id_] = orders[id_], trio.CancelScope()
                nursery.start_soon(self._carry_out, id_)
        for order, scope in self._running.values():
            if isinstance(order, protocol.Forget):
                scope.deadline = lease_s

    async def _carry_out(self, id_: str) -> None:
        order, scope = self._running[id_]
        outcome = Outcome(order=order, problem="It was withdrawn.")
        try:
            if isinstance(order, protocol.DiskOrder):
                async with self._quick:  # not cancelled: the store would go on with it unseen
                    outcome = Outcome(order=order, uri=await self._change(order))
            elif isinstance(order, protocol.Import) and await self._imaging.adopt(order):
                outcome = Outcome(order=order)
            else:
                is_image = isinstance(order, protocol.Import | protocol.Pack | protocol.Discard)
                with scope:
                    async with self._images if is_image else self._backups:
                        outcome = Outcome(order=order, count=await self._carry(order))
        except _EXPECTED as error:
            log.warning("an order failed", backend=self._name, verb=order.verb, reason=str(error))
            outcome = Outcome(order=order, problem=str(error) or repr(error))
        except Exception as error:  # a crash would bring the same order back, for ever
            log.error("an order failed", error, backend=self._name, verb=order.verb)
            outcome = Outcome(order=order, problem=f"The agent failed: {error!r}")
        del self._running[id_]
        self._outcomes[id_] = outcome
        self._loop.wake()

    async def _change(self, order: protocol.DiskOrder) -> str:
        driver = self._driver
        match order:
            case protocol.Open():
                return await driver.export(order)
            case protocol.Create():
                await driver.create(order.disk_id, order.size_bytes)
            case protocol.Clone():
                await driver.clone(order.disk_id, order.size_bytes, order.source_id)
            case protocol.CloneTogether():
                await driver.clone_together(order.sources)
            case protocol.Grow():
                await driver.grow(order.disk_id, order.size_bytes)
            case protocol.Throttle():
                await driver.throttle(order.disk_id, order.limits)
            case protocol.Close():
                await driver.unexport(order.disk_id, order.export_id)
            case protocol.End():
                await driver.delete(order.disk_id)
        return ""

    async def _carry(self, order: protocol.DataOrder) -> int:
        match order:
            case protocol.Pack():
                return await self._imaging.pack(order)
            case protocol.BackUp():
                return await self._archives.back_up(order)
            case protocol.Import():
                await self._imaging.take(order)
            case protocol.Discard():
                await self._imaging.discard(order.image_id)
            case protocol.Restore():
                await self._archives.restore(order)
            case protocol.Forget():
                await self._archives.forget(order.archive)
        return 0

    async def _answer(self, message: Message) -> Body:
        """Answer a question of control's, which changes no disk."""
        try:
            match message.body:
                case {"ask": "connected", "disk_id": str(disk_id), "export_id": str(id_)}:
                    return {"is_so": await self._driver.is_connected(disk_id, str(UUID(id_)))}
                case {"ask": "disks"}:
                    return dict(await self._driver.find())
                case {"ask": "log", "level": str(level)}:
                    return {"level": log_level(level)}
                case {"ask": "part", "image_id": str(id_), "part": dict(part)}:
                    await self._imaging.store_part(str(UUID(id_)), Part(**part))
                    return {}
        except _EXPECTED as error:
            raise UnavailableError(str(error)) from error
        raise InvalidError("This is no question for a back end.")
