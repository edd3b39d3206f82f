"""The server of block reads: a native thread for each channel to a device of this node."""

from __future__ import annotations

from contextlib import closing, suppress
from typing import Final
from weakref import WeakSet

import trio
from typing_extensions import Buffer

from atoll.world import Threads
from atoll.world.real_network import stream_pair
from native.blocks import ServedChannel
from native.connection import NativeStream
from storage.rpc.connection import Reply
from storage.volume.segments.copies import Copies
from storage.volume.segments.disk_work import THREADS_MAX

SERVICE: Final = "blocks.1"
"""Its name has the version of the protocol."""
LOCATE: Final = "copy.locate"
IDLE_S: Final = 60
"""A client closes a channel that it has not used for so long; the server waits twice as long."""
CHANNELS_MAX: Final = 256
"""Of one device, including closed ones whose threads still wait for its disk."""
CHECK_S: Final = 5.0
LOCAL_BUFFER_BYTES: Final = 2**20


class BlockServer:
    """Adds its call and its kind of channel to those of a process."""

    def __init__(self, copies: Copies) -> None:
        self._cluster = copies.cluster
        self._world = copies.world
        self._threads: dict[int, Threads] = {}
        self._running: dict[int, WeakSet[ServedChannel]] = {}
        copies.channels.services[SERVICE] = self._serve
        copies.cluster.methods[LOCATE] = self._locate

    def connect(self, device: int, nursery: trio.Nursery) -> NativeStream:
        """Return a channel to a device of this node; raises OSError."""
        if device not in self._cluster.folders():
            raise ConnectionRefusedError(f"device {device} cannot be used")
        near, far = stream_pair()
        far.buffer_up_to(LOCAL_BUFFER_BYTES)
        nursery.start_soon(self._serve, NativeStream(far), device)
        return NativeStream(near)

    async def _locate(self, _: Buffer, device: int, name: bytes) -> Reply:
        """Return a payload's file and offset; None if the device does not have it."""
        found = await self._cluster.locate(device, name)
        if found and (folder := self._cluster.folders().get(device)):
            threads = self._threads.setdefault(device, self._world.threads.limited(THREADS_MAX))
            with suppress(OSError):
                return Reply(found if await threads.run_apart((folder / found[0]).exists) else None)
        return Reply(None)

    async def _serve(self, stream: NativeStream, device: int) -> None:
        """Serve until the channel ends, or the device is no longer in use."""
        try:
            with suppress(OSError), closing(ServedChannel(stream)) as channel:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._run_thread, channel, device, nursery.cancel_scope)
                    while device in self._cluster.folders():
                        await trio.sleep(CHECK_S)
                    nursery.cancel_scope.cancel()
        finally:
            await stream.aclose()

    async def _run_thread(
        self, channel: ServedChannel, device: int, scope: trio.CancelScope
    ) -> None:
        running = self._running.setdefault(device, WeakSet())
        if len(running) < CHANNELS_MAX and (folder := self._cluster.folders().get(device)):
            running.add(channel)  # until its thread has let go of it
            await self._world.threads.limited(1).run_apart(channel.serve, folder, 2 * IDLE_S)
        scope.cancel()
