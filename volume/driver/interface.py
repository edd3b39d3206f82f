"""The interface of volume drivers. One test suite checks all drivers against it.

Every method is idempotent, and raises DriverError if it fails. The agent runs no other operation on
a disk while it changes it.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager
from typing import Protocol, runtime_checkable

from storage.volume.model import Limits, Origin
from volume.driver.blocks import Blocks
from volume.protocol import GIB, Capacity, Open


class DriverError(Exception):
    """A disk operation failed. The volume's owner sees the message."""


class Driver(Protocol):
    """Stores disks, and exports them on one host.

    Attributes:
        name: the `volume_backend_name` that volume types select.
        is_shared: whether this driver sees the same disks on all hosts. Its clones share blocks.
    """

    name: str
    is_shared: bool

    async def capacity(self) -> Capacity:
        """Return the total and the free capacity."""

    async def find(self) -> Mapping[str, int]:
        """Return the sizes of all complete disks, by id."""

    async def create(self, disk_id: str, size_bytes: int) -> None:
        """Create an empty disk, unless it exists."""

    async def clone(self, disk_id: str, size_bytes: int, source_id: str) -> None:
        """Create a disk with the current content of another, which may be in use.

        On cancel: the disk is complete, or does not exist.
        """

    async def clone_together(self, sources: Mapping[str, str]) -> None:
        """Clone several disks at the same instant. Only shared drivers support this.

        `sources` maps each new disk to its source. Clones from an earlier call are replaced. On
        cancel: some clones may exist.
        """

    async def stamps(self, disk_id: str, chunk_bytes: int) -> Mapping[int, str]:
        """Return version stamps for some of a disk's chunks. Equal stamps imply equal data."""

    def filling(self, disk_id: str, size_bytes: int) -> AbstractAsyncContextManager[Blocks]:
        """Yield a zeroed temporary disk, which on success becomes `disk_id` unless that exists."""

    def reading(self, disk_id: str) -> AbstractAsyncContextManager[Blocks]:
        """Open a disk that is not exported, for reading."""

    async def grow(self, disk_id: str, size_bytes: int) -> None:
        """Extend a disk to at least a size. Clients see the new size when they reconnect."""

    async def delete(self, disk_id: str) -> None:
        """Delete a disk, complete or partial, and its exports."""

    async def export(self, task: Open) -> str:
        """Export a disk and return the NBD URI. The export outlives the calling process."""

    async def is_connected(self, disk_id: str, export_id: str) -> bool:
        """Return whether an export of this host has a client."""

    async def throttle(self, disk_id: str, limits: Limits) -> None:
        """Change the I/O limits of an exported disk."""

    async def unexport(self, disk_id: str, export_id: str) -> None:
        """Close an export on any host. No write goes through it after this returns."""

    async def revive(self) -> None:
        """Restart the exports whose process has died."""


@runtime_checkable
class ObjectBackedDriver(Protocol):
    """A driver whose disks can read an object in the object store in place."""

    async def adopt(self, disk_id: str, size_bytes: int, origin: Origin) -> None:
        """Create a disk that is backed by an object, in constant time."""


@runtime_checkable
class EncryptingDriver(Protocol):
    """A driver that can encrypt disks. Every shared driver must be one."""

    def encrypting(self) -> Driver:
        """Return a driver of the same disks whose new disks are encrypted."""

    async def is_encrypted(self, disk_id: str) -> bool:
        """Return whether a disk is encrypted."""

    async def rewrite(self, disk_id: str) -> None:
        """Write a disk's data again, which encrypts what it shares with a plain source."""


def creator(driver: Driver, *, encrypts: bool) -> Driver:
    """Return the driver with which to create a plain or an encrypted disk; raises DriverError."""
    if not encrypts:
        return driver
    if not isinstance(driver, EncryptingDriver):
        raise DriverError(f"The back end {driver.name} cannot encrypt.")
    return driver.encrypting()


async def check_whole(driver: Driver, disk_id: str, size_bytes: int) -> None:
    """Raise DriverError if a copy of this size would omit the end of a disk.

    An extension that is recorded as failed may still have enlarged the disk, and a guest may have
    used the new space.
    """
    if (actual_bytes := (await driver.find()).get(disk_id, 0)) > size_bytes:
        size_gib = -(-actual_bytes // GIB)
        raise DriverError(
            f"The disk is larger than its volume. Extend the volume to {size_gib} GiB."
        )


def check_fit(source_bytes: int, size_bytes: int) -> None:
    """Raise DriverError if a source, which can only be an image, is larger than its clone."""
    if source_bytes > size_bytes:
        raise DriverError(f"The image is larger than the volume: a disk of {source_bytes} bytes.")
