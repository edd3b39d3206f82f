"""Reads images through this host's cache, and fills it.

An image that is read from another store than the cloud's own is fetched for the next time. Others
are fetched only when an administrator asks.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from sqlalchemy import Connection

from atoll.failures import Failure, UnavailableError
from atoll.jobs.job import Order
from atoll.json_types import Json
from atoll.log import get_logger
from atoll.reconciler import Duties, Report
from image.service import cache, locations, uploads
from image.service.images import IMAGES
from image.service.locations import State
from image.service.transfers import Carry, Data
from image.settings import CACHE, OWN_STORE

DUTY: Final = "cache"

log = get_logger(part="image")


@dataclass(frozen=True, slots=True)
class Cache:
    """The cache of this host."""

    data: Data
    duties: Duties

    async def send(self, image: Json, start: int, stop: int, carry: Carry) -> None:
        """Have a range of an image sent from its best location. On cancel: a part was sent.

        Raises:
            UnavailableError: no location has it.
        """
        data = self.data
        found = await data.database.read(locations.of_image, image["id"])
        found = [one for one in found if one["host"] in (None, data.host)]
        ready = data.preferred([one for one in found if one["state"] == State.READY])
        order = {"stored": data.stored(image, ready), "start": start, "stop": stop}
        try:
            failed = (await carry("image.send", order))["failed"]
        except UnavailableError:
            await self.evict(image["id"])  # it may be the cache's copy that is wrong
            raise
        if CACHE in failed:
            await self.evict(image["id"])
        elif ready[0]["store"] == CACHE:
            if stop == image["size"]:  # an image that is read in ranges counts once
                await data.database.write(cache.hit, ready[0]["id"], data.now())
        elif ready[0]["store"] != OWN_STORE and not any(one["host"] for one in found):
            await self.want(image)

    async def want(self, image: Json) -> bool:
        """Have an image fetched soon; tell whether it fits."""
        data = self.data
        if image["size"] > data.settings.cache_bytes_max:
            return False
        entry = data.new_location(image["id"], CACHE) | {"host": data.host, "size": image["size"]}
        await data.database.write(cache.want, entry, data.now())
        self.duties.trigger(f"image.{DUTY}")
        return True

    async def evict(self, image_id: str) -> None:
        """Remove an image from the cache, and from its queue."""
        await self.data.database.write(cache.evict, self.data.host, image_id)
        await self.data.remove(image_id)

    async def run_once(self) -> Report:
        """Fetch what is wanted, within the cache's limit."""
        data, limit = self.data, self.data.settings.cache_bytes_max
        while entry := await data.database.write(cache.take, data.host, limit, data.now()):
            try:
                await self._fetch(entry)
            except Failure as failure:
                log.warning("an image is not cached", image=entry["image_id"], reason=str(failure))
        held = await data.database.read(locations.of_cache, data.host)
        return {"images": len(held), "size_bytes": sum(one["size"] for one in held)}

    async def _fetch(self, entry: Json) -> None:
        data = self.data

        def settle(connection: Connection, taken: Order, now: str) -> None:
            uploads.written(connection, entry["id"], State.READY, taken["size"], now)

        await data.remove()  # what has made room
        image = await data.database.read(IMAGES.get, entry["image_id"])
        stored = data.stored(image, await data.database.read(locations.ready, [image["id"]]))
        await data.write(entry, data.jobs.run, {"stored": stored}, entry["size"], settle)
