"""What volumes need of images."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Protocol

import trio
from sqlalchemy import ColumnElement, select

from atoll.failures import ForbiddenError, InvalidError, NotFoundError
from atoll.json_input import parse_json
from atoll.sql.transaction import Caller
from atoll.web import ServiceContext
from image.facade import Images as ImageService
from image.model import images as image_table
from image.service import ACTIVE
from image.service.attributes import READ_ONLY, RESERVED
from image.service.transfers import StorePart
from volume.errors import MissingError
from volume.protocol import GIB

WANTS_BASE = "atoll_base"
"""The property of an image that is to be converted before its first use."""
_RAW = ("raw", "iso", "ami", "ari", "aki")
_SHOWN = ("checksum", "container_format", "disk_format", "min_disk", "min_ram", "size")


@dataclass(frozen=True, slots=True, kw_only=True)
class Image:
    """An image that a volume can be made of.

    Attributes:
        size_bytes: of its bytes, in whatever format.
        disk_size_bytes: of the disk that it stands for.
        size_gib_min: that a volume must have.
        facts: what volumes show of it: name, formats, checksum, properties.
        place: container and name of its bytes in the store, if they lie there.
        digest: the algorithm and value of their hash.
        is_raw: whether its bytes are those of a disk.
        is_wrapped: whether it is compressed, or in an OVA.
    """

    id: str
    size_bytes: int
    disk_size_bytes: int = 0
    size_gib_min: int = 0
    facts: Mapping[str, Any] = field(default_factory=dict)
    place: tuple[str, str] | None = None
    digest: tuple[str, str] | None = None
    is_raw: bool = False
    is_wrapped: bool = False

    def check_fit(self, size_gib: int) -> None:
        """See that a volume is large enough; raises InvalidError otherwise."""
        if size_gib < self.size_gib_min:
            raise InvalidError(
                f"Invalid input received: Image {self.id} needs a disk of {self.size_gib_min} GB, "
                f"which is larger than the volume size {size_gib} GB."
            )

    def root_snapshot_id(self) -> str:
        """Return the snapshot that stands for the bytes, if it is a volume-backed server's."""
        if self.size_bytes:
            return ""
        try:
            disks = parse_json(
                self.facts["block_device_mapping"], f"The mapping of image {self.id}"
            )
            return next(str(one["snapshot_id"]) for one in disks if one.get("boot_index") == 0)
        except (TypeError, KeyError, AttributeError, StopIteration) as error:
            raise InvalidError(f"Image {self.id} has no bytes, and names no snapshot.") from error


def inherited(facts: Mapping[str, str]) -> dict[str, str]:
    """Return the properties that an image gets from the image metadata of its volume."""
    own = {*image_table.c.keys(), *READ_ONLY, *RESERVED, "tags", "image_id", "image_name"}
    of_bytes = ("os_glance", "img_signature", WANTS_BASE)
    return {key: facts[key] for key in facts if key not in own and not key.startswith(of_bytes)}


class Images(Protocol):
    """The images of the cloud. Methods raise a Failure with the reason."""

    async def get(self, project_id: str, image_id: str) -> Image:
        """Return an image that a project sees, and that can be used."""

    async def relay(self, image_id: str, start: int, stop: int) -> tuple[str, str]:
        """Copy some of its bytes to the store; return their container and name."""

    async def create(self, project_id: str, attributes: Mapping[str, Any]) -> str:
        """Begin an image of a project's; return its id."""

    async def write(
        self, project_id: str, image_id: str, size_bytes: int, store_part: StorePart
    ) -> None:
        """Have a host store the bytes of an image, part by part."""

    async def abandon(self, project_id: str, image_id: str) -> None:
        """Delete an image, unless it has got its bytes or is protected."""

    async def existing(self, image_ids: Collection[str]) -> set[str]:
        """Return those of some images that are not deleted."""

    async def wanting_base(self, but: Collection[str]) -> list[Image]:
        """Return the images that are to be converted before their first use."""


class StoredImages:
    """The images of the cloud's own service; see `Images`."""

    def __init__(self, images: ImageService | None) -> None:
        """Take the service, if it runs."""
        self._service = images

    @property
    def _images(self) -> ImageService:
        if self._service is None:
            raise MissingError("Service", "image")
        return self._service

    async def get(self, project_id: str, image_id: str) -> Image:
        """Return an image that a project sees, and that can be used."""
        found = await self._images.get(project_id, image_id)
        if found["status"] != ACTIVE:
            raise InvalidError(f"Image {image_id} is not active.")
        own = {name: found[name] for name in _SHOWN if found[name] is not None}
        facts = {**inherited(found), **own, "image_id": image_id, "image_name": found["name"] or ""}
        is_wrapped = found["container_format"] in ("compressed", "ova")
        disk_size_bytes = found["virtual_size"] or found["size"]
        return Image(
            id=image_id,
            size_bytes=found["size"],
            disk_size_bytes=disk_size_bytes,
            size_gib_min=max(found["min_disk"], -(-disk_size_bytes // GIB)),
            facts={name: str(value) for name, value in facts.items()},
            place=await self._images.place(image_id),
            digest=found["os_hash_value"] and (found["os_hash_algo"], found["os_hash_value"]),
            is_raw=found["disk_format"] in _RAW and not is_wrapped,
            is_wrapped=is_wrapped,
        )

    async def relay(self, image_id: str, start: int, stop: int) -> tuple[str, str]:
        """Copy some of its bytes to the store; return their container and name."""
        return await self._images.relay(image_id, start, stop)

    async def create(self, project_id: str, attributes: Mapping[str, Any]) -> str:
        """Begin an image of a project's."""
        return str((await self._images.create(project_id, attributes))["id"])

    async def write(
        self, project_id: str, image_id: str, size_bytes: int, store_part: StorePart
    ) -> None:
        """Have a host store the bytes of an image, part by part."""
        asker = Caller(project_id=project_id)
        await self._images.data.assemble(asker, image_id, size_bytes, store_part)

    async def abandon(self, project_id: str, image_id: str) -> None:
        """Delete an image, unless it has got its bytes or is protected."""
        if await self._owners(image_table.c.id == image_id, image_table.c.checksum.is_(None)):
            with suppress(ForbiddenError):
                await self._images.remove(project_id, image_id)

    async def existing(self, image_ids: Collection[str]) -> set[str]:
        """Return those of some images that are not deleted."""
        return set(await self._owners(image_table.c.id.in_(image_ids)))

    async def wanting_base(self, but: Collection[str]) -> list[Image]:
        """Return the images that are to be converted before their first use."""
        columns, found = image_table.c, []
        wants = columns.extra[WANTS_BASE].as_string().in_(("true", "True"))
        owners = await self._owners(wants, columns.status == ACTIVE, columns.id.not_in(but))
        for image_id, project_id in owners.items():
            with suppress(NotFoundError, InvalidError):  # it was deleted or deactivated just now
                found.append(await self.get(project_id, image_id))
        return found

    async def _owners(self, *conditions: ColumnElement[bool]) -> dict[str, str]:
        """Return the projects of some images, by the images' ids."""
        if self._service is None:
            await trio.lowlevel.checkpoint()
            return {}
        query = select(image_table.c.id, image_table.c.owner).where(*conditions)
        rows = await self._service.database.read(lambda connection: connection.execute(query).all())
        return {row.id: row.owner for row in rows}


def find_images(context: ServiceContext) -> Images:
    """Return the images of the cloud; there are none if that service does not run."""
    found = context.others.get("image")
    return StoredImages(found if isinstance(found, ImageService) else None)
