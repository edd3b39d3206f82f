"""The serving side of payloads that other nodes read and write."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Awaitable, Callable

import trio
from typing_extensions import Buffer

from storage.model.blocks import BLOCK_SIZE_BYTES
from storage.model.object import Location
from storage.replica.interface import StoredPayload, Upload
from storage.replica.local_files import LocalPayload
from storage.rpc.block_sums import block_sums
from storage.rpc.connection import Reply
from storage.rpc.errors import CallRefusedError

OPEN_MAX = 16
UNUSED_S_MAX = 10.0
UNFINISHED_S_MAX = 900.0
"""A slow reader returns after a long pause, and could not reopen a file that was deleted."""
Key = tuple[object, ...]


class _Opened:
    """An open payload. It is closed once it is released and nobody reads it."""

    __slots__ = ("is_finished", "is_let_go", "readers", "size_bytes", "stored", "used_at")

    def __init__(self, stored: StoredPayload, size_bytes: int) -> None:
        self.stored = stored
        self.size_bytes = size_bytes
        self.readers = 0
        self.used_at = trio.current_time()
        self.is_finished = False
        self.is_let_go = False

    def let_go(self) -> None:
        self.is_let_go = True
        if not self.readers:
            self.stored.close()


class OpenPayloads:
    """Keeps the payloads open that a connection read last, so that their next piece is fast.

    Each call is complete in itself, and may use any connection. Only the reader of a deleted
    payload depends on this.
    """

    def __init__(self) -> None:
        self._opened: OrderedDict[Key, _Opened] = OrderedDict()

    async def read(
        self,
        key: Key,
        open_it: Callable[[], Awaitable[tuple[StoredPayload, int]]],
        first_block: int,
        count: int,
        *,
        verify: bool,
    ) -> Reply:
        """Return some blocks, with their checksums and the payload's size.

        Args:
            key: identifies the payload.
            open_it: opens the payload if it is not open yet, and returns its size.
            first_block: number of the first block.
            count: the number of blocks; with 0, the payload is only opened.
            verify: whether to check the blocks here; otherwise only the caller does.

        Raises:
            CallRefusedError: there is no such block.
        """
        opened = self._opened.get(key)
        if opened is None:
            opened = self._keep(key, _Opened(*await open_it()))
        self._opened.move_to_end(key)
        if not 0 <= first_block * BLOCK_SIZE_BYTES <= opened.size_bytes:
            raise CallRefusedError(f"a payload of {opened.size_bytes} bytes has no such block")
        stored = opened.stored
        opened.is_finished = (first_block + count) * BLOCK_SIZE_BYTES >= opened.size_bytes
        opened.readers += 1
        try:
            if verify or not isinstance(stored, LocalPayload):
                data = await stored.read_blocks(first_block, count)
                return Reply((block_sums(data), opened.size_bytes), data)
            data = await stored.fetch(first_block, count)
            return Reply((stored.sums(first_block, count), opened.size_bytes), data, is_summed=True)
        finally:
            opened.readers -= 1
            opened.used_at = trio.current_time()
            if opened.is_let_go and not opened.readers:
                opened.stored.close()

    def _keep(self, key: Key, opened: _Opened) -> _Opened:
        other = self._opened.get(key)
        if other is not None:  # another call has opened it meanwhile
            opened.let_go()
            return other
        self._opened[key] = opened
        oldest = opened.used_at - UNUSED_S_MAX
        while len(self._opened) > OPEN_MAX or next(iter(self._opened.values())).used_at < oldest:
            self._opened.popitem(last=False)[1].let_go()
        return opened

    def expire(self) -> None:
        """Release idle payloads, because a deleted file takes space while it is open."""
        now = trio.current_time()
        for key, opened in list(self._opened.items()):
            if now - opened.used_at > (UNUSED_S_MAX if opened.is_finished else UNFINISHED_S_MAX):
                self._opened.pop(key).let_go()

    def close(self) -> None:
        """Release all payloads."""
        while self._opened:
            self._opened.popitem()[1].let_go()


class ServedUpload:
    """A payload that another node sends. Its pieces are written one by one, in order."""

    def __init__(self, upload: Upload) -> None:
        self._upload = upload
        self._size_bytes = 0
        self._moved = trio.Event()
        self._is_busy = False
        self._has_ended = False

    async def write(self, offset: int, data: Buffer) -> None:
        """Append data, after everything before its offset.

        Raises:
            CallRefusedError: the upload has ended, or has failed before.
            DiskFullError: no room.
            DiskError: the disk failed.
        """
        await self._turn(offset)
        try:
            await self._upload.write(data)
        except BaseException:
            self._leave(is_failed=True)
            raise
        self._size_bytes += memoryview(data).nbytes
        self._leave()

    async def publish(self, size_bytes: int, description: dict[str, str]) -> tuple[Location, bytes]:
        """Make the payload durable once all its bytes are written; see `Upload.publish`."""
        await self._turn(size_bytes)
        try:
            return await self._upload.publish(description)
        finally:
            self._leave()

    async def _turn(self, offset: int) -> None:
        while self._is_busy or self._size_bytes != offset:
            if self._has_ended or self._size_bytes > offset:
                break
            await self._moved.wait()
        if self._has_ended or self._size_bytes != offset:
            raise CallRefusedError("the upload has ended, or its pieces do not fit together")
        self._is_busy = True

    def _leave(self, *, is_failed: bool = False) -> None:
        self._is_busy = False
        if is_failed:
            self._has_ended = True
        if self._has_ended:
            self._upload.abandon()
        self._moved.set()
        self._moved = trio.Event()

    def close(self) -> None:
        """Discard the payload, after any write that is under way."""
        self._has_ended = True
        if not self._is_busy:
            self._upload.abandon()
        self._moved.set()
