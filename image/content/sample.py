"""The two ends of an image, which are all that its inspection needs, and what they say."""

from __future__ import annotations

import struct
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from atoll.failures import InvalidError

TAIL_SIZE_BYTES: Final = 1024
_HEAD_SIZE_BYTES: Final = 2 * 2**20
_VHDX_HEAD_SIZE_BYTES: Final = 16 * 2**20
"""Its metadata may stand behind a log and the table of all blocks."""


class UnsafeImageError(InvalidError):
    """The image asks for files that are not its own, or can be taken for two things."""


@dataclass(frozen=True, slots=True)
class Content:
    """What an image is.

    Attributes:
        disk_format: as Glance names it.
        virtual_size: bytes of the disk that it stands for; None if only its head was seen, and
            that does not say.
        container_format: "bare", "compressed" or "ova".
        properties: what an OVA's description says.
    """

    disk_format: str
    virtual_size: int | None = None
    container_format: str = "bare"
    properties: Mapping[str, str] = field(default_factory=dict)


@dataclass(slots=True)
class Sample:
    """The first and the last bytes of an image.

    Attributes:
        head: the first ones.
        tail: the last ones.
        is_whole: whether tail and size are known.
    """

    head: bytes = b""
    tail: bytes = b""
    size_bytes: int = 0
    is_whole: bool = True

    @property
    def head_bytes_missing(self) -> int:
        """How many more bytes the head takes."""
        is_vhdx = self.head.startswith(b"vhdxfile")
        return max(0, (_VHDX_HEAD_SIZE_BYTES if is_vhdx else _HEAD_SIZE_BYTES) - len(self.head))

    def add(self, data: bytes) -> None:
        """Take the next bytes of the image."""
        if self.head_bytes_missing:
            self.head += data
        self.tail = (self.tail + data[-TAIL_SIZE_BYTES:])[-TAIL_SIZE_BYTES:]
        self.size_bytes += len(data)

    def fields(self, layout: str, offset: int) -> tuple[Any, ...]:
        """Return fields of a header, in a layout of `struct`.

        Raises:
            InvalidError: they lie behind the head.
        """
        if offset + struct.calcsize(layout) > len(self.head):
            raise InvalidError(f"The image is cut off, or damaged: no header is at byte {offset}.")
        return struct.unpack_from(layout, self.head, offset)

    def table(self, layout: str, offset: int, count: int) -> list[int]:
        """Return those numbers of a table that lie in the head; raises as `must_reach`."""
        width = struct.calcsize(layout)
        self.must_reach(offset + count * width)
        known = self.head[offset : offset + count * width]
        return [one for (one,) in struct.iter_unpack(layout, known[: len(known) // width * width])]

    def must_reach(self, size_bytes: int) -> None:
        """Check that the image is as long as its header says.

        Raises:
            InvalidError: it is shorter.
        """
        if self.is_whole and size_bytes > self.size_bytes:
            raise InvalidError(
                f"The image is cut off: it has {self.size_bytes} bytes, "
                f"and its header needs {size_bytes}."
            )
