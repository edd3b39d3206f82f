"""What all nodes ask of the owner of a volume. Every call can be repeated.

Each method gets the call's data, the volume, and its own arguments. It raises FailedError if this
node is not the owner, or stops being it.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, Final

import trio
from typing_extensions import Buffer

from atoll.world import Random
from native.volume import BLOCK_BYTES
from storage.rpc.connection import Reply
from storage.volume.catalog.register import Ref
from storage.volume.cluster import Cluster
from storage.volume.errors import DamagedError, FailedError
from storage.volume.front.log import Guard
from storage.volume.front.owner import Owner
from storage.volume.front.volume import Volume

REWRITE_PIECES: Final = 32
_DONE: Final = Reply(None)

Ticket = tuple[str, str] | None
"""The node that forwards a write, and what it was given for that; None on the owner itself."""


class OwnerService:
    """Adds the owner's methods to those of a process."""

    def __init__(self, cluster: Cluster, owner: Owner, random: Random) -> None:
        self._owner = owner
        self._random = random
        on_open: dict[str, Callable[..., Awaitable[Reply]]] = {
            "open": self._open,
            "ticket": self._ticket,
            "charge": self._charge,
            "debt": self._debt,
            "read": self._read,
            "extents": self._extents,
            "write": self._write,
            "clear": self._clear,
            "flush": self._flush,
            "hold": self._hold,
            "release": self._release,
            "snapshot": self._snapshot,
            "roots": self._roots,
            "checkpoint": self._checkpoint,
            "rewrite": self._rewrite,
        }
        for name, method in on_open.items():
            cluster.methods[f"volume.{name}"] = partial(self._on_open, method)
        cluster.methods |= {
            "volume.end": self._end,
            "volume.refresh": self._refresh,
            "volume.salvage": self._salvage,
        }

    async def _on_open(
        self, method: Callable[..., Awaitable[Reply]], data: Buffer, ref: Ref, *arguments: Any
    ) -> Reply:
        volume = await self._owner.volume(Ref(*ref))
        try:
            return await self._owner.reclaimer.with_space(partial(method, data, volume, *arguments))
        except DamagedError:
            await volume.lease.renew()  # a later owner may have cleaned away what this map names
            raise

    async def _end(self, _: Buffer, ref: Ref, tokens: Sequence[str]) -> Reply:
        await self._owner.end(Ref(*ref), tokens)
        await self._owner.hand_over(Ref(*ref))
        return _DONE

    async def _salvage(self, _: Buffer, ref: Ref) -> Reply:
        return Reply(await self._owner.salvage(Ref(*ref)))

    async def _refresh(self, _: Buffer, ref: Ref) -> Reply:
        """Take note that somebody else has changed the register."""
        if volume := self._owner.open.get(Ref(*ref).id):
            await volume.lease.renew()
            await self._owner.hand_over(Ref(*ref))
        return _DONE

    async def _open(self, _: Buffer, volume: Volume) -> Reply:
        await volume.lease.renew()
        return _DONE

    async def _ticket(self, _: Buffer, volume: Volume, node: str) -> Reply:
        await trio.lowlevel.checkpoint()
        volume.tickets[node] = self._random.randbytes(8).hex()
        return Reply(volume.tickets[node])

    async def _charge(
        self, _: Buffer, volume: Volume, requests: int, size_bytes: int, is_write: bool
    ) -> Reply:
        """Return how long requests have to wait."""
        await trio.lowlevel.checkpoint()
        now_s = trio.current_time()
        return Reply(volume.throttle.charge(now_s, requests, size_bytes, is_write=is_write))

    async def _debt(self, _: Buffer, volume: Volume) -> Reply:
        await trio.lowlevel.checkpoint()
        volume.used_at = trio.current_time()
        return Reply(volume.throttle.debt_s(volume.used_at))

    async def _read(self, _: Buffer, volume: Volume, token: str, offset: int, size: int) -> Reply:
        """Reads, writes and clears tell whether the volume has limits."""
        await volume.admit(token)
        data = await volume.read(offset, size)
        volume.scattering.note_read(volume.log.map, offset // BLOCK_BYTES, size // BLOCK_BYTES)
        return Reply(not volume.throttle.is_idle, data)

    async def _extents(
        self, _: Buffer, volume: Volume, token: str, offset: int, size: int, count_max: int
    ) -> Reply:
        await volume.admit(token)
        return Reply([tuple(one) for one in await volume.extents(offset, size, count_max)])

    async def _write(
        self,
        data: Buffer,
        volume: Volume,
        ticket: Ticket,
        token: str,
        ranges: Sequence[tuple[int, int]],
        syncs: bool = False,
    ) -> Reply:
        await volume.admit(token)
        view, writes = memoryview(data), []
        for offset, size_bytes in ranges:
            writes.append((offset, view[:size_bytes]))
            view = view[size_bytes:]
        await volume.write(writes, _guard(volume, ticket, token))
        return await _acknowledge(volume, syncs)

    async def _clear(
        self,
        _: Buffer,
        volume: Volume,
        ticket: Ticket,
        token: str,
        offset: int,
        size: int,
        syncs: bool = False,
    ) -> Reply:
        await volume.admit(token)
        await volume.clear(offset, size, _guard(volume, ticket, token))
        return await _acknowledge(volume, syncs)

    async def _flush(self, _: Buffer, volume: Volume, token: str) -> Reply:
        await volume.admit(token)
        await volume.log.flush()
        return _DONE

    async def _hold(self, _: Buffer, volume: Volume) -> Reply:
        """Return the id of the hold. It is drawn here, so that no late call can renew one."""
        await volume.log.flush()  # so that little is left for the time in which guests wait
        volume.hold(id_ := self._random.randbytes(8).hex())
        return Reply(id_)

    async def _release(self, _: Buffer, volume: Volume, id_: str) -> Reply:
        has_lasted = volume.release(id_)
        await volume.lease.renew()  # no other node has served it meanwhile
        return Reply(has_lasted)

    async def _snapshot(self, _: Buffer, volume: Volume, name: str, id_: str) -> Reply:
        await volume.snapshot(name, id_)
        return _DONE

    async def _roots(self, _: Buffer, volume: Volume) -> Reply:
        await volume.store_snapshots()
        return _DONE

    async def _checkpoint(self, _: Buffer, volume: Volume, seals: bool) -> Reply:
        await (volume.seal() if seals else volume.checkpoint())
        return _DONE

    async def _rewrite(self, _: Buffer, volume: Volume, offset: int) -> Reply:
        """Return where to go on; None at the end."""
        for _piece in range(REWRITE_PIECES):
            if offset >= volume.register.size_bytes:
                return _DONE
            offset = await volume.rewrite(offset)
        return Reply(offset)


async def _acknowledge(volume: Volume, syncs: bool) -> Reply:
    if syncs:
        await volume.log.flush()
    return Reply(not volume.throttle.is_idle)


def _guard(volume: Volume, ticket: Ticket, token: str) -> Guard:
    def guard() -> None:
        volume.guard(token)
        if ticket and volume.tickets.get(ticket[0]) != ticket[1]:
            raise FailedError("the write was given up by its sender")

    return guard
