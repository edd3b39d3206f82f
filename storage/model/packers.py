"""Reuses msgpack's packers, because `msgpack.packb` allocates a large buffer for each call.

A single shared packer would mix two values: a garbage collection in the middle of one can run a
finalizer, and so let another thread in.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

import msgpack


class Packers:
    """A pool with as many packers as were ever in use at once.

    Args:
        default: converts the objects that msgpack cannot encode.
    """

    def __init__(self, default: Callable[[Any], object] | None = None) -> None:
        self._default = default
        self._idle: list[Callable[[object], bytes]] = []

    def pack(self, value: object) -> bytes:
        """Return the msgpack of a value."""
        try:
            packer = self._idle.pop()
        except IndexError:
            packer = msgpack.Packer(default=self._default).pack
        packed = packer(value)
        self._idle.append(packer)
        return packed


PACKERS: Final = Packers()
