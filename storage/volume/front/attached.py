"""An attachment as its clients use it. They notice no change of the volume's owner."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final

import trio
from typing_extensions import Buffer

from native.volume import Front, Outcome
from native.volume_counters import Counters
from storage.rpc.connection import Reply
from storage.volume.catalog.register import Attachment, Register
from storage.volume.export import Extent
from storage.volume.front.owner import Owner
from storage.volume.front.routing import Route
from storage.volume.front.volume import Volume
from storage.volume.model import Limits

PATIENCE_S: Final = 600.0
"""A guest is better off waiting than with an error, which its file system may not get over."""
LOOK_S: Final = 1.0
CALL_BYTES_MAX: Final = 4 * 2**20
CALL_WRITES_MAX: Final = 1024

_Writes = Sequence[tuple[int, memoryview]]


class Attached:
    """Implements `storage.volume.export.Export`."""

    is_single_connection = False

    def __init__(
        self,
        register: Register,
        attachment: Attachment,
        route: Route,
        owner: Owner,
        counters: Counters,
    ) -> None:
        self.size_bytes = register.size_bytes
        self.is_read_only = attachment.is_read_only
        self.counters = counters
        self._token = attachment.token
        self._route = route
        self._open = owner.open
        self._has_limits = register.limits != Limits()

    def _here(self) -> Volume | None:
        """Return the volume if this process has it, and nothing has to be waited for."""
        volume = self._open.get(self._route.ref.id)
        if not volume or not volume.admits(self._token):
            return None
        self._has_limits = not volume.throttle.is_idle
        return volume

    async def _call(self, method: str, *arguments: Any, data: Buffer = b"") -> Reply:
        return await self._route.call(
            method, self._token, *arguments, data=data, patience_s=PATIENCE_S
        )

    async def _charge(self, requests: int, size_bytes: int, *, is_write: bool) -> None:
        if self._has_limits:
            reply = await self._route.call(
                "charge", requests, size_bytes, is_write, patience_s=PATIENCE_S
            )
            due_s = trio.current_time() + reply.value
            while due_s > trio.current_time() + LOOK_S:  # the limits may be lifted meanwhile
                await trio.sleep(LOOK_S)
                debt = await self._route.call("debt", patience_s=PATIENCE_S)
                due_s = min(due_s, trio.current_time() + debt.value)
            await trio.sleep_until(due_s)

    def begin(self, front: Front) -> Callable[[], Outcome] | None:
        """Prepare native code to serve a client, if this process has the volume."""
        if volume := self._here():
            return volume.begin(front, self.size_bytes, writes=not self.is_read_only)
        return None

    def read_now(self, offset: int, size_bytes: int) -> memoryview | None:
        """Return some bytes if memory has them, and the limits allow it."""
        volume, now_s = self._here(), trio.current_time()
        if not volume or volume.throttle.delay_s(now_s, 1, size_bytes, is_write=False):
            return None
        if (data := volume.read_now(offset, size_bytes)) is not None:
            volume.throttle.charge(now_s, 1, size_bytes, is_write=False)
        return data

    async def read(self, offset: int, size_bytes: int, *, is_charged: bool = False) -> memoryview:
        """Return some bytes."""
        if not is_charged:
            await self._charge(1, size_bytes, is_write=False)
        stop, pieces = offset + size_bytes, []
        for at in range(offset, stop, CALL_BYTES_MAX):
            self._has_limits, data, _ = await self._call("read", at, min(CALL_BYTES_MAX, stop - at))
            pieces.append(data)
        return memoryview(pieces[0] if len(pieces) == 1 else b"".join(pieces))

    async def extents(self, offset: int, size_bytes: int, count_max: int) -> list[Extent]:
        """Tell which bytes are holes."""
        reply = await self._call("extents", offset, size_bytes, count_max)
        return [Extent(*one) for one in reply.value]

    async def write(self, writes: _Writes) -> None:
        """Write bytes at offsets."""
        await self._charge(len(writes), sum(len(data) for _, data in writes), is_write=True)
        for some in _batches(writes):
            joined = some[0][1] if len(some) == 1 else b"".join(data for _, data in some)
            ranges = [(offset, len(data)) for offset, data in some]
            self._has_limits = (await self._call("write", ranges, data=joined)).value

    async def clear(self, offset: int, size_bytes: int) -> None:
        """Have zeroes there."""
        await self._charge(1, 0, is_write=True)
        self._has_limits = (await self._call("clear", offset, size_bytes)).value

    async def flush(self) -> None:
        """Have everything last that any client was told to be written."""
        await self._call("flush")


def _batches(writes: _Writes) -> Iterator[_Writes]:
    """Yield writes as calls can carry them."""
    batch: list[tuple[int, memoryview]] = []
    size_bytes = 0
    for offset, data in writes:
        for at in range(0, len(data), CALL_BYTES_MAX):
            piece = data[at : at + CALL_BYTES_MAX]
            if size_bytes + len(piece) > CALL_BYTES_MAX or len(batch) == CALL_WRITES_MAX:
                yield batch
                batch, size_bytes = [], 0
            batch.append((offset + at, piece))
            size_bytes += len(piece)
    yield batch
