"""The compute service's client of the image service."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Final

from compute.clients.volumes import Image, NewImage
from image.facade import ImageInfo, Images
from volume.protocol import UPLOADED

_GIB: Final = 2**30


class Glance:
    """Implements `compute.clients.volumes.Images` with the image service's facade."""

    def __init__(self, images: Images) -> None:
        """Wrap the image service's facade."""
        self._images = images

    async def get(self, project_id: str, image_id: str) -> Image:
        """Return an image that a project can see."""
        return _image(await self._images.describe(project_id, image_id), project_id)

    async def find(self, project_id: str, properties: Mapping[str, str]) -> Sequence[Image]:
        """Return a project's own active images that have the given properties."""
        matches = await self._images.find_active(project_id, properties)
        return [_image(info, project_id) for info in matches]

    async def activate(self, project_id: str, image_id: str) -> None:
        """Activate an image that has no data, by uploading zero bytes."""

        async def nothing() -> AsyncIterator[bytes]:
            yield b""

        if (await self.get(project_id, image_id)).status != "active":
            await self._images.upload(project_id, image_id, nothing())

    async def create(self, project_id: str, image: NewImage) -> str:
        """Create a private image without data, and return its id."""
        disk_format, container_format = UPLOADED
        attributes = {
            **image.properties,
            "name": image.name,
            "visibility": "private",
            "disk_format": disk_format if image.has_bytes else "raw",
            "container_format": container_format,
            "min_disk": image.size_gib,
            "min_ram": image.memory_mib_min,
        }
        return await self._images.create(project_id, attributes)

    async def delete(self, project_id: str, image_id: str) -> None:
        """Delete an image. Idempotent."""
        await self._images.remove(project_id, image_id)


def _image(info: ImageInfo, project_id: str) -> Image:
    return Image(
        id=info.id,
        name=info.name,
        status=info.status,
        size_gib=max(info.min_disk_gib, -(-info.size_bytes // _GIB)),
        memory_mib_min=info.min_ram_mib,
        properties=info.properties,
        is_foreign=info.owner != project_id,
        is_iso=info.disk_format == "iso",
    )
