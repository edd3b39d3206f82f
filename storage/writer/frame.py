"""Frames, sans-IO: a 4-byte big-endian length, followed by that many bytes."""

from __future__ import annotations

FRAME_SIZE_BYTES_MAX = 16 * 1024 * 1024
COPIED_BYTES_MAX = 16 * 1024
"""A longer frame is returned as a view of the received data."""
_LENGTH_SIZE_BYTES = 4
_HAS_ATTACHMENT = b"\xc1"
"""No msgpack begins with this byte."""


class FrameError(Exception):
    """The other side sent something that is no frame, or one that is too large; it is at fault."""


def frame(body: bytes) -> bytes:
    """Return a body with its length in front."""
    return len(body).to_bytes(_LENGTH_SIZE_BYTES) + body


def frame_before(body: bytes, attachment_bytes: int) -> bytes:
    """Return the start of a frame that ends with an attachment of this size."""
    start = _HAS_ATTACHMENT + frame(body)
    return (len(start) + attachment_bytes).to_bytes(_LENGTH_SIZE_BYTES) + start


def split_frame(data: bytes | memoryview) -> tuple[bytes | memoryview, bytes | memoryview]:
    """Return the msgpack body of a received frame, and its attachment, if it has one."""
    if data[:1] != _HAS_ATTACHMENT:
        return data, b""
    start = 1 + _LENGTH_SIZE_BYTES
    end = start + int.from_bytes(data[1:start])
    return data[start:end], data[end:]


class FrameDecoder:
    """Cuts a stream of bytes into frames.

    Args:
        size_bytes_max: no frame may be longer.
    """

    def __init__(self, size_bytes_max: int = FRAME_SIZE_BYTES_MAX) -> None:
        self._size_bytes_max = size_bytes_max
        self._held: list[bytes | memoryview] = []
        self._missing_bytes = 0

    def feed(self, data: bytes) -> list[bytes | memoryview]:
        """Add data; return the frames that are complete now.

        Raises:
            FrameError: a length is over the limit.
        """
        missing_bytes = self._missing_bytes
        if missing_bytes > len(data):
            self._held.append(data)
            self._missing_bytes -= len(data)
            return []
        frames: list[bytes | memoryview] = []
        if missing_bytes:  # only this frame is copied, and only once
            self._held.append(memoryview(data)[:missing_bytes])
            whole = b"".join(self._held)
            frames.append(_cut(whole, _LENGTH_SIZE_BYTES, len(whole)))
            self._held, self._missing_bytes = [], 0
        held = b"".join([*self._held, data]) if self._held else data
        at = missing_bytes
        while len(held) - at >= _LENGTH_SIZE_BYTES:
            size = int.from_bytes(held[at : at + _LENGTH_SIZE_BYTES])
            if size > self._size_bytes_max:
                raise FrameError(f"a frame of {size} bytes is over the limit")
            end = at + _LENGTH_SIZE_BYTES + size
            if end > len(held):
                self._missing_bytes = end - len(held)
                break
            frames.append(_cut(held, at + _LENGTH_SIZE_BYTES, end))
            at = end
        self._held = [_cut(held, at, len(held))] if at < len(held) else []
        return frames

    @property
    def is_between_frames(self) -> bool:
        """Whether the stream may end here without losing data."""
        return not self._held


def _cut(data: bytes, start: int, end: int) -> bytes | memoryview:
    return data[start:end] if end - start <= COPIED_BYTES_MAX else memoryview(data)[start:end]
