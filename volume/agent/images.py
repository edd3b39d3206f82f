"""Makes disks of images, and image files of disks.

A disk reads through to a raw image where its driver can; else the image streams into it. Any other
image is fetched into a scratch folder and inspected, so that one that names other files is refused
before `qemu-img` opens it.
"""

from __future__ import annotations

import hashlib
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from pathlib import Path

import trio

from atoll.bus import Bus
from atoll.object_store import Account, ObjectStore
from atoll.world import World
from image.content import HEAD_SIZE_BYTES, Content, examine_file, look_into, unwrap
from image.stores.object_store import CONTAINER, SERVICE, Part
from storage.volume.model import Origin
from volume.agent.qemu_img import QEMU_FORMATS, from_raw, to_raw
from volume.driver.blocks import Blocks, copy, create_file, open_file, write_sparse
from volume.driver.interface import Adopting, Driver, DriverError, check_fit
from volume.protocol import BYTES, Import, Pack

READ_DEADLINE_S = 60.0
PIECE_SIZE_BYTES = 4 * 2**20
_MIB = 2**20
_PACKED = ".packed"


class Imaging:
    """Carries images to and from the disks of one back end."""

    def __init__(
        self, driver: Driver, bus: Bus, store: ObjectStore | None, folder: Path, world: World
    ) -> None:
        """Take a scratch folder, and remove what was left half made there."""
        self._driver, self._bus, self._store = driver, bus, store
        self._folder, self._world, self._files = folder, world, world.disk
        for name in self._files.entries(folder):
            if not name.endswith(_PACKED):
                self._remove(folder / name)

    async def adopt(self, order: Import) -> bool:
        """Make a disk of an image if that needs no copy, and tell whether. Raises as `take`."""
        if not (order.is_raw and order.place and isinstance(self._driver, Adopting)):
            return False
        origin = Origin(SERVICE, *order.place)
        await self._driver.adopt(order.disk_id, await self._measure_raw(order), origin)
        return True

    async def take(self, order: Import) -> None:
        """Make a disk of an image. On cancel: there is none.

        Raises:
            DriverError, Failure: the image is damaged, unsafe, too large, or cannot be read.
        """
        if order.is_raw:
            size_bytes = await self._measure_raw(order)
            async with self._driver.filling(order.disk_id, size_bytes) as target:
                await self._fetch(order, target)
            return
        with self._scratch(order.disk_id) as folder:
            raw = await self._convert(order, folder)
            size_bytes = _disk_size(raw.stat().st_size, order)
            with open_file(raw, self._world) as source:
                _check_plain(bytes(await source.read(0, HEAD_SIZE_BYTES)))
                async with self._driver.filling(order.disk_id, size_bytes) as target:
                    await copy(source, target, size_bytes)

    async def pack(self, order: Pack) -> int:
        """Write a disk to an image file; return its size. On cancel: there is none."""
        with self._scratch(order.image_id) as folder:
            image = raw = folder / "disk"
            await create_file(raw, order.size_bytes, self._world)
            async with self._driver.reading(order.disk_id) as source:
                with open_file(raw, self._world) as target:
                    await copy(source, target, order.size_bytes)
            if order.disk_format in QEMU_FORMATS:
                await from_raw(raw, order.disk_format, image := folder / "image")
            with open_file(image, self._world) as packed:
                await packed.flush()
            self._files.rename(image, self._packed(order.image_id))
        return self._packed(order.image_id).stat().st_size

    async def store_part(self, image_id: str, part: Part) -> None:
        """Write a range of such a file to the store. On cancel: it is there whole, or not."""

        async def pieces(packed: Blocks) -> AsyncIterator[bytes]:
            for at in range(part.start, part.stop, _MIB):
                yield bytes(await packed.read(at, min(_MIB, part.stop - at)))

        with open_file(self._packed(image_id), self._world) as packed:
            multipart = self._account.multipart(CONTAINER, part.name)
            await multipart.write(part.upload_id, part.number, pieces(packed))

    async def discard(self, image_id: str) -> None:
        """Remove such a file."""
        await self._world.threads.run(self._files.unlink, self._packed(image_id))

    async def _measure_raw(self, order: Import) -> int:
        _check_plain(await self._read(order, 0, HEAD_SIZE_BYTES))
        return _disk_size(order.image_size_bytes, order)

    async def _convert(self, order: Import, folder: Path) -> Path:
        """Return a raw file with the content of an image."""
        image, raw, wait = folder / "image", folder / "disk", self._world.threads.run
        fetched = folder / "wrapped" if order.is_wrapped else image
        await create_file(fetched, order.image_size_bytes, self._world)
        with open_file(fetched, self._world) as target:
            await self._fetch(order, target)
        if order.is_wrapped:  # a format's own tables may make it larger than its disk
            content = await wait(_unwrap, fetched, image, 2 * order.size_bytes)
            self._files.unlink(fetched)
        else:
            content = await wait(examine_file, image)
        check_fit(content.virtual_size or 0, order.size_bytes)
        if content.disk_format not in QEMU_FORMATS:
            return image
        await to_raw(image, content.disk_format, raw, order.size_bytes)
        self._files.unlink(image)
        return raw

    async def _fetch(self, order: Import, target: Blocks) -> None:
        """Copy an image. The store verifies what it serves; any other place may have changed."""
        digest = None if order.place else order.digest
        hasher = digest and hashlib.new(digest[0])
        for start in range(0, order.image_size_bytes, PIECE_SIZE_BYTES):
            data = await self._read(order, start, PIECE_SIZE_BYTES)
            await write_sparse(target, start, data)
            if hasher:
                await self._world.threads.run(hasher.update, data)
        if digest and hasher and hasher.hexdigest() != digest[1]:
            raise DriverError("The image's bytes do not have its hash any more.")

    async def _read(self, order: Import, start: int, size_bytes: int) -> bytes:
        """Return a piece of an image. From other stores, a worker of control's host relays it."""
        stop = min(start + size_bytes, order.image_size_bytes)
        if order.place:
            data = await self._read_object(*order.place, start, stop)
        else:
            question = {"image_id": order.image_id, "start": start, "stop": stop}
            told = await self._bus.call(BYTES, question, deadline_s=READ_DEADLINE_S)
            container, name = told["place"]
            data = await self._read_object(container, name, 0, None)
            await self._account.delete(container, name)
        if start + len(data) != stop:
            came = f"{start + len(data)} of {order.image_size_bytes}"
            raise DriverError(f"The image ended after {came} bytes.")
        return data

    async def _read_object(self, container: str, name: str, start: int, stop: int | None) -> bytes:
        async with self._account.read(container, name, start, stop) as opened:
            return b"".join([bytes(chunk) async for chunk in opened.chunks])

    @property
    def _account(self) -> Account:
        if self._store is None:
            raise DriverError("This host does not reach the store, which has the images.")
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


def _unwrap(wrapped: Path, image: Path, size_bytes_max: int) -> Content:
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


def _disk_size(content_bytes: int, order: Import) -> int:
    check_fit(content_bytes, order.size_bytes)
    return max(1, -(-content_bytes // _MIB)) * _MIB


def _check_plain(head: bytes) -> None:
    """Refuse a disk that a program which guesses formats would take for an image."""
    if (found := look_into(head).disk_format) in QEMU_FORMATS:
        raise DriverError(f"The image has another format inside: {found}.")
