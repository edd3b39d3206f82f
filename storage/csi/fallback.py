"""For kernels without NBD: a loop device on a file of nbdfuse. Its I/O ends with the connector."""

from __future__ import annotations

import struct
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager, suppress
from pathlib import Path
from typing import Final

import trio

from atoll.disk_file.programs import fuse_command, start_program
from atoll.json_types import Json
from atoll.together import together
from atoll.world import Listener
from storage.csi import loop, mounts
from storage.csi.device import Device
from storage.csi.errors import CsiError

UNMOUNT_S: Final = 10.0
_FILE_BYTES: Final = 2**60
"""nbdfuse learns its size only once, but a volume can grow. The loop device has the real size."""
_GREETING: Final = struct.Struct(">8sQQI124x")
"""All of NBD's "oldstyle" negotiation, which has no options: two magic numbers, size and flags."""
_OLDSTYLE_MAGIC: Final = 0x00420281861253


class LoopDevice(Device):
    """A device /dev/loopN. Its record is an empty file of that name."""

    _record: Path | None = None

    @property
    def _file(self) -> Path:
        return self._folder / f"disk-{self._name}"

    async def _start(self, nursery: trio.Nursery) -> None:
        upstream, socket = self.bridge.upstream, self._folder / f"nbd-{self._name}"
        nursery.start_soon(self._serve, await upstream.network.listen(str(socket)))
        await _mount(nursery, self._file, socket.name)  # the path of a socket must be short
        await self.bridge.reach(0)
        size_bytes = upstream.size_bytes
        self.path = await loop.attach(self._file, size_bytes, is_read_only=self.is_read_only)
        self._record = self._folder / Path(self.path).name
        self._record.touch()

    async def _serve(self, listener: Listener) -> None:
        async with aclosing(listener):
            stream = await listener.accept()
        await stream.send(_GREETING.pack(b"NBDMAGIC", _OLDSTYLE_MAGIC, _FILE_BYTES, self._flags))
        await self.bridge.serve(stream)
        raise ConnectionResetError("nbdfuse closed its connection")

    async def _set_size(self, size_bytes: int) -> None:
        await loop.resize(self.path, size_bytes)

    async def _release(self) -> None:
        record, self._record = self._record, None
        if record:
            await _detach(record)

    async def _is_free(self) -> bool:
        with suppress(CsiError):  # a device that is still open keeps the file busy
            await mounts.unmount(self._file)
            return True
        return False


def records(folder: Path) -> list[Path]:
    """Return the records of a volume's loop devices, which have had this form since 0.4.0."""
    return list(folder.glob("loop*"))


async def abort_files(folder: Path) -> None:
    """Unmount a volume's files, even if they are in use. The I/O of their devices then fails."""
    for file in list(folder.iterdir()):
        if file.name.startswith("disk"):
            await mounts.unmount(file, "--force", "--lazy")


async def remove_leftovers(folder: Path) -> None:
    """Free the loop devices and files of a volume that nothing serves any more."""
    await abort_files(folder)
    for record in records(folder):
        await _detach(record)


async def _detach(record: Path) -> None:
    record.unlink()  # first: it is better to leak a device than to detach its next user
    await loop.detach(f"/dev/{record.name}")


async def _mount(nursery: trio.Nursery, file: Path, socket: str) -> None:
    file.touch(0o600)
    pid_file = file.with_name("fuse.pid")
    await start_program(nursery, fuse_command(file, socket, pid_file), pid_file)


@asynccontextmanager
async def scratch_device(client: Json, folder: Path) -> AsyncIterator[Path]:
    """Yield a loop device on the server of an NBD block node. On cancel: nothing is left."""
    try:
        async with together() as nursery:
            await _mount(nursery, file := folder / "disk", client["server"]["path"])
            device = await loop.attach(file, 0, is_read_only=False)
            with Path(device).open("rb"):
                await loop.detach(device)  # so that the kernel frees it even if we are killed
                yield Path(device)
            nursery.cancel_scope.cancel()
    finally:
        with trio.move_on_after(UNMOUNT_S, shield=True):
            await abort_files(folder)
