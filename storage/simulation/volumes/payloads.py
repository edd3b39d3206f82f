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
        counts: what happened how often; this counts adoptions, and learns of bit rot there.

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
            if len(images) < majority(len(self.voters(name))):
                raise UnreachableError("too few devices have the payload")
            for site, image in images.items():
                data = image[: payload.size_bytes]
                is_expected = image.endswith(checksums[site.device])
                if not is_expected or blake3(data).digest() != payload.digest:
                    raise ViolationError(f"the record of {name} does not match its payload")
            self._counts["adoption"] += 1
            return data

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

    def _verify(self, site: Site, read: Callable[[], bytes], checksum: bytes) -> bytes | None:
        if is_intact(image := read(), checksum):
            return image
        if site.device == 0 and self._counts["rot"]:
            return None
        raise ViolationError(f"device {site.device} has a payload that is damaged or not durable")
