"""The running image service, as its API and other services call it."""

from __future__ import annotations

from collections.abc import AsyncIterable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

import trio
from sqlalchemy import Connection

from atoll.control.agents import host_name
from atoll.crypto.cluster_secret import ClusterSecret
from atoll.crypto.sealer import Sealer
from atoll.failures import ConflictError, ForbiddenError, InvalidError, NotFoundError
from atoll.ids import new_uuid
from atoll.jobs.client import Jobs
from atoll.jobs.job import JobData, Site
from atoll.listing import where
from atoll.quotas import Limits
from atoll.sql.runner import TransactionRunner
from atoll.sql.transaction import SYSTEM, Caller
from atoll.usage import Usage
from atoll.web import ServiceContext
from atoll.world import wall_ms
from identity.facade import Identity
from image import model
from image.model import ImageRow
from image.protocol import CONTAINER, RELAYED, SERVICE, StorePart
from image.service import images, locations, quotas
from image.service.attributes import check_names, properties_of
from image.service.cache_filler import Cache
from image.service.images import TaggedImage
from image.service.imports import Importer
from image.service.parts import Parts
from image.service.regions import Regions
from image.service.transaction import Transaction
from image.service.transfers import Data
from image.settings import OWN_STORE, ImageSettings


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageInfo:
    """An image, as other services see it.

    Attributes:
        size_bytes: the virtual size of its disk if that is known, or else `data_size_bytes`.
        data_size_bytes: the size of its data as stored; 0 if it has none.
        checksum: the MD5 of its data.
        digest: the algorithm and value of `os_hash_value`.
        properties: the custom properties that users have set.
    """

    id: str
    name: str
    owner: str
    status: str
    disk_format: str | None
    container_format: str | None
    size_bytes: int
    data_size_bytes: int
    checksum: str | None
    digest: tuple[str, str] | None
    min_disk_gib: int
    min_ram_mib: int
    properties: Mapping[str, str]


def custom_properties(metadata: Mapping[str, str]) -> dict[str, str]:
    """Return the items of some metadata that an image can have as custom properties."""
    return properties_of(metadata)


def _info(image: ImageRow) -> ImageInfo:
    algorithm, hash_value = image["os_hash_algo"], image["os_hash_value"]
    return ImageInfo(
        id=image["id"],
        name=image["name"] or "",
        owner=image["owner"],
        status=image["status"],
        disk_format=image["disk_format"],
        container_format=image["container_format"],
        size_bytes=image["virtual_size"] or image["size"] or 0,
        data_size_bytes=image["size"] or 0,
        checksum=image["checksum"],
        digest=(algorithm, hash_value) if algorithm and hash_value else None,
        min_disk_gib=image["min_disk"],
        min_ram_mib=image["min_ram"],
        properties=properties_of(image["extra"]),
    )


class Images(TransactionRunner[Transaction]):
    """The image service. A method that takes a project acts as a member of that project.

    Attributes:
        data: moves image data.
        parts: runs multipart uploads.
        regions: finds the images that `glance-download` copies.
        importer: runs imports.
        cache: this host's image cache.
    """

    def __init__(self, context: ServiceContext, nursery: trio.Nursery) -> None:
        """Imports run in `nursery`."""
        super().__init__(context.database)
        self.world = world = context.world
        self.settings = context.config[ImageSettings]
        self.data = Data(
            runner=self,
            store=context.store,
            account=context.store.service(SERVICE),
            jobs=Jobs(Site(context.config, context.data, world, context.store)),
            world=world,
            settings=self.settings,
            host=host_name(context.config),
            limits=partial(context.service(Identity).quotas, SERVICE),
            stopping=context.stopping,
        )
        secret = ClusterSecret(context.data, world)
        sealer = Sealer(secret, "atoll tokens of image imports", world.random)
        entries = (entry for entry in context.catalog if entry.type == SERVICE)
        own_urls = {url for one in entries for url in (one.url, one.public_url, one.admin_url)}
        self.parts = Parts(self.data)
        self.regions = Regions(self.data, context.operations, sealer, own_urls)
        self.importer = Importer(self.data, self.regions, context.duties, nursery)
        self.cache = Cache(self.data, context.duties)

    def new_transaction(self, connection: Connection, caller: Caller) -> Transaction:
        """Return a transaction on a connection."""
        now_ms, random = wall_ms(self.world.clock), self.world.random
        return Transaction(connection=connection, random=random, now_ms=now_ms, caller=caller)

    def add(self, tx: Transaction, attributes: Mapping[str, Any], limits: Limits) -> TaggedImage:
        """Create an image without data in a transaction of the API, within its owner's quota."""
        check_names(attributes)
        image = images.create(tx, {"id": tx.new_id(), **attributes})
        quotas.check(tx, limits, image["owner"], quotas.COUNT)
        return image

    async def list_usage(self) -> list[Usage]:
        """Return the usage of all images, for metering."""
        return await self.read(SYSTEM, images.list_usage)

    async def create(self, project_id: str, attributes: Mapping[str, Any]) -> str:
        """Create an image without data, and return its id. On cancel: it may exist."""
        limits = await self.data.limits(project_id)
        return (await self.write(Caller(project_id=project_id), self.add, attributes, limits))["id"]

    async def describe(self, project_id: str, image_id: str) -> ImageInfo:
        """Return an image that a project can see; raises NotFoundError."""
        return _info(await self.read(Caller(project_id=project_id), images.get, image_id))

    async def find_active(self, project_id: str, properties: Mapping[str, str]) -> list[ImageInfo]:
        """Return a project's own active images that have the given properties."""
        caller, page = Caller(project_id=project_id), where(owner=project_id, status=images.ACTIVE)
        query = images.Query(properties=properties)
        return [_info(row) for row in await self.read(caller, images.find, page, query)]

    async def find_flagged(self, name: str, excluded: Collection[str]) -> list[ImageInfo]:
        """Return all projects' active images whose property `name` is true, except some ids."""
        table = model.images
        conditions = (
            table.c.extra[name].as_string().in_(("true", "True")),
            table.c.id.not_in(excluded),
        )
        rows = await self.read(
            SYSTEM, lambda tx: tx.where(table, *conditions, status=images.ACTIVE)
        )
        return [_info(row) for row in rows]

    async def existing(self, image_ids: Collection[str]) -> set[str]:
        """Return those of the given ids whose images exist."""
        return set(await self.read(SYSTEM, lambda tx: tx.by_id(model.images, image_ids)))

    async def create_hidden(self, image_id: str, name: str, disk_format: str) -> None:
        """Create a public image that listings omit until `publish` is called. Idempotent."""
        attributes = {"id": image_id, "name": name, "visibility": "public", "os_hidden": True}
        attributes |= {"disk_format": disk_format, "container_format": "bare"}
        with suppress(ConflictError):
            await self.write(SYSTEM, images.create, attributes)

    async def is_queued(self, image_id: str) -> bool:
        """Return whether an image exists and still waits for its data."""
        with suppress(NotFoundError):
            return (await self.read(SYSTEM, images.row, image_id))["status"] == images.QUEUED
        return False

    async def publish(self, image_id: str, chunks: AsyncIterable[bytes]) -> None:
        """Show an image from `create_hidden` in listings, and upload its data."""
        await self.write(SYSTEM, images.unhide, image_id)
        await self.data.upload(SYSTEM, image_id, chunks)

    async def upload(self, project_id: str, image_id: str, chunks: AsyncIterable[bytes]) -> None:
        """Upload an image's data from this process; raises as `Data.receive`."""
        await self.data.upload(Caller(project_id=project_id), image_id, chunks)

    async def assemble(
        self, project_id: str, image_id: str, size_bytes: int, store_part: StorePart
    ) -> None:
        """Upload an image's data from another host, part by part; raises as `Data.receive`."""
        await self.data.assemble(Caller(project_id=project_id), image_id, size_bytes, store_part)

    async def remove(self, project_id: str, image_id: str) -> None:
        """Delete an image; idempotent. On cancel: it exists, or its data is deleted later."""
        with suppress(NotFoundError):
            await self.write(Caller(project_id=project_id), images.remove, image_id)
        await self.data.remove(image_id)

    async def abandon(self, project_id: str, image_id: str) -> None:
        """Delete an image after a failed upload, unless it has data or is protected."""
        with suppress(NotFoundError, ForbiddenError):
            if await self.write(Caller(project_id=project_id), images.remove_if_empty, image_id):
                await self.data.remove(image_id)

    async def locate(self, image_id: str) -> tuple[str, str] | None:
        """Return the container and name of an image, if it is in the cloud's object store."""
        ready = await self.read(SYSTEM, locations.ready, [image_id])
        return next(((CONTAINER, one["id"]) for one in ready if one["store"] == OWN_STORE), None)

    async def relay(self, image_id: str, start: int, stop: int) -> tuple[str, str]:
        """Copy a range of an image from any store to the object store, for a host to read.

        Returns:
            The copy's container and name. The reader deletes it, or it expires after an hour.

        Raises:
            NotFoundError: the image does not exist.
            InvalidError: the range is outside its data.
            UnavailableError: no store delivers the data.
        """
        image, name = await self.read(SYSTEM, images.row, image_id), new_uuid(self.world.random)
        if image["size"] is None or not 0 <= start <= stop <= image["size"]:
            raise InvalidError(f"Image {image_id} has no bytes {start} to {stop}.")

        async def run_job(_job: str, args: JobData) -> JobData:
            return await self.data.jobs.run("image.relay", {**args, "name": name})

        await self.cache.send(image, start, stop, run_job)
        return RELAYED, name
