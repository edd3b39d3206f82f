"""A connection to a failover attachment, which outlives the node that serves it.

Its client reconnects to any node, and sends its unanswered requests again. Two rules make that
safe:

- A write is acknowledged only after the generation that appended it has synced it on a majority.
- Before its first write, a connection replaces the *session* that it found in the register when it
  was opened. The owner accepts writes of the current session only. So a node that resumes cannot
  apply a write that the client has since repeated elsewhere, and overwritten.

A connection that cannot go on is closed without a reply, because an error would reach the guest.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any, Final, TypeVar

import trio
from typing_extensions import Buffer

from native.volume import Front, Outcome
from native.volume_counters import Counters
from storage.rpc.connection import Reply
from storage.volume.catalog.register import Attachment, Register
from storage.volume.errors import ERRORS, EndedError, FailedError, UnreachableError
from storage.volume.front.attached import Attached
from storage.volume.front.log import Log
from storage.volume.front.routing import WRITES
from storage.volume.volumes import Volumes

STALL_S: Final = 2.0
"""When a request has waited this long, its node checks that it still reaches the cluster."""
PROBE_S_MAX: Final = 4.0
T = TypeVar("T")


class FailoverConnection(Attached):
    """Implements `storage.volume.export.Export`.

    Args:
        disconnect: closes the client's connection, and cancels its requests.
    """

    is_single_connection = True

    def __init__(
        self,
        register: Register,
        attachment: Attachment,
        volumes: Volumes,
        counters: Counters,
        disconnect: Callable[[], None],
    ) -> None:
        super().__init__(register, attachment, volumes.route(register.ref), volumes.owner, counters)
        session = volumes.world.random.randbytes(16).hex()
        self._previous = attachment
        self._claimed = replace(attachment, node=volumes.cluster.node, session=session)
        self._catalog = volumes.catalog
        self._disconnect = disconnect
        self._unsynced: dict[Log, int] = {}  # the position behind native code's last write to each
        self._waiting_since: list[float] = []

    @property
    def _has_session(self) -> bool:
        return self._token == self._claimed.session

    def begin(self, front: Front) -> Callable[[], Outcome] | None:
        """Prepare native code, which treats each write as if it had the flag FUA."""
        if not (volume := self._here()):
            return None
        if any(log.failure and log.synced() < end for log, end in self._unsynced.items()):
            return None  # that log may have had the first slices of a write; Python repeats them
        front.sync_writes()
        finish = volume.begin(front, self.size_bytes, writes=self._has_session)
        return finish and partial(self._finish, finish, volume.log, volume.log.end)

    def _finish(self, finish: Callable[[], Outcome], log: Log, start: int) -> Outcome:
        outcome = finish()
        if log.end > max(start, log.synced()):
            self._unsynced[log] = log.end
        return outcome

    async def write(self, writes: Sequence[tuple[int, memoryview]]) -> None:
        """Write bytes at offsets, durably."""
        await self._start_session()
        await super().write(writes)

    async def clear(self, offset: int, size_bytes: int) -> None:
        """Write zeroes, durably."""
        await self._start_session()
        await super().clear(offset, size_bytes)

    async def flush(self) -> None:
        """Sync what native code has written. A later owner cannot: it may lack those writes."""
        for log, position in list(self._unsynced.items()):
            if log.synced() < position:
                await self._attempt(log.flush())
            if self._unsynced.get(log) == position:
                del self._unsynced[log]

    async def _start_session(self) -> None:
        if not self._has_session:
            await self._attempt(self._catalog.change(self._route.ref, self._with_session))
            self._token = self._claimed.session

    def _with_session(self, now: Register) -> Register:
        if self._claimed in now.attachments:
            return now
        if self._previous not in now.attachments:
            raise EndedError(f"{now.name} was detached, or another connection has written to it")
        others = (self._claimed if old == self._previous else old for old in now.attachments)
        return replace(now, attachments=tuple(others))

    async def _call(self, method: str, *arguments: Any, data: Buffer = b"") -> Reply:
        syncs = (True,) if method in WRITES else ()
        return await self._attempt(super()._call(method, *arguments, *syncs, data=data))

    async def _charge(self, requests: int, size_bytes: int, *, is_write: bool) -> None:
        await self._attempt(super()._charge(requests, size_bytes, is_write=is_write))

    async def _attempt(self, step: Awaitable[T]) -> T:
        """Await a step, and disconnect if it fails for a reason that reconnecting may cure."""
        self._waiting_since.append(start_s := trio.current_time())
        try:
            return await step
        except (EndedError, FailedError, UnreachableError) as error:
            self._disconnect()
            await trio.lowlevel.checkpoint()
            raise UnreachableError(f"the connection was closed: {error}") from error
        finally:
            self._waiting_since.remove(start_s)

    @property
    def is_stalled(self) -> bool:
        """Whether a request has waited for `STALL_S`."""
        return bool(self._waiting_since) and trio.current_time() > self._waiting_since[0] + STALL_S

    async def disconnect_if_isolated(self) -> None:
        """Send the client to another node if this one cannot read the volume's register."""
        with suppress(*ERRORS), trio.move_on_after(PROBE_S_MAX):
            await self._catalog.get(self._route.ref)
            return
        self._disconnect()
