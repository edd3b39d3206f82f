"""Runs the tasks of one back end.

The agent reports the tasks that it has finished and starts those in the answer. It stores no
progress: after a crash, the control process sends the unfinished tasks again.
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
from atoll.feature_record import LocalRecord
from atoll.log import get_logger, log_level
from atoll.object_store import ObjectStore
from atoll.world import Disk as Files
from atoll.world import DiskError, World, real_world
from image.protocol import Part
from storage.volume.keys import DataKeys
from volume import protocol
from volume.agent.backups import BackupTransfers
from volume.agent.images import ImageTransfers
from volume.driver.interface import Driver, DriverError, EncryptingDriver, creator
from volume.protocol import (
    CHANGED,
    REPORTS,
    Answer,
    Capacity,
    Outcome,
    Report,
    Task,
    address_of,
    due,
)
from volume.settings import ZONE

POLL_S = 1.0
"""How often dead export processes are restarted. Guests wait 5 s for their disk."""
TASKS_MAX = 32
COPIES_MAX = 2
"""How many image transfers, and how many backup transfers, run at once."""
_EXPECTED = (DriverError, Failure, OperatorError, DiskError, OSError)

log = get_logger()


class Agent:
    """The agent of one back end: one driver on one host."""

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
        features: LocalRecord | None = None,
        keys: DataKeys | None = None,
    ) -> None:
        """Load the last accepted epoch.

        Args:
            cloud: the cloud's id.
            files: the file system that holds `memory`.
            memory: the file that stores the epoch. Temporary files go to a folder beside it.
            store: the object store, for images and backups.
            is_default: whether the back end takes volumes whose type names none.
            features: decide the format of new backups.
            keys: for the backups of encrypted disks.
        """
        self._cloud, self._name = cloud, f"{host}@{driver.name}"
        self._zone, self._is_default = zone, is_default
        self._driver, self._bus = driver, bus
        world = world or real_world()
        self._image_transfers = ImageTransfers(
            driver, bus, store, memory.with_suffix(".scratch"), world
        )
        self._backup_transfers = BackupTransfers(driver, store, world, features, keys)
        self._quick = trio.Semaphore(TASKS_MAX)
        self._images, self._backups = trio.Semaphore(COPIES_MAX), trio.Semaphore(COPIES_MAX)
        self._running: dict[str, tuple[Task, trio.CancelScope]] = {}
        self._outcomes: dict[str, Outcome] = {}
        self._errors: dict[str, str] = {}
        self._capacity, self._measured_s = Capacity(size_bytes=0, free_bytes=0), float("-inf")
        self._loop = SyncLoop(bus, self._name, group=address_of(self._name), topic=CHANGED)
        self._epoch = Epoch(files, memory)

    def status(self) -> Mapping[str, object]:
        """Return the number of running tasks, and the current errors."""
        return {"busy": len(self._running), **self._errors}

    async def run(self) -> None:
        """Run until cancelled. On cancel: exports stay open."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._loop.listen)
            nursery.start_soon(self._bus.serve, address_of(self._name), self._respond)
            nursery.start_soon(self._revive)
            await self._loop.run(lambda _was_woken: self._sync(nursery))

    async def _sync(self, nursery: trio.Nursery) -> float:
        """Report, and start the due tasks; return the delay until the next report."""
        lease_s = trio.current_time() + liveness.VOLUME.lease_s
        try:
            self._follow(await self._report(), lease_s, nursery)
        except (DriverError, Failure, ValueError) as error:
            self._record_error("report", error)
            return POLL_S
        self._errors.pop("report", None)
        return liveness.VOLUME.report_s

    async def _revive(self) -> None:
        while True:
            try:
                await self._driver.revive()
                self._errors.pop("serve", None)
            except DriverError as error:
                self._record_error("serve", error)
            await trio.sleep(POLL_S)

    def _record_error(self, what: str, error: Exception) -> None:
        if what not in self._errors:
            log.warning(f"a back end cannot {what}", backend=self._name, reason=str(error))
        self._errors[what] = str(error)

    async def _report(self) -> Mapping[str, Task]:
        """Send a report to the control process, and return the due tasks."""
        if trio.current_time() - self._measured_s >= liveness.VOLUME.report_s:
            self._capacity, self._measured_s = await self._driver.capacity(), trio.current_time()
        report = Report(
            cloud=self._cloud,
            epoch=self._epoch.number,
            name=self._name,
            cluster=self._driver.name if self._driver.is_shared else "",
            zone=self._zone,
            is_default=self._is_default,
            room=self._capacity,
            outcomes=dict(self._outcomes),
        )
        body = report.model_dump(mode="json")
        response = await self._bus.call(REPORTS, body, deadline_s=liveness.CALL_DEADLINE_S)
        answer = Answer.model_validate(response)
        if answer.cloud != self._cloud:
            raise ValueError(f"the control process belongs to cloud {answer.cloud}")
        self._epoch.accept(answer.epoch)
        for id_ in report.outcomes:
            del self._outcomes[id_]
        return answer.orders

    def _follow(self, tasks: Mapping[str, Task], lease_s: float, nursery: trio.Nursery) -> None:
        """Cancel the tasks that are no longer due, and start new ones once their disks are free."""
        for id_, (_, scope) in self._running.items():
            if id_ not in tasks:
                scope.cancel()
        running = {id_: task for id_, (task, _) in self._running.items()}
        for id_ in due({**running, **tasks}.items()):
            if id_ not in running and id_ not in self._outcomes:
                self._running[id_] = tasks[id_], trio.CancelScope()
                nursery.start_soon(self._run_task, id_)
        for task, scope in self._running.values():
            if isinstance(task, protocol.DeleteBackup):
                scope.deadline = lease_s

    async def _run_task(self, id_: str) -> None:
        task, scope = self._running[id_]
        outcome = Outcome(order=task, problem="The task was cancelled.")
        try:
            if isinstance(task, protocol.DiskTask):
                async with self._quick:  # not cancellable: the store would finish it unnoticed
                    uri = await self._change(task)
                if isinstance(task, protocol.Clone) and task.rewrites:
                    with scope:
                        await self._rewrite(task.disk_id)
                if not scope.cancelled_caught:
                    outcome = Outcome(order=task, uri=uri)
            elif isinstance(task, protocol.Import) and await self._image_transfers.adopt(task):
                outcome = Outcome(order=task)
            else:
                is_image = isinstance(task, protocol.Import | protocol.Pack | protocol.DeletePacked)
                with scope:
                    async with self._images if is_image else self._backups:
                        outcome = Outcome(order=task, count=await self._transfer(task))
        except _EXPECTED as error:
            log.warning("a task failed", backend=self._name, verb=task.verb, reason=str(error))
            outcome = Outcome(order=task, problem=str(error) or repr(error))
        except Exception as error:  # after a crash, the same task would come back forever
            log.error("a task failed", error, backend=self._name, verb=task.verb)
            outcome = Outcome(order=task, problem=f"The agent failed: {error!r}")
        del self._running[id_]
        self._outcomes[id_] = outcome
        self._loop.wake()

    async def _change(self, task: protocol.DiskTask) -> str:
        driver = self._driver
        match task:
            case protocol.Open():
                return await driver.export(task)
            case protocol.Create():
                await creator(driver, encrypts=task.encrypts).create(task.disk_id, task.size_bytes)
            case protocol.Clone():
                driver = creator(driver, encrypts=task.encrypts)
                await driver.clone(task.disk_id, task.size_bytes, task.source_id)
            case protocol.CloneTogether():
                await driver.clone_together(task.sources)
            case protocol.Grow():
                await driver.grow(task.disk_id, task.size_bytes)
            case protocol.Throttle():
                await driver.throttle(task.disk_id, task.limits)
            case protocol.Close():
                await driver.unexport(task.disk_id, task.export_id)
            case protocol.Delete():
                await driver.delete(task.disk_id)
        return ""

    async def _rewrite(self, disk_id: str) -> None:
        """Encrypt what a clone has inherited, which costs as much as restoring a backup."""
        if isinstance(self._driver, EncryptingDriver):
            async with self._backups:
                await self._driver.rewrite(disk_id)

    async def _transfer(self, task: protocol.DataTask) -> int:
        match task:
            case protocol.Pack():
                return await self._image_transfers.pack(task)
            case protocol.BackUp():
                return await self._backup_transfers.back_up(task)
            case protocol.Import():
                await self._image_transfers.import_copy(task)
            case protocol.DeletePacked():
                await self._image_transfers.discard(task.image_id)
            case protocol.Restore():
                await self._backup_transfers.restore(task)
            case protocol.DeleteBackup():
                await self._backup_transfers.forget(task.archive)
        return 0

    async def _respond(self, message: Message) -> Body:
        """Answer a request from the control process. Requests do not change disks."""
        try:
            match message.body:
                case {"ask": "connected", "disk_id": str(disk_id), "export_id": str(id_)}:
                    return {"is_so": await self._driver.is_connected(disk_id, str(UUID(id_)))}
                case {"ask": "disks"}:
                    return dict(await self._driver.find())
                case {"ask": "encrypted", "disk_id": str(disk_id)}:
                    driver = self._driver
                    return {
                        "is_so": isinstance(driver, EncryptingDriver)
                        and await driver.is_encrypted(disk_id)
                    }
                case {"ask": "log", "level": str(level)}:
                    return {"level": log_level(level)}
                case {"ask": "part", "image_id": str(id_), "part": dict(part)}:
                    await self._image_transfers.store_part(str(UUID(id_)), Part(**part))
                    return {}
        except _EXPECTED as error:
            raise UnavailableError(str(error)) from error
        raise InvalidError("The volume agent does not know this request.")
