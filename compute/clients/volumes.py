"""What servers need of images, and what they tell `volume.facade`: all their disks are volumes."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol

_FOR_GUESTS = ("hw_", "img_config_drive", "os_admin_user", "os_shutdown_timeout", "os_type")


@dataclass(frozen=True, slots=True, kw_only=True)
class Image:
    """An image that a server can be made from.

    Attributes:
        name: for people.
        status: "active" once it can be used.
        size_gib: that a disk must have at least.
        memory_mib_min: that a server must have at least.
        properties: what else is said of it.
        is_foreign: whether it belongs to another project than the one that asked for it.
    """

    id: str
    name: str
    status: str
    size_gib: int
    memory_mib_min: int = 0
    properties: Mapping[str, Any] = field(default_factory=dict)
    is_foreign: bool = False

    def for_guests(self) -> dict[str, Any]:
        """Return what a server keeps of the image, which may go before it."""
        return {**for_guests(self.properties), "min_ram": self.memory_mib_min}


def for_guests(properties: Mapping[str, Any]) -> dict[str, Any]:
    """Return the properties of an image that say how its guests are run."""
    return {name: value for name, value in properties.items() if name.startswith(_FOR_GUESTS)}


class Images(Protocol):
    """Images that users see."""

    async def get(self, project_id: str, image_id: str) -> Image:
        """Return an image that a project sees.

        Raises:
            NotFoundError: there is none.
        """

    async def create(self, project_id: str, image: NewImage) -> str:
        """Have an image without bytes, which `Volumes.become_image` brings; return its id.

        Raises:
            Failure: it cannot have such properties.
        """

    async def activate(self, project_id: str, image_id: str) -> None:
        """Have an image that is to stay without bytes ready for use."""

    async def find(self, project_id: str, properties: Mapping[str, str]) -> Sequence[Image]:
        """Return the active images of a project's own that have some properties."""

    async def delete(self, project_id: str, image_id: str) -> None:
        """Have no such image."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NewImage:
    """An image that is to be made of a disk.

    Attributes:
        name: for people.
        size_gib: that a disk must have at least.
        memory_mib_min: that a server must have at least.
        properties: what else is said of it.
        has_bytes: whether a disk will be uploaded.
    """

    name: str
    size_gib: int
    memory_mib_min: int = 0
    properties: Mapping[str, str] = field(default_factory=dict)
    has_bytes: bool = True


@dataclass(frozen=True, slots=True, kw_only=True)
class Source:
    """What a new volume is made of; nothing but zeroes where all are empty.

    Attributes:
        volume_id: of a volume, as it is at that moment; it may be in use.
    """

    image_id: str = ""
    snapshot_id: str = ""
    volume_id: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Attachment:
    """A volume in a server. Each time that it is attached, that is another attachment.

    Attributes:
        host: where the server runs.
        device: as the server's user knows it: "/dev/vdb".
    """

    id: str
    volume_id: str
    server_id: str
    host: str
    device: str
