"""The service while it runs, as its handlers and other services ask it."""

from __future__ import annotations

from collections.abc import AsyncIterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from sqlalchemy import Connection

from atoll.failures import InvalidError, NotFoundError
from atoll.ids import new_uuid
from atoll.jobs.job import Order
from atoll.json_types import Json
from atoll.quotas import Limits
from atoll.sql import Database
from atoll.sql.transaction import Caller
from atoll.usage import Usage
from atoll.world import World
from image.service import images, locations, quotas
from image.service.attributes import check_names
from image.service.cache_filler import Cache
from image.service.images import IMAGES
from image.service.imports import Importer
from image.service.parts import Parts
from image.service.regions import Regions
from image.service.transfers import Data
from image.settings import OWN_STORE, ImageSettings
from image.stores.object_store import CONTAINER, RELAYED


@dataclass(frozen=True, slots=True)
class Images:
    """The images of the cloud. Methods with a project do what its members may.

    Attributes:
        database: their tables.
        world: clock and random numbers.
        settings: the operator's.
        data: their bytes.
        parts: uploads in parts.
        importer: runs imports.
        regions: that images are copied from.
    """

    database: Database
    world: World
    settings: ImageSettings
    data: Data
    parts: Parts
    importer: Importer
    cache: Cache
    regions: Regions

    def now(self) -> str:
        """Return the time as the API shows it."""
        return self.data.now()

    async def list_usage(self) -> list[Usage]:
        """Return the usage of all images, for metering."""
        return await self.database.read(images.list_usage)

    def new_id(self) -> str:
        """Return an id for an image or a task."""
        return new_uuid(self.world.random)

    def add(
        self, connection: Connection, asker: Caller, told: Mapping[str, Any], limits: Limits
    ) -> Json:
        """Make an image without bytes, within a transaction and within its owner's quota."""
        check_names(told)
        made = images.create(connection, asker, {"id": self.new_id(), **told}, self.now())
        quotas.check(connection, limits, made["owner"], quotas.COUNT)
        return made

    async def create(self, project_id: str, attributes: Mapping[str, Any]) -> Json:
        """Make an image without bytes. On cancel: it may be there."""
        limits = await self.data.limits(project_id)
        return await self.database.write(
            self.add, Caller(project_id=project_id), attributes, limits
        )

    async def get(self, project_id: str, image_id: str) -> Json:
        """Return an image; raises NotFoundError."""
        return await self.database.read(images.get, Caller(project_id=project_id), image_id)

    async def upload(self, project_id: str, image_id: str, chunks: AsyncIterable[bytes]) -> None:
        """Bring the bytes of an image; see `Data.upload`."""
        await self.data.upload(Caller(project_id=project_id), image_id, chunks)

    async def remove(self, project_id: str, image_id: str) -> None:
        """Have no such image. On cancel: it is there, or its bytes go later."""
        with suppress(NotFoundError):
            await self.database.write(images.remove, Caller(project_id=project_id), image_id)
        await self.data.remove(image_id)

    async def place(self, image_id: str) -> tuple[str, str] | None:
        """Return container and name of an image in the service's account, if it lies there."""
        found = await self.database.read(locations.ready, [image_id])
        return next(((CONTAINER, one["id"]) for one in found if one["store"] == OWN_STORE), None)

    async def relay(self, image_id: str, start: int, stop: int) -> tuple[str, str]:
        """Copy a range of an image from any store to the service's account, for a host to read.

        Returns:
            Its container and name. The reader deletes it; else it goes after an hour.

        Raises:
            NotFoundError: there is no such image.
            InvalidError: it has no such bytes.
            UnavailableError: no store delivers them.
        """
        image, name = await self.database.read(IMAGES.get, image_id), self.new_id()
        if image["size"] is None or not 0 <= start <= stop <= image["size"]:
            raise InvalidError(f"Image {image_id} has no bytes {start} to {stop}.")

        async def carry(_job: str, order: Order) -> Order:
            return await self.data.jobs.run("image.relay", {**order, "name": name})

        await self.cache.send(image, start, stop, carry)
        return RELAYED, name
