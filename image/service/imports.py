"""Runs imports: fetch the data, inspect it, copy it to the stores, and commit.

Data is staged in the object store. If that is also its destination, it is not copied again.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

import trio

from atoll.failures import Failure, InvalidError, UnavailableError
from atoll.jobs.job import JobData
from atoll.json_types import Json
from atoll.log import get_logger
from atoll.quotas import Limits
from atoll.reconciler import Duties, Report
from atoll.saga import LeaseQueue
from atoll.sql import DatabaseError
from atoll.sql.transaction import SYSTEM
from atoll.together import cancel_when, together
from image.jobs.progress import DownloadProgress
from image.model import ImageRow, LocationRow, TaskRow
from image.protocol import CONTAINER
from image.service import builds, images, locations, quotas, tasks, uploads
from image.service.locations import State
from image.service.regions import Original, Regions
from image.service.tasks import Plan
from image.service.transaction import Transaction
from image.service.transfers import Data
from image.settings import OWN_STORE

DUTY: Final = "imports"
DEADLINE_S: Final = 24 * 3600
ATTEMPTS_MAX: Final = 3

log = get_logger(part="image")


class Importer:
    """Runs the import tasks that no process has leased, a few at a time.

    Attributes:
        downloads: the progress of the imports that this process runs, by task id.
    """

    def __init__(self, data: Data, regions: Regions, duties: Duties, nursery: trio.Nursery) -> None:
        self.downloads: dict[str, DownloadProgress] = {}
        self._data = data
        self._regions = regions
        self._duties = duties
        self._nursery = nursery
        self._queue = LeaseQueue(
            "image import", poll=self._poll, take=self._take, advance=self._run, on_idle=self.wake
        )

    def wake(self) -> None:
        """Poll for tasks now."""
        self._duties.trigger(f"image.{DUTY}")

    async def run_once(self) -> Report:
        """Start waiting tasks, up to the limit of concurrent imports."""
        await self._queue.resume(self._nursery)
        return {"running": len(self._queue.running)}

    async def _poll(self) -> list[str]:
        data, running = self._data, self._queue.running
        free = data.settings.imports_max - len(running)
        if not free or data.stopping.is_set():
            return []
        return await data.runner.write(SYSTEM, tasks.poll, running, free)

    async def _take(self, task_id: str) -> TaskRow | None:
        return await self._data.runner.write(SYSTEM, tasks.take, task_id)

    async def _run(self, task: TaskRow) -> None:
        """Run a task, but cancel it when the services stop, or a lost worker would fail it."""
        async with together() as nursery:
            nursery.start_soon(cancel_when, self._data.stopping, nursery.cancel_scope)
            await self._complete(task)
            nursery.cancel_scope.cancel()

    async def _complete(self, task: TaskRow) -> None:
        data = self._data
        with suppress(DatabaseError):  # the task's lease expires, and it starts again
            if failure := await self._attempt(task):
                log.info("an import failed", image=task["image_id"], reason=str(failure))
                keeps_staged = not isinstance(failure, InvalidError)
                await data.runner.write(SYSTEM, tasks.fail, task, str(failure), keeps_staged)
            await data.remove(task["image_id"])

    async def _attempt(self, task: TaskRow) -> Failure | None:
        if task["attempts"] > ATTEMPTS_MAX:
            return UnavailableError(f"The import was interrupted {ATTEMPTS_MAX} times.")
        progress = self.downloads[task["id"]] = DownloadProgress()
        try:
            with trio.move_on_after(DEADLINE_S):
                limits = await self._data.limits(task["owner"])
                await _Import(self._data, self._regions, task, limits, progress).run()
                return None
        except Failure as failure:
            return failure
        except Exception as error:  # a bug must not stop the control process
            log.error("an import failed", error, image=task["image_id"])
            return UnavailableError("The import failed unexpectedly; the cloud's log says why.")
        finally:
            self.downloads.pop(task["id"], None)
        return UnavailableError(f"The import took more than {DEADLINE_S} s.")


class _Import:
    """One attempt at a task."""

    def __init__(
        self,
        data: Data,
        regions: Regions,
        task: TaskRow,
        limits: Limits,
        progress: DownloadProgress,
    ) -> None:
        self._data = data
        self._progress = progress
        self._runner = data.runner
        self._regions = regions
        self._task = task
        self._limits = limits
        self._plan = Plan(**task["plan"])
        self._algorithm = self._plan.algorithm or data.settings.hash_algorithm
        self._original = Original(**self._plan.original) if self._plan.original else None
        self._copied: Json = {}
        self._result: JobData = {}
        self._staged: list[str] = []
        self._failed: dict[str, str] = {}

    async def run(self) -> None:
        async with self._data.holding(self._hold):
            image = await self._runner.read(SYSTEM, images.row, self._task["image_id"])
            if self._plan.method == tasks.COPY:
                sources = await self._runner.read(SYSTEM, locations.ready, [image["id"]])
            else:
                source, self._result = await self._fetch(image)
                columns = self._validate(image)
                image = image | {
                    "size": columns["size"],
                    "os_hash_algo": columns["os_hash_algo"],
                    "os_hash_value": columns["os_hash_value"],
                }
                sources = [source]
            for store in self._plan.stores:
                await self._copy_to(image, sources, store)
        await self._runner.write(SYSTEM, self._commit)

    def _hold(self, tx: Transaction) -> bool:
        return tasks.hold(tx, self._task)

    def _validate(self, image: ImageRow) -> Json:
        if self._original:
            image = self._regions.merge(self._original, image, self._copied)
        size_bytes_max = self._data.settings.size_bytes_max
        return uploads.validate(image, self._result, self._algorithm, size_bytes_max)

    async def _fetch(self, image: ImageRow) -> tuple[LocationRow, JobData]:
        """Fetch the image's data; return the staged location and the result of its inspection."""
        data, plan = self._data, self._plan
        if self._original:
            self._copied, source = await self._regions.find(self._original)
            image = self._regions.merge(self._original, image, self._copied)
            args = {**data.inspection(image, self._algorithm), **source}
            return await self._write(OWN_STORE, args, quotas.STAGE)
        args = {**data.inspection(image, self._algorithm), "expected": plan.expected}
        args["size_max"] = data.settings.size_bytes_max
        if plan.method == tasks.WEB:
            return await self._write(OWN_STORE, {**args, "url": plan.url}, quotas.STAGE)
        if plan.method == tasks.LOCATION:
            result = await data.jobs.run("image.take", {**args, "url": plan.url})
            location = data.new_location(image["id"], plan.stores[0])
            location |= {"url": plan.url, "size": result["size"], "state": State.STAGED.value}
            await self._runner.write(SYSTEM, self._add, location, quotas.SIZE)
            return location, result
        location = await self._runner.read(SYSTEM, locations.get, image["data"] or "")
        if location["state"] == State.PARTS:
            await data.account.multipart(CONTAINER, location["id"]).complete(
                location["upload_id"] or ""
            )
            states = (State.PARTS, State.STAGED)
            await self._runner.write(SYSTEM, locations.move, location["id"], *states)
        args["stored"] = data.stored(image | {"size": location["size"]}, [location])
        return location, await data.jobs.run("image.take", args)

    async def _copy_to(self, image: ImageRow, sources: list[LocationRow], store: str) -> None:
        """Stage the image in a store, or record why that failed."""
        location = sources[0]
        try:
            if location["store"] != store:
                args = {"stored": self._data.stored(image, sources), "size": image["size"]}
                location, _ = await self._write(store, args, quotas.SIZE)
            self._staged.append(location["id"])
        except UnavailableError as failure:
            self._failed[store] = f"{store}: {failure}"
            if self._plan.must_succeed or len(self._failed) == len(self._plan.stores):
                raise UnavailableError(" ".join(self._failed.values())) from failure

    async def _write(self, store: str, args: JobData, quota: str) -> tuple[LocationRow, JobData]:
        location = self._data.new_location(self._task["image_id"], store)

        def commit(tx: Transaction, result: JobData) -> None:
            uploads.written(tx, location["id"], State.STAGED, result["size"])

        remaining = await self._runner.write(SYSTEM, self._add, location, quota)
        return location, await self._data.write(location, self._run_job, args, remaining, commit)

    async def _run_job(self, name: str, args: JobData) -> JobData:
        if self._plan.method == tasks.WEB and "url" in args:
            return await self._data.jobs.drain(name, args, self._progress.take)
        return await self._data.jobs.run(name, args)

    def _add(self, tx: Transaction, location: LocationRow, quota: str) -> int:
        if not self._hold(tx):
            raise uploads.GoneError
        locations.add(tx, location)
        return quotas.available(tx, self._limits, self._task["owner"], quota)

    def _commit(self, tx: Transaction) -> None:
        tasks.succeed(tx, self._task, self._staged, self._failed)
        quotas.check(tx, self._limits, self._task["owner"], quotas.SIZE)
        image = images.row(tx, self._task["image_id"])
        if self._result:
            uploads.activate(tx, image["id"], self._validate(image))
        if self._plan.is_build:
            builds.promote(tx, image)
