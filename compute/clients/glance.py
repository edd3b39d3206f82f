"""The images of servers, from the cloud's own service."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any, Final

from atoll.listing import where
from atoll.sql.transaction import Caller
from compute.clients.volumes import Image, NewImage
from image import service
from image.facade import Images
from image.service.attributes import check_names, properties_of
from volume.clients.images import UPLOADED

_GIB: Final = 2**30


class Glance:
    """See `compute.clients.volumes.Images`."""

    def __init__(self, images: Images) -> None:
        """Use the images of a cloud."""
        self._images = images

    async def get(self, project_id: str, image_id: str) -> Image:
        """Return an image that a project sees."""
        return _image(await self._images.get(project_id, image_id), project_id)

    async def find(self, project_id: str, properties: Mapping[str, str]) -> Sequence[Image]:
        """Return the active images of a project's own that have some properties."""
        asker, page = Caller(project_id=project_id), where(owner=project_id, status="active")
        query = service.Query(properties=properties)
        return [
            _image(one, project_id)
            for one in await self._images.database.read(service.find, asker, page, query)
        ]

    async def activate(self, project_id: str, image_id: str) -> None:
        """Have an image that is to stay without bytes ready for use."""

        async def nothing() -> AsyncIterator[bytes]:
            yield b""

        if (await self.get(project_id, image_id)).status != "active":
            await self._images.upload(project_id, image_id, nothing())

    async def create(self, project_id: str, image: NewImage) -> str:
        """Have an image without bytes."""
        check_names(image.properties)
        disk_format, container_format = UPLOADED
        told = {
            **image.properties,
            "name": image.name,
            "visibility": "private",
            "disk_format": disk_format if image.has_bytes else "raw",
            "container_format": container_format,
            "min_disk": image.size_gib,
            "min_ram": image.memory_mib_min,
        }
        made = await self._images.create(project_id, told)
        return str(made["id"])

    async def delete(self, project_id: str, image_id: str) -> None:
        """Have no such image."""
        await self._images.remove(project_id, image_id)


def _image(found: Mapping[str, Any], project_id: str) -> Image:
    size_bytes = found["virtual_size"] or found["size"] or 0
    return Image(
        id=found["id"],
        name=found["name"] or "",
        status=found["status"],
        size_gib=max(found["min_disk"], -(-size_bytes // _GIB)),
        memory_mib_min=found["min_ram"],
        properties=properties_of(found),
        is_foreign=found["owner"] != project_id,
    )
