"""The service while it runs, as its handlers and other services ask it."""

from __future__ import annotations

from collections.abc import AsyncIterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from sqlalchemy import Connection

from atoll.failures import ConflictError, InvalidError, NotFoundError
from atoll.ids import new_uuid
from atoll.jobs.job import Order
from atoll.json_types import Json
from atoll.listing import where
from atoll.quotas import Limits
from atoll.sql import Database
from atoll.sql.transaction import SYSTEM, Caller
from atoll.usage import Usage
from atoll.world import World
from image.service import images, locations, quotas
from image.service.attributes import check_names, properties_of
from image.service.cache_filler import Cache
from image.service.images import IMAGES
from image.service.imports import Importer
from image.service.parts import Parts
from image.service.regions import Regions
from image.service.transfers import Data
from image.settings import OWN_STORE, ImageSettings
from image.stores.object_store import CONTAINER, RELAYED


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageInfo:
    """The attributes of an image that matter for booting it.

    Attributes:
        size_bytes: the virtual size of its disk if that is known, or else the size of its data.
        properties: the custom properties that users have set.
    """

    id: str
    name: str
    owner: str
    status: str
    size_bytes: int
    min_disk_gib: int
    min_ram_mib: int
    properties: Mapping[str, Any]


def _info(image: Mapping[str, Any]) -> ImageInfo:
    return ImageInfo(
        id=image["id"],
        name=image["name"] or "",
        owner=image["owner"] or "",
        status=image["status"],
        size_bytes=image["virtual_size"] or image["size"] or 0,
        min_disk_gib=image["min_disk"],
        min_ram_mib=image["min_ram"],
        properties=properties_of(image),
    )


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

    async def describe(self, project_id: str, image_id: str) -> ImageInfo:
        """Return an image that a project can see; raises NotFoundError."""
        return _info(await self.get(project_id, image_id))

    async def find_active(self, project_id: str, properties: Mapping[str, str]) -> list[ImageInfo]:
        """Return a project's own active images that have the given properties."""
        caller, page = Caller(project_id=project_id), where(owner=project_id, status=images.ACTIVE)
        query = images.Query(properties=properties)
        return [_info(row) for row in await self.database.read(images.find, caller, page, query)]

    async def create_hidden(self, image_id: str, name: str, disk_format: str) -> None:
        """Create a public image that listings omit until `publish` is called. Idempotent."""
        attributes = {"id": image_id, "name": name, "visibility": "public", "os_hidden": True}
        attributes |= {"disk_format": disk_format, "container_format": "bare"}
        with suppress(ConflictError):
            await self.database.write(images.create, SYSTEM, attributes, self.now())

    async def is_queued(self, image_id: str) -> bool:
        """Return whether an image exists and still waits for its data."""
        with suppress(NotFoundError):
            image = await self.database.read(images.get, SYSTEM, image_id)
            return bool(image["status"] == images.QUEUED)
        return False

    async def publish(self, image_id: str, chunks: AsyncIterable[bytes]) -> None:
        """Show an image from `create_hidden` in listings, and upload its data."""
        await self.database.write(images.unhide, image_id)
        await self.data.upload(SYSTEM, image_id, chunks)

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
