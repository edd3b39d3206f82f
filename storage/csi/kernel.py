"""Devices of the kernel's NBD client, which outlive the connector.

While a device has no socket, the kernel holds its requests. The next connector gives it a new
socket, on which the kernel repeats those that were unanswered.

A device is found by its *backend identifier*, which is also the name of its record, and never by a
stored number: that may belong to another volume by now.

This process must never open a device. If it were killed while one of its threads waited for I/O, it
could not exit, and its sockets could never be replaced.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack, aclosing, suppress
from pathlib import Path
from typing import Final

import trio

from atoll.linux import kernel_version
from atoll.world import Stream
from atoll.world.real_network import SocketStream, stream_pair
from storage.csi import mounts, netlink
from storage.csi.bridge import Bridge
from storage.csi.device import RETRY_S, Device
from storage.csi.errors import CsiError
from storage.csi.netlink import Setting
from storage.csi.upstream import Target
from storage.volume.printing import HOST_RECONNECT_S

KERNEL_MIN: Final = (5, 14)
"""The first with backend identifiers."""
REPEAT_AFTER_MS: Final = 5000
SOCKET_BUFFER_BYTES: Final = 2**20
_PREFIX: Final = "atoll-nbd-v1-"
_SECTOR_BYTES: Final = 512  # as for loop devices, so that a volume can move between both kinds


async def is_available() -> bool:
    """Return whether the kernel has a suitable NBD client, after trying to load its module."""
    if kernel_version() < KERNEL_MIN:
        return False
    with suppress(OSError, CsiError):
        await mounts.run("modprobe", "nbd")
    with suppress(FileNotFoundError):
        return bool(await netlink.family())
    return False


def recorded_devices(folder: Path, bridge_to: Callable[[Target], Bridge]) -> Iterator[KernelDevice]:
    """Yield the devices that earlier connectors have left in the kernel for a volume."""
    for record in list(folder.glob(f"{_PREFIX}*")):
        if (index := _index_of(record.name)) is not None:
            fields = json.loads(record.read_text())
            bridge = bridge_to(Target(*(fields[name] for name in Target._fields)))
            name, path = record.name.removeprefix(_PREFIX), f"/dev/nbd{index}"
            device = KernelDevice(bridge, folder, name, is_read_only=fields["is_read_only"])
            device.path = path
            yield device


def _index_of(backend: str) -> int | None:
    for file in Path("/sys/block").glob("nbd*/backend"):
        with suppress(OSError):  # that device is being freed
            if file.read_text().strip() == backend:
                return int(file.parent.name.removeprefix("nbd"))
    return None


def _socket_pair() -> tuple[SocketStream, SocketStream]:
    for end in (pair := stream_pair()):
        end.buffer_up_to(SOCKET_BUFFER_BYTES)
    return pair


class KernelDevice(Device):
    """A device /dev/nbdN."""

    @property
    def _backend(self) -> str:
        return _PREFIX + self._name

    @property
    def _is_alive(self) -> bool:
        # Even without a socket: the writes that it holds would overwrite those of a second device.
        return _index_of(self._backend) is not None

    async def _start(self, nursery: trio.Nursery) -> None:
        if self.path:
            nursery.start_soon(self._serve, await self._reconnect())
            return
        near, far = _socket_pair()
        async with aclosing(far):
            nursery.start_soon(self._serve, near)
            await self.bridge.reach(0)
            await self._allocate(far.descriptor())

    async def _allocate(self, descriptor: int) -> None:
        upstream = self.bridge.upstream
        fields = upstream.target._asdict() | {"is_read_only": self.is_read_only}
        (self._folder / self._backend).write_text(json.dumps(fields))
        settings = {
            Setting.SIZE_BYTES: upstream.size_bytes,
            Setting.BLOCK_SIZE_BYTES: _SECTOR_BYTES,
            Setting.SERVER_FLAGS: self._flags,
            Setting.TIMEOUT: 0,  # or the kernel would drop the socket of a request that is slow
            Setting.DEAD_CONN_TIMEOUT: HOST_RECONNECT_S,
        }
        await netlink.configure(None, self._backend, settings, descriptor)
        if (index := _index_of(self._backend)) is None:
            raise CsiError("INTERNAL", f"/sys/block lacks the NBD device of {self._folder.name}")
        self.path = f"/dev/nbd{index}"
        # The kernel repeats a request only when its timer expires, by default after 30 s.
        with suppress(CsiError, OSError):
            timer = f"/sys/block/nbd{index}/queue/io_timeout"
            await mounts.run("sh", "-c", f"echo {REPEAT_AFTER_MS} >{timer}")

    async def _serve(self, stream: Stream) -> None:
        # A socket also ends if the kernel ignored it, because the previous one was still open.
        while not await self.bridge.serve(stream):
            await trio.sleep(RETRY_S)
            stream = await self._reconnect()
        raise ConnectionResetError(f"{self.path} was disconnected")

    async def _reconnect(self) -> Stream:
        near, far = _socket_pair()
        async with aclosing(far), AsyncExitStack() as undo:
            undo.push_async_callback(near.aclose)
            # The flags undo an unfinished release, since the device may be published again.
            await self._configure({Setting.CLIENT_FLAGS: 0}, far.descriptor())
            undo.pop_all()
        return near

    async def _configure(self, settings: dict[Setting, int], descriptor: int | None = None) -> None:
        if (index := _index_of(self._backend)) is None:
            raise ConnectionResetError(f"{self.path} was disconnected")
        await netlink.configure(index, self._backend, settings, descriptor)

    async def _set_size(self, size_bytes: int) -> None:
        await self._configure({Setting.SIZE_BYTES: size_bytes})

    async def _release(self) -> None:
        with suppress(OSError):  # it is disconnected already, or else `_is_free` stays false
            await self._configure({Setting.CLIENT_FLAGS: netlink.DISCONNECT_ON_CLOSE})
            await mounts.run("blockdev", "--getro", self.path)  # opens and closes it

    async def _is_free(self) -> bool:
        await trio.lowlevel.checkpoint()
        return not self._is_alive
