"""The head and tail of an image, which are all that inspection needs, and its result."""

from __future__ import annotations

import struct
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from atoll.failures import InvalidError

TAIL_SIZE_BYTES: Final = 1024
_HEAD_SIZE_BYTES: Final = 2 * 2**20
_VHDX_HEAD_SIZE_BYTES: Final = 16 * 2**20
"""VHDX metadata can follow a log and the block allocation table."""


class UnsafeImageError(InvalidError):
    """The image refers to other files, or is valid in two formats."""


@dataclass(frozen=True, slots=True)
class Content:
    """The result of inspecting an image.

    Attributes:
        disk_format: under Glance's name.
        virtual_size: in bytes; None if only the head was seen and does not contain it.
        container_format: "bare", "compressed" or "ova".
        properties: from an OVA's descriptor.
    """

    disk_format: str
    virtual_size: int | None = None
    container_format: str = "bare"
    properties: Mapping[str, str] = field(default_factory=dict)


@dataclass(slots=True)
class Sample:
    """The first and the last bytes of an image.

    Attributes:
        is_whole: whether `tail` and `size_bytes` are known.
    """

    head: bytes = b""
    tail: bytes = b""
    size_bytes: int = 0
    is_whole: bool = True

    @property
    def head_bytes_missing(self) -> int:
        """How many more bytes `head` needs."""
        is_vhdx = self.head.startswith(b"vhdxfile")
        return max(0, (_VHDX_HEAD_SIZE_BYTES if is_vhdx else _HEAD_SIZE_BYTES) - len(self.head))

    def add(self, data: bytes) -> None:
        """Add the next bytes of the image."""
        if self.head_bytes_missing:
            self.head += data
        self.tail = (self.tail + data[-TAIL_SIZE_BYTES:])[-TAIL_SIZE_BYTES:]
        self.size_bytes += len(data)

    def fields(self, layout: str, offset: int) -> tuple[Any, ...]:
        """Unpack header fields by a `struct` layout; raises InvalidError beyond `head`."""
        if offset + struct.calcsize(layout) > len(self.head):
            raise InvalidError(f"The image is cut off, or damaged: no header is at byte {offset}.")
        return struct.unpack_from(layout, self.head, offset)

    def table(self, layout: str, offset: int, count: int) -> list[int]:
        """Return the entries of a table that are within `head`; raises as `must_reach`."""
        width = struct.calcsize(layout)
        self.must_reach(offset + count * width)
        known = self.head[offset : offset + count * width]
        return [one for (one,) in struct.iter_unpack(layout, known[: len(known) // width * width])]

    def must_reach(self, size_bytes: int) -> None:
        """Raise InvalidError if the image is shorter than a size that its header requires."""
        if self.is_whole and size_bytes > self.size_bytes:
            raise InvalidError(
                f"The image is cut off: it has {self.size_bytes} bytes, "
                f"and its header needs {size_bytes}."
            )
