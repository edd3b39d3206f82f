"""What an agent can do with disks, whatever keeps them; one suite of tests holds all drivers to it.

Each verb may be repeated, and raises DriverError if it cannot be done. While the agent changes a
disk, it does nothing else with it.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager
from typing import Protocol, runtime_checkable

from storage.volume.model import Limits, Origin
from volume.driver.blocks import Blocks
from volume.protocol import Open, Room


class DriverError(Exception):
    """A disk cannot be as it should be; the message is for whoever it belongs to."""


class Driver(Protocol):
    """Keeps disks, and serves them on one host.

    Attributes:
        name: as volume types ask for it.
        is_shared: whether the drivers of this name on all hosts have the same disks. Their clones
            share blocks.
    """

    name: str
    is_shared: bool

    async def room(self) -> Room:
        """Return how much there can be."""

    async def find(self) -> Mapping[str, int]:
        """Return the sizes of all disks, by id. What is half made is none."""

    async def create(self, disk_id: str, size_bytes: int) -> None:
        """Have a disk of zeroes, unless it is there."""

    async def clone(self, disk_id: str, size_bytes: int, source_id: str) -> None:
        """Have a disk that begins as another one is now, also while that is written to.

        On cancel: it is whole, or there is none.
        """

    async def clone_together(self, sources: Mapping[str, str]) -> None:
        """Make disks, given with their sources, as these all are at one moment; only if shared.

        What an earlier call made is replaced. On cancel: some may be there.
        """

    async def stamps(self, disk_id: str, chunk_bytes: int) -> Mapping[int, str]:
        """Return stamps of any chunks of a disk, by number. Equal ones tell of equal bytes."""

    def filling(self, disk_id: str, size_bytes: int) -> AbstractAsyncContextManager[Blocks]:
        """Yield zeroes to write to. They become a disk if the block ends well and there is none."""

    def reading(self, disk_id: str) -> AbstractAsyncContextManager[Blocks]:
        """Yield the bytes of a disk that is not served."""

    async def grow(self, disk_id: str, size_bytes: int) -> None:
        """Have a disk at least so large. Its clients see that when they connect anew."""

    async def delete(self, disk_id: str) -> None:
        """Have no such disk, whole or half made, and no export of it."""

    async def export(self, order: Open) -> str:
        """Serve a disk, which outlives the caller; return the NBD URI."""

    async def is_connected(self, disk_id: str, export_id: str) -> bool:
        """Return whether an export of this host has a client."""

    async def throttle(self, disk_id: str, limits: Limits) -> None:
        """Change the limits of a disk that is served."""

    async def unexport(self, disk_id: str, export_id: str) -> None:
        """End an export of any host: when this returns, nothing more is written through it."""

    async def revive(self) -> None:
        """Serve again the exports whose process has died."""


@runtime_checkable
class Adopting(Protocol):
    """A driver whose disks can read through to objects of the store."""

    async def adopt(self, disk_id: str, size_bytes: int, origin: Origin) -> None:
        """Have a disk that begins with the bytes of an object, at once whatever its size."""


def check_fit(source_bytes: int, size_bytes: int) -> None:
    """See that a clone is as large as its source, which only the base of an image may not be."""
    if source_bytes > size_bytes:
        raise DriverError(f"The image is larger than the volume: a disk of {source_bytes} bytes.")
