"""The files that the model of the store adopts. Each must be durable, and must never change."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from zlib import crc32

import trio
from blake3 import blake3

from atoll.world import Random
from atoll.world.memory_disk import MemoryDisk
from native.volume import BLOCK_BYTES
from storage.device.payload import PayloadFolder, is_intact
from storage.proxy.agreement.quorum import majority
from storage.proxy.objects.adoption import ExistingPayload
from storage.simulation.checker import ViolationError
from storage.volume.cluster import Site
from storage.volume.errors import UnreachableError

REPLICAS = 3
ORPHAN_S = 5.0
CHECKSUM_BYTES = 16


class ModelPayloads:
    """The payload folders of all devices.

    Args:
        counts: what happened how often; this counts adoptions.

    Attributes:
        is_enabled: false models erasure coding, or an unfinished upgrade.
    """

    def __init__(
        self,
        disks: Mapping[Site, MemoryDisk],
        random: Random,
        nursery: trio.Nursery,
        counts: Counter[str],
    ) -> None:
        self.is_enabled = False
        self._disks = disks
        self._random = random
        self._nursery = nursery
        self._counts = counts
        self._checks: list[Callable[[], object]] = []
        self._flips: list[tuple[Site, slice, bytearray, bytearray]] = []

    def flip(self, site: Site, path: Path, offset: int) -> None:
        """Flip a bit of a file. This is the only damage that a payload may have."""
        data, start = self._disks[site].files[path].written, offset - offset % BLOCK_BYTES
        block = slice(start, start + BLOCK_BYTES)
        before = data[block]
        data[offset] ^= 1
        self._flips.append((site, block, before, data[block]))

    def voters(self, name: str) -> list[Site]:
        """Return the devices that can adopt an object."""
        sites = sorted(self._disks, key=lambda site: crc32(f"{site.device}{name}".encode()))
        return sites[:REPLICAS] if self.is_enabled else []

    async def publish(self, name: str, payload: ExistingPayload) -> Callable[[], bytes]:
        """Have the files linked; return a function that takes them, and returns their payload."""
        write_id = self._random.randbytes(16)
        self._nursery.start_soon(self._remove_orphans, write_id)
        checksums = await payload.publish(write_id, {"name": name, "write": write_id.hex()})

        def commit() -> bytes:
            sites = [site for site in self.voters(name) if site.device in checksums]
            images = {site: image for site in sites if (image := self._take(site, write_id))}
            quorum = majority(len(self.voters(name)))
            if len(images) < quorum:
                raise UnreachableError("too few devices have the payload")
            intact = []
            for site, image in images.items():
                original = self._without_flips(site, image)
                digest = blake3(original[: payload.size_bytes]).digest()
                if digest != payload.digest or not original.endswith(checksums[site.device]):
                    raise ViolationError(f"the record of {name} does not match its payload")
                if image == original:
                    intact.append(image)
            # Any majority may get the record. An only copy can rot after it was verified.
            if len(images) - len(intact) >= quorum > 1:
                raise ViolationError(f"the record of {name} may reach only damaged files")
            self._counts["adoption"] += 1
            return [*intact, *images.values()][0][: payload.size_bytes]

        return commit

    def check(self) -> None:
        """Raise ViolationError if a file has changed since it became a payload."""
        for check in self._checks:
            check()

    async def _remove_orphans(self, write_id: bytes) -> None:
        await trio.sleep(ORPHAN_S)
        for site in self._disks:
            self._take(site, write_id)

    def _take(self, site: Site, write_id: bytes) -> bytes | None:
        """Return a payload file, and remove its name: the model counts the space of objects."""
        disk = self._disks[site]
        path = PayloadFolder(disk, Path("/")).path(write_id)
        disk.durable.pop(path, None)
        if (content := disk.files.pop(path, None)) is None:
            return None
        checksum = bytes(content.written[-CHECKSUM_BYTES:])
        verify = partial(self._verify, site, lambda: bytes(memoryview(content.on_disk)), checksum)
        self._checks.append(verify)
        return verify()

    def _verify(self, site: Site, read: Callable[[], bytes], checksum: bytes) -> bytes:
        if is_intact(self._without_flips(site, image := read()), checksum):
            return image
        raise ViolationError(f"device {site.device} has a payload that is damaged or not durable")

    def _without_flips(self, site: Site, image: bytes) -> bytes:
        data = bytearray(image)
        for damaged_site, block, before, after in reversed(self._flips):
            if damaged_site == site and data[block] == after:
                data[block] = before
        return bytes(data)
