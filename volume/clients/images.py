"""The volume service's client of the image service."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Any

import trio

from atoll.failures import InvalidError
from atoll.json_input import parse_json
from atoll.web import ServiceContext
from image import facade
from image.protocol import StorePart
from volume.errors import NotFoundError
from volume.protocol import GIB

REQUESTS_BASE = "atoll_base"
"""The image property that requests conversion to a base before the image's first use."""
_RAW = ("raw", "iso", "ami", "ari", "aki")


@dataclass(frozen=True, slots=True, kw_only=True)
class Image:
    """An image that a volume can be created from.

    Attributes:
        size_bytes: the size of its data as stored.
        disk_size_bytes: its virtual size.
        size_gib_min: the smallest volume that can hold it.
        metadata: what volumes show as `volume_image_metadata`.
        location: the container and name of its data, if that is in the cloud's object store.
        digest: the algorithm and value of its hash.
        is_raw: whether it needs no conversion.
        is_wrapped: whether it is compressed, or in an OVA.
    """

    id: str
    size_bytes: int
    disk_size_bytes: int = 0
    size_gib_min: int = 0
    metadata: Mapping[str, str] = field(default_factory=dict)
    location: tuple[str, str] | None = None
    digest: tuple[str, str] | None = None
    is_raw: bool = False
    is_wrapped: bool = False

    def check_fit(self, size_gib: int) -> None:
        """Raise InvalidError if a volume is too small for the image."""
        if size_gib < self.size_gib_min:
            raise InvalidError(
                f"Invalid input received: Image {self.id} needs a disk of {self.size_gib_min} GB, "
                f"which is larger than the volume size {size_gib} GB."
            )

    def root_snapshot_id(self) -> str:
        """Return the snapshot that holds the data of a volume-backed server's image, or ""."""
        if self.size_bytes:
            return ""
        try:
            mapping = self.metadata["block_device_mapping"]
            disks = parse_json(mapping, f"The mapping of image {self.id}")
            return next(str(one["snapshot_id"]) for one in disks if one.get("boot_index") == 0)
        except (TypeError, KeyError, AttributeError, StopIteration) as error:
            raise InvalidError(f"Image {self.id} has no data, and names no snapshot.") from error


def inherited(metadata: Mapping[str, str]) -> dict[str, str]:
    """Return the properties that pass from an image to its volumes, and on to their images."""
    return {
        key: value
        for key, value in facade.custom_properties(metadata).items()
        if key not in ("image_id", "image_name")
        and not key.startswith(("img_signature", REQUESTS_BASE))
    }


class Images:
    """The cloud's images; there are none if the image service is off. Methods raise Failure."""

    def __init__(self, context: ServiceContext) -> None:
        service = context.others.get("image")
        self._service = service if isinstance(service, facade.Images) else None

    @property
    def _images(self) -> facade.Images:
        if self._service is None:
            raise NotFoundError("Service", "image")
        return self._service

    async def get(self, project_id: str, image_id: str) -> Image:
        """Return an active image that a project can see."""
        info = await self._images.describe(project_id, image_id)
        if info.status != "active":
            raise InvalidError(f"Image {image_id} is not active.")
        return await self._image(info)

    async def _image(self, info: facade.ImageInfo) -> Image:
        metadata = {
            **inherited(info.properties),
            "checksum": info.checksum,
            "container_format": info.container_format,
            "disk_format": info.disk_format,
            "min_disk": info.min_disk_gib,
            "min_ram": info.min_ram_mib,
            "size": info.data_size_bytes,
            "image_id": info.id,
            "image_name": info.name,
        }
        is_wrapped = info.container_format in ("compressed", "ova")
        return Image(
            id=info.id,
            size_bytes=info.data_size_bytes,
            disk_size_bytes=info.size_bytes,
            size_gib_min=max(info.min_disk_gib, -(-info.size_bytes // GIB)),
            metadata={name: str(value) for name, value in metadata.items() if value is not None},
            location=await self._images.locate(info.id),
            digest=info.digest,
            is_raw=info.disk_format in _RAW and not is_wrapped,
            is_wrapped=is_wrapped,
        )

    async def relay(self, image_id: str, start: int, stop: int) -> tuple[str, str]:
        """Copy a range of an image to the object store; return its container and name."""
        return await self._images.relay(image_id, start, stop)

    async def create(self, project_id: str, attributes: Mapping[str, Any]) -> str:
        """Create an image without data, and return its id."""
        return await self._images.create(project_id, attributes)

    async def write(
        self, project_id: str, image_id: str, size_bytes: int, store_part: StorePart
    ) -> None:
        """Upload an image's data from a host, part by part."""
        await self._images.assemble(project_id, image_id, size_bytes, store_part)

    async def abandon(self, project_id: str, image_id: str) -> None:
        """Delete an image, unless it has data or is protected."""
        await trio.lowlevel.checkpoint()
        if self._service:
            await self._service.abandon(project_id, image_id)

    async def existing(self, image_ids: Collection[str]) -> set[str]:
        """Return those of the given ids whose images exist."""
        await trio.lowlevel.checkpoint()
        return await self._service.existing(image_ids) if self._service else set()

    async def requesting_base(self, excluded: Collection[str]) -> list[Image]:
        """Return the images that have the property `REQUESTS_BASE`, except some ids."""
        await trio.lowlevel.checkpoint()
        flagged = await self._service.find_flagged(REQUESTS_BASE, excluded) if self._service else []
        return [await self._image(info) for info in flagged]
