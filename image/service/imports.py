"""Carries imports out: bring the bytes, inspect them, copy them to the stores, and commit.

Bytes are staged in the object store. If that is where they are to lie, they are not copied.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

import trio
from sqlalchemy import Connection

from atoll.failures import Failure, InvalidError, UnavailableError
from atoll.jobs.job import Order
from atoll.json_types import Json
from atoll.log import get_logger
from atoll.quotas import Limits
from atoll.reconciler import Duties, Report
from atoll.saga import LeaseQueue
from atoll.sql import DatabaseError
from image.service import builds, locations, quotas, tasks, uploads
from image.service.images import IMAGES
from image.service.locations import LOCATIONS, State
from image.service.regions import Original, Regions
from image.service.tasks import Plan
from image.service.transfers import Data
from image.settings import OWN_STORE
from image.stores.object_store import CONTAINER

DUTY: Final = "imports"
DEADLINE_S: Final = 24 * 3600
ATTEMPTS_MAX: Final = 3

log = get_logger(part="image")


class Importer:
    """Runs the tasks that nobody holds, a few at a time, in a nursery of the service."""

    def __init__(self, data: Data, regions: Regions, duties: Duties, nursery: trio.Nursery) -> None:
        self._data = data
        self._regions = regions
        self._duties = duties
        self._nursery = nursery
        self._queue = LeaseQueue(
            "image import", poll=self._poll, take=self._take, advance=self._run, on_idle=self.wake
        )

    def wake(self) -> None:
        """Look for tasks now."""
        self._duties.trigger(f"image.{DUTY}")

    async def run_once(self) -> Report:
        """Start as many tasks as may run."""
        await self._queue.resume(self._nursery)
        return {"running": len(self._queue.running)}

    async def _poll(self) -> list[str]:
        data, running = self._data, self._queue.running
        free = data.settings.imports_max - len(running)
        return await data.database.write(tasks.poll, running, free, data.now()) if free else []

    async def _take(self, task_id: str) -> Json | None:
        return await self._data.database.write(tasks.take, task_id, self._data.now())

    async def _run(self, task: Json) -> None:
        data = self._data
        with suppress(DatabaseError):  # the task's lease expires, and it starts again
            if failure := await self._attempt(task):
                log.info("an import failed", image=task["image_id"], reason=str(failure))
                keeps_staged = not isinstance(failure, InvalidError)
                await data.database.write(tasks.fail, task, str(failure), keeps_staged, data.now())
            await data.remove(task["image_id"])

    async def _attempt(self, task: Json) -> Failure | None:
        if task["attempts"] > ATTEMPTS_MAX:
            return UnavailableError(f"The import was interrupted {ATTEMPTS_MAX} times.")
        try:
            with trio.move_on_after(DEADLINE_S):
                limits = await self._data.limits(task["owner"])
                await _Import(self._data, self._regions, task, limits).run()
                return None
        except Failure as failure:
            return failure
        except Exception as error:  # it must not end the control process
            log.error("an import failed", error, image=task["image_id"])
            return UnavailableError("The import failed unexpectedly; the cloud's log says why.")
        return UnavailableError(f"The import took more than {DEADLINE_S} s.")


class _Import:
    """One attempt at a task."""

    def __init__(self, data: Data, regions: Regions, task: Json, limits: Limits) -> None:
        self._data = data
        self._database = data.database
        self._regions = regions
        self._task = task
        self._limits = limits
        self._plan = Plan(**task["plan"])
        self._algorithm = self._plan.algorithm or data.settings.hash_algorithm
        self._original = Original(**self._plan.original) if self._plan.original else None
        self._copied: Json = {}
        self._taken: Order = {}
        self._kept: list[str] = []
        self._failed: dict[str, str] = {}

    async def run(self) -> None:
        async with self._data.holding(self._hold):
            image = await self._database.read(IMAGES.get, self._task["image_id"])
            if self._plan.method == tasks.COPY:
                sources = await self._database.read(locations.ready, [image["id"]])
            else:
                source, self._taken = await self._bring(image)
                image, sources = image | self._judge(image), [source]
            for store in self._plan.stores:
                await self._keep(image, sources, store)
        await self._database.write(self._commit, self._data.now())

    def _hold(self, connection: Connection, now: str) -> bool:
        return tasks.hold(connection, self._task, now)

    def _judge(self, image: Json) -> Json:
        if self._original:
            image = self._regions.merge(self._original, image, self._copied)
        size_bytes_max = self._data.settings.size_bytes_max
        return uploads.judge(image, self._taken, self._algorithm, size_bytes_max)

    async def _bring(self, image: Json) -> tuple[Json, Order]:
        """Return a staged location with the image's bytes, and what they are."""
        data, plan = self._data, self._plan
        if self._original:
            self._copied, source = await self._regions.find(self._original)
            image = self._regions.merge(self._original, image, self._copied)
            order = {**data.inspection(image, self._algorithm), **source}
            return await self._write(OWN_STORE, order, quotas.STAGE)
        order = {**data.inspection(image, self._algorithm), "expected": plan.expected}
        order["size_max"] = data.settings.size_bytes_max
        if plan.method == tasks.WEB:
            return await self._write(OWN_STORE, {**order, "url": plan.url}, quotas.STAGE)
        if plan.method == tasks.LOCATION:
            taken = await data.jobs.run("image.take", {**order, "url": plan.url})
            location = data.new_location(image["id"], plan.stores[0])
            location |= {"url": plan.url, "size": taken["size"], "state": State.STAGED}
            await self._database.write(self._add, location, quotas.SIZE, data.now())
            return location, taken
        location = await self._database.read(LOCATIONS.get, image["data"])
        if location["state"] == State.PARTS:
            await data.account.multipart(CONTAINER, location["id"]).complete(location["upload_id"])
            states = (State.PARTS, State.STAGED)
            await self._database.write(locations.move, location["id"], *states, data.now())
        order["stored"] = data.stored(image | {"size": location["size"]}, [location])
        return location, await data.jobs.run("image.take", order)

    async def _keep(self, image: Json, sources: list[Json], store: str) -> None:
        """Have the image staged in a store, or note why it is not."""
        location = sources[0]
        try:
            if location["store"] != store:
                order = {"stored": self._data.stored(image, sources), "size": image["size"]}
                location, _ = await self._write(store, order, quotas.SIZE)
            self._kept.append(location["id"])
        except UnavailableError as failure:
            self._failed[store] = f"{store}: {failure}"
            if self._plan.must_succeed or len(self._failed) == len(self._plan.stores):
                raise UnavailableError(" ".join(self._failed.values())) from failure

    async def _write(self, store: str, order: Order, quota: str) -> tuple[Json, Order]:
        location = self._data.new_location(self._task["image_id"], store)

        def settle(connection: Connection, taken: Order, now: str) -> None:
            uploads.written(connection, location["id"], State.STAGED, taken["size"], now)

        room = await self._database.write(self._add, location, quota, self._data.now())
        return location, await self._data.write(location, self._data.jobs.run, order, room, settle)

    def _add(self, connection: Connection, location: Json, quota: str, now: str) -> int:
        if not self._hold(connection, now):
            raise uploads.GoneError
        locations.add(connection, location, now)
        return quotas.room(connection, self._limits, self._task["owner"], quota)

    def _commit(self, connection: Connection, now: str) -> None:
        tasks.succeed(connection, self._task, self._kept, self._failed, now)
        quotas.check(connection, self._limits, self._task["owner"], quotas.SIZE)
        image = IMAGES.get(connection, self._task["image_id"])
        if self._taken:
            uploads.activate(connection, image["id"], self._judge(image), now)
        if self._plan.is_build:
            builds.promote(connection, image, now)
