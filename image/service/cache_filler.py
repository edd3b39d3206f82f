"""Reads images through this host's cache, and fills the cache.

An image that is read from an external store is cached for the next time. Images in the cloud's own
store are cached only on an administrator's request.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from atoll.failures import Failure, UnavailableError
from atoll.jobs.job import JobData
from atoll.log import get_logger
from atoll.reconciler import Duties, Report
from atoll.sql.transaction import SYSTEM
from image.model import ImageRow, LocationRow
from image.service import cache, images, locations, uploads
from image.service.locations import State
from image.service.transaction import Transaction
from image.service.transfers import Data, JobRunner
from image.settings import CACHE, OWN_STORE

DUTY: Final = "cache"

log = get_logger(part="image")


@dataclass(frozen=True, slots=True)
class Cache:
    """The cache of this host."""

    data: Data
    duties: Duties

    async def send(self, image: ImageRow, start: int, stop: int, run_job: JobRunner) -> None:
        """Send a range of an image from its best location. On cancel: a part may have been sent.

        Raises:
            UnavailableError: no location can deliver it.
        """
        data = self.data
        candidates = await data.runner.read(SYSTEM, locations.of_image, image["id"])
        candidates = [one for one in candidates if one["host"] in (None, data.host)]
        ready = data.preferred([one for one in candidates if one["state"] == State.READY])
        args = {"stored": data.stored(image, ready), "start": start, "stop": stop}
        try:
            failed = (await run_job("image.send", args))["failed"]
        except UnavailableError:
            await self.evict(image["id"])  # the cached copy may be the damaged one
            raise
        if CACHE in failed:
            await self.evict(image["id"])
        elif ready[0]["store"] == CACHE:
            if stop == image["size"]:  # an image that is read in ranges counts once
                await data.runner.write(SYSTEM, cache.hit, ready[0]["id"])
        elif ready[0]["store"] != OWN_STORE and not any(one["host"] for one in candidates):
            await self.enqueue(image)

    async def enqueue(self, image: ImageRow) -> bool:
        """Queue an image for caching; return False if it is larger than the cache."""
        data, size_bytes = self.data, image["size"] or 0
        if size_bytes > data.settings.cache_bytes_max:
            return False
        entry = data.new_location(image["id"], CACHE) | {"host": data.host, "size": size_bytes}
        await data.runner.write(SYSTEM, cache.enqueue, entry)
        self.duties.trigger(f"image.{DUTY}")
        return True

    async def evict(self, image_id: str) -> None:
        """Remove an image from the cache, and from its queue."""
        await self.data.runner.write(SYSTEM, cache.evict, self.data.host, image_id)
        await self.data.remove(image_id)

    async def run_once(self) -> Report:
        """Fetch the queued images, within the cache's size limit."""
        data, limit = self.data, self.data.settings.cache_bytes_max
        while not data.stopping.is_set() and (
            entry := await data.runner.write(SYSTEM, cache.take, data.host, limit)
        ):
            try:
                await self._fetch(entry)
            except Failure as failure:
                log.warning("cannot cache an image", image=entry["image_id"], reason=str(failure))
        entries = await data.runner.read(SYSTEM, locations.of_cache, data.host)
        return {"images": len(entries), "size_bytes": sum(one["size"] for one in entries)}

    async def _fetch(self, entry: LocationRow) -> None:
        data = self.data

        def commit(tx: Transaction, result: JobData) -> None:
            uploads.written(tx, entry["id"], State.READY, result["size"])

        await data.remove()  # the entries that were evicted for this one
        image = await data.runner.read(SYSTEM, images.row, entry["image_id"])
        stored = data.stored(image, await data.runner.read(SYSTEM, locations.ready, [image["id"]]))
        await data.write(entry, data.jobs.run, {"stored": stored}, entry["size"], commit)
