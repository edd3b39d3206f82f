"""The two ids that identify a response in logs: x-amz-request-id and x-amz-id-2."""

from __future__ import annotations

from base64 import b64encode
from typing import Final

from atoll.world import World

_PREFIX_BYTES: Final = 4
_COUNTER_BITS: Final = 32
_HOST_ID_BYTES: Final = 24


class RequestIds:
    """Creates the request ids of one process.

    Args:
        world: provides the random prefix that makes this process's ids unique.

    Attributes:
        host_id: identifies the process; the value of x-amz-id-2.
        headers: the headers that are the same in all responses of the process.
    """

    def __init__(self, world: World) -> None:
        self._random = world.random
        self._prefix = self.draw_prefix()
        self._count = 0
        self.host_id = b64encode(world.random.randbytes(_HOST_ID_BYTES)).decode("ascii")
        self.headers = (
            (b"x-amz-id-2", self.host_id.encode("ascii")),
            (b"Server", b"Atoll"),
        )

    def draw_prefix(self) -> str:
        """Return a new first half for ids; the second half is a counter."""
        return self._random.randbytes(_PREFIX_BYTES).hex().upper()

    def draw(self) -> str:
        """Return a new id: 16 hexadecimal digits in upper case."""
        self._count = (self._count + 1) & ((1 << _COUNTER_BITS) - 1)
        return f"{self._prefix}{self._count:08X}"
