"""Creates disks from images, and image files from disks.

If the driver supports it, a disk reads a raw image in place; otherwise the image is streamed into
the disk. Other formats are downloaded to a temporary folder and inspected first, so that an image
that refers to other files is rejected before `qemu-img` opens it.
"""

from __future__ import annotations

import hashlib
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from pathlib import Path

import trio

from atoll.bus import Bus
from atoll.disk_images import HEAD_SIZE_BYTES, Content, examine_file, look_into, unwrap
from atoll.object_store import Account, ObjectStore
from atoll.world import World
from image.protocol import CONTAINER, SERVICE, Part
from storage.volume.model import Origin
from volume.agent.qemu_img import QEMU_FORMATS, from_raw, to_raw
from volume.driver.blocks import Blocks, copy, create_file, open_file, write_sparse
from volume.driver.interface import Driver, DriverError, ObjectBackedDriver, check_fit, check_whole
from volume.protocol import BYTES, Import, Pack

READ_DEADLINE_S = 60.0
PIECE_SIZE_BYTES = 4 * 2**20
_MIB = 2**20
_PACKED = ".packed"


class ImageTransfers:
    """Converts between images and the disks of one back end."""

    def __init__(
        self, driver: Driver, bus: Bus, store: ObjectStore | None, folder: Path, world: World
    ) -> None:
        """Use `folder` for temporary files, and delete the incomplete ones in it."""
        self._driver, self._bus, self._store = driver, bus, store
        self._folder, self._world, self._files = folder, world, world.disk
        for name in self._files.entries(folder):
            if not name.endswith(_PACKED):
                self._remove(folder / name)

    async def adopt(self, task: Import) -> bool:
        """Create a disk from an image without copying, if possible; return whether it was.

        Raises as `import_copy`.
        """
        if not (task.is_raw and task.place and isinstance(self._driver, ObjectBackedDriver)):
            return False
        origin = Origin(SERVICE, *task.place)
        await self._driver.adopt(task.disk_id, await self._measure_raw(task), origin)
        return True

    async def import_copy(self, task: Import) -> None:
        """Create a disk from a copy of an image. On cancel: no disk is created.

        Raises:
            DriverError, Failure: the image is damaged, unsafe, too large, or cannot be read.
        """
        if task.is_raw:
            size_bytes = await self._measure_raw(task)
            async with self._driver.filling(task.disk_id, size_bytes) as target:
                await self._fetch(task, target)
            return
        with self._scratch(task.disk_id) as folder:
            raw = await self._convert(task, folder)
            size_bytes = _disk_size(raw.stat().st_size, task)
            with open_file(raw, self._world) as source:
                _check_plain(bytes(await source.read(0, HEAD_SIZE_BYTES)))
                async with self._driver.filling(task.disk_id, size_bytes) as target:
                    await copy(source, target, size_bytes)

    async def pack(self, task: Pack) -> int:
        """Write a disk to an image file; return its size. On cancel: no file is left."""
        await check_whole(self._driver, task.disk_id, task.size_bytes)
        with self._scratch(task.image_id) as folder:
            image = raw = folder / "disk"
            await create_file(raw, task.size_bytes, self._world)
            async with self._driver.reading(task.disk_id) as source:
                with open_file(raw, self._world) as target:
                    await copy(source, target, task.size_bytes)
            if task.disk_format in QEMU_FORMATS:
                await from_raw(raw, task.disk_format, image := folder / "image")
            with open_file(image, self._world) as packed:
                await packed.flush()
            self._files.rename(image, self._packed(task.image_id))
        return self._packed(task.image_id).stat().st_size

    async def store_part(self, image_id: str, part: Part) -> None:
        """Upload a range of a file from `pack` to the object store, atomically."""

        async def pieces(packed: Blocks) -> AsyncIterator[bytes]:
            for at in range(part.start, part.stop, _MIB):
                yield bytes(await packed.read(at, min(_MIB, part.stop - at)))

        with open_file(self._packed(image_id), self._world) as packed:
            multipart = self._account.multipart(CONTAINER, part.name)
            await multipart.write(part.upload_id, part.number, pieces(packed))

    async def discard(self, image_id: str) -> None:
        """Delete a file from `pack`."""
        await self._world.threads.run(self._files.unlink, self._packed(image_id))

    async def _measure_raw(self, task: Import) -> int:
        _check_plain(await self._read(task, 0, HEAD_SIZE_BYTES))
        return _disk_size(task.image_size_bytes, task)

    async def _convert(self, task: Import, folder: Path) -> Path:
        """Return a raw file with the content of an image."""
        image, raw, wait = folder / "image", folder / "disk", self._world.threads.run
        fetched = folder / "wrapped" if task.is_wrapped else image
        await create_file(fetched, task.image_size_bytes, self._world)
        with open_file(fetched, self._world) as target:
            await self._fetch(task, target)
        if task.is_wrapped:  # a format's metadata can make the file larger than the disk
            content = await wait(_unpack, fetched, image, 2 * task.size_bytes)
            self._files.unlink(fetched)
        else:
            content = await wait(examine_file, image)
        check_fit(content.virtual_size or 0, task.size_bytes)
        if content.disk_format not in QEMU_FORMATS:
            return image
        await to_raw(image, content.disk_format, raw, task.size_bytes)
        self._files.unlink(image)
        return raw

    async def _fetch(self, task: Import, target: Blocks) -> None:
        """Download an image, and verify its hash unless the object store has verified the data."""
        digest = None if task.place else task.digest
        hasher = digest and hashlib.new(digest[0])
        for start in range(0, task.image_size_bytes, PIECE_SIZE_BYTES):
            data = await self._read(task, start, PIECE_SIZE_BYTES)
            await write_sparse(target, start, data)
            if hasher:
                await self._world.threads.run(hasher.update, data)
        if digest and hasher and hasher.hexdigest() != digest[1]:
            raise DriverError("The image's data no longer matches its hash.")

    async def _read(self, task: Import, start: int, size_bytes: int) -> bytes:
        """Return a piece of an image. The control host relays images that are in other stores."""
        stop = min(start + size_bytes, task.image_size_bytes)
        if task.place:
            data = await self._read_object(*task.place, start, stop)
        else:
            request = {"image_id": task.image_id, "start": start, "stop": stop}
            response = await self._bus.call(BYTES, request, deadline_s=READ_DEADLINE_S)
            container, name = response["place"]
            data = await self._read_object(container, name, 0, None)
            await self._account.delete(container, name)
        if start + len(data) != stop:
            received = f"{start + len(data)} of {task.image_size_bytes}"
            raise DriverError(f"The image ended after {received} bytes.")
        return data

    async def _read_object(self, container: str, name: str, start: int, stop: int | None) -> bytes:
        async with self._account.read(container, name, start, stop) as opened:
            return b"".join([bytes(chunk) async for chunk in opened.chunks])

    @property
    def _account(self) -> Account:
        if self._store is None:
            raise DriverError("This host cannot reach the object store, which holds the images.")
        return self._store.service(SERVICE)

    @contextmanager
    def _scratch(self, name: str) -> Iterator[Path]:
        self._files.make_folder(self._folder, (name,))
        self._folder.chmod(0o700)
        try:
            yield self._folder / name
        finally:
            self._remove(self._folder / name)

    def _remove(self, folder: Path) -> None:
        for name in self._files.entries(folder):
            self._files.unlink(folder / name)
        folder.rmdir()

    def _packed(self, image_id: str) -> Path:
        return self._folder / f"{image_id}{_PACKED}"


def _unpack(wrapped: Path, image: Path, size_bytes_max: int) -> Content:
    with wrapped.open("rb") as source, image.open("wb") as target:

        def write(data: bytes) -> None:
            trio.from_thread.check_cancelled()
            if data == bytes(len(data)):
                target.seek(target.tell() + len(data))
            else:
                target.write(data)

        content = unwrap(source, write, size_bytes_max)
        target.truncate()
        return content


def _disk_size(content_bytes: int, task: Import) -> int:
    check_fit(content_bytes, task.size_bytes)
    return max(1, -(-content_bytes // _MIB)) * _MIB


def _check_plain(head: bytes) -> None:
    """Reject a raw disk that a program which probes formats would open as another format."""
    if (disk_format := look_into(head).disk_format) in QEMU_FORMATS:
        raise DriverError(f"The image has another format inside: {disk_format}.")
