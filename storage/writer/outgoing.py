"""What waits to be sent between a disk process and one of its clients."""

from __future__ import annotations

from typing import Final

import trio

from atoll.fairness.priority import Overtaking
from atoll.world import Stream
from atoll.world.real import SocketStream

SHARED_BYTES_MAX: Final = 128 * 1024
BUFFER_BYTES: Final = 2 * 1024 * 1024
"""The socket's. It should hold what a turn brings, or the rest waits for the end of the next."""


def _starts_frame(part: bytes | memoryview) -> bool:
    """Attachments, and the remainders of partial writes, are always queued as views."""
    return isinstance(part, bytes)


class Outgoing:
    """Frames share a write at the end of a turn of the event loop.

    A lone one does not wait for that, nor do large ones: the other process can work meanwhile.
    """

    def __init__(self) -> None:
        self._frames: list[bytes | memoryview] = []
        self._overtaking = Overtaking()
        self._size_bytes = 0
        self._has_frames = trio.Event()
        self._idle: SocketStream | None = None

    @property
    def queued_bytes(self) -> int:
        """The size of the frames that wait for the next write."""
        return self._size_bytes

    def post(
        self,
        data: bytes,
        attachment: bytes | memoryview = b"",
        *,
        is_last: bool,
        is_urgent: bool = False,
    ) -> None:
        """Have a frame sent, at once if no other is expected. Only an urgent one overtakes."""
        parts: list[bytes | memoryview] = [data, memoryview(attachment)] if attachment else [data]
        if is_urgent:
            self._overtaking.insert(self._frames, parts, _starts_frame)
        else:
            self._frames += parts
        self._size_bytes += len(data) + len(attachment)
        if self._idle is not None and (is_last or self._size_bytes >= SHARED_BYTES_MAX):
            self._send_some(self._idle)
            if not self._frames:
                return
            self._idle = None
        self._has_frames.set()

    def _send_some(self, stream: SocketStream) -> None:
        """Send what the socket takes now, without copying it."""
        frames, sent_bytes = self._frames, stream.send_parts(self._frames)
        self._size_bytes -= sent_bytes
        count = 0
        while count < len(frames) and sent_bytes >= len(frames[count]):
            sent_bytes -= len(frames[count])
            count += 1
        del frames[:count]
        self._overtaking.fixed -= count
        if sent_bytes:
            frames[0] = memoryview(frames[0])[sent_bytes:]

    def _take(self, count: int) -> bytes | memoryview:
        frames = self._frames[:count]
        del self._frames[:count]
        self._overtaking.fixed -= count
        data = frames[0] if count == 1 else b"".join(frames)
        self._size_bytes -= len(data)
        return data

    async def run(self, stream: Stream) -> None:
        """Send until cancelled; raises ConnectionError."""
        real = stream if isinstance(stream, SocketStream) else None
        if real is not None:
            real.buffer_up_to(BUFFER_BYTES)
        while True:
            self._idle = real
            await self._has_frames.wait()
            self._has_frames, self._idle = trio.Event(), None
            while self._frames:
                if real is not None:
                    self._send_some(real)
                if self._frames:  # waits for the socket, or raises its error
                    await stream.send(self._take(len(self._frames) if real is None else 1))
