"""What waits to be sent between a disk process and one of its clients."""

from __future__ import annotations

from typing import Final

import trio

from atoll.world import Stream
from atoll.world.real import SocketStream

SHARED_BYTES_MAX: Final = 128 * 1024
BUFFER_BYTES: Final = 2 * 1024 * 1024
"""The socket's. It should hold what a turn brings, or the rest waits for the end of the next."""


class Outgoing:
    """Frames share a write at the end of a turn of the event loop.

    A lone one does not wait for that, nor do large ones: the other process can work meanwhile.
    """

    def __init__(self) -> None:
        self._frames: list[bytes] = []
        self._size_bytes = 0
        self._has_frames = trio.Event()
        self._idle: SocketStream | None = None

    @property
    def queued_bytes(self) -> int:
        """The size of the frames that wait for the next write."""
        return self._size_bytes

    def post(self, data: bytes, *, is_last: bool) -> None:
        """Have a frame sent, after all earlier ones; at once if no other is expected."""
        self._frames.append(data)
        self._size_bytes += len(data)
        if self._idle is not None and (is_last or self._size_bytes >= SHARED_BYTES_MAX):
            data = self._take()
            rest = data[self._idle.send_some(data) :]
            if not rest:
                return
            self._idle, self._frames = None, [rest]
        if len(self._frames) == 1:
            self._has_frames.set()

    def _take(self) -> bytes:
        frames, self._frames, self._size_bytes = self._frames, [], 0
        return b"".join(frames)

    async def run(self, stream: Stream) -> None:
        """Send until cancelled; raises ConnectionError."""
        real = stream if isinstance(stream, SocketStream) else None
        if real is not None:
            real.buffer_up_to(BUFFER_BYTES)
        while True:
            self._idle = real
            await self._has_frames.wait()
            self._has_frames, self._idle = trio.Event(), None
            if self._frames:
                await stream.send(self._take())
