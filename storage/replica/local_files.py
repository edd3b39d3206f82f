"""Payload files of this node's devices, which this process reads and writes itself."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeVar

import trio
from typing_extensions import Buffer

from atoll.world import DiskError, ExhaustedError, World
from storage.device.payload import PayloadFolder, PayloadReader, PayloadWriter
from storage.device.space import SEGMENT_BYTES_MAX, check_upload, is_new_data
from storage.device.timing import DiskTimer
from storage.model.object import Location, Where
from storage.replica.interface import ReplicaFailedError, UploadMode
from storage.replica.page_cache import CachedReads

ROOM_S_MAX: Final = 5.0
ROOM_INTERVAL_S: Final = 0.05
"""How often to retry when this process has too many open files."""
T = TypeVar("T")


async def open_payload(
    payloads: PayloadFolder, openings: CachedReads, name: bytes, size_bytes: int, checksum: bytes
) -> PayloadReader:
    """Open a payload file; see `PayloadFolder.open`."""
    until = trio.current_time() + ROOM_S_MAX
    while True:
        try:
            if openings.is_cold:  # only warms the cache: a thread left behind must keep no file
                await openings.apart(payloads.prefetch, name, size_bytes, checksum)
            return openings.here(payloads.open, name, size_bytes, checksum)
        except ExhaustedError:
            if trio.current_time() >= until:
                raise
        await trio.sleep(ROOM_INTERVAL_S)


class LocalPayload:
    """An open payload file of this node."""

    __slots__ = ("_cold_block", "_number", "_reader", "_timer", "_world")

    def __init__(self, number: int, reader: PayloadReader, world: World, timer: DiskTimer) -> None:
        self._timer = timer
        self._number = number
        self._reader = reader
        self._cold_block = -1
        self._world = world

    async def read_blocks(self, first_block: int, count: int) -> memoryview:
        """Return verified blocks. On cancel: a thread that waits for the disk is left behind."""
        blocks = await self.fetch(first_block, count)
        self._reader.verify(blocks, first_block)
        return blocks

    async def fetch(self, first_block: int, count: int) -> memoryview:
        """Return unverified blocks: directly if the page cache has them, otherwise by a thread."""
        try:
            # Even a non-blocking read starts read-ahead, which can take milliseconds. So after a
            # miss, a sequential reader stays in threads.
            is_cold = first_block == self._cold_block
            if not is_cold:
                try:
                    return self._reader.fetch(first_block, count, False)
                except BlockingIOError:
                    pass
            self._cold_block = first_block + count
            blocks: memoryview = await self._world.threads.run_apart(
                self._fetch_next if is_cold else self._fetch_timed, first_block, count
            )
            return blocks
        except DiskError as error:
            raise ReplicaFailedError(self._number, str(error)) from error

    def _fetch_next(self, first_block: int, count: int) -> memoryview:
        """Time only reads that wait, because cache hits would make a slow disk look fast."""
        try:
            return self._reader.fetch(first_block, count, False)
        except BlockingIOError:
            pass  # the traceback would keep the first buffer
        return self._fetch_timed(first_block, count)

    def _fetch_timed(self, first_block: int, count: int) -> memoryview:
        blocks: memoryview = self._timer.run(self._reader.fetch, first_block, count)
        return blocks

    def sums(self, first_block: int, count: int) -> bytes:
        """Return the checksums with which blocks were written."""
        return self._reader.sums(first_block, count)

    def describe(self) -> dict[str, str]:
        """Return the description with which the payload was published."""
        return self._reader.describe()

    def close(self) -> None:
        """Close the file."""
        self._reader.close()


class LocalUpload:
    """A payload that is being written to a file of this node.

    A disk may hang, so each step runs in a thread. If the caller stops waiting, the thread is left
    behind; when it returns, it closes the file.

    Args:
        world: threads and clock.
        timer: times the steps of all uploads to the device.
        reserve_bytes: the device's reserve; 0 lets the upload fill the disk.
    """

    __slots__ = (
        "_free", "_is_abandoned", "_is_begun", "_mode", "_payloads", "_reserve_bytes",
        "_size_bytes", "_timer", "_world", "_write_id",
    )  # fmt: skip

    def __init__(
        self,
        payloads: PayloadFolder,
        write_id: bytes,
        world: World,
        timer: DiskTimer,
        reserve_bytes: int = 0,
        mode: UploadMode = UploadMode.HASHED,
    ) -> None:
        self._mode = mode
        self._payloads = payloads
        self._write_id = write_id
        self._world = world
        self._free: list[PayloadWriter] = []
        self._is_begun = False
        self._is_abandoned = False
        self._timer = timer
        self._reserve_bytes = reserve_bytes
        self._size_bytes = 0

    async def write(self, data: Buffer) -> None:
        """Append data."""
        self._size_bytes += len(memoryview(data))
        # Only the description at its end tells whose payload it is, unless it is too large.
        await self._do(lambda writer: writer.write(data), self._size_bytes > SEGMENT_BYTES_MAX)

    async def drain(self) -> None:
        """Do nothing: `write` leaves nothing in flight."""

    async def publish(
        self, description: dict[str, str], last: Buffer = b""
    ) -> tuple[Location, bytes]:
        """Make the payload durable under its final name."""
        is_data = is_new_data(description)
        checksum, identity = await self._do(
            lambda writer: writer.publish(description, last), is_data
        )
        return Location(Where.FILE, checksum), identity

    async def _do(self, step: Callable[[PayloadWriter], T], is_data: bool) -> T:
        until = trio.current_time() + ROOM_S_MAX
        while True:
            try:
                timed: Callable[..., T] = self._timer.run
                return await self._world.threads.run_apart(timed, self._work, step, is_data)
            except ExhaustedError:
                if self._is_begun or trio.current_time() >= until:
                    raise
            await trio.sleep(ROOM_INTERVAL_S)

    def _work(self, step: Callable[[PayloadWriter], T], is_data: bool) -> T:
        """Run a step in a thread; the first step creates the file."""
        try:
            if self._reserve_bytes:
                payloads = self._payloads
                check_upload(payloads.disk, payloads.root, self._reserve_bytes, is_data=is_data)
            if not self._is_begun:
                self._free.append(self._create())
                self._is_begun = True
            writer = self._free.pop()  # only whoever takes it out of the list may use it
            try:
                return step(writer)
            finally:
                self._free.append(writer)
        finally:
            if self._is_abandoned:
                self._close()

    def _create(self) -> PayloadWriter:
        is_hashed, is_cached = self._mode is UploadMode.HASHED, self._mode is UploadMode.PLAIN
        return self._payloads.create(self._write_id, is_hashed=is_hashed, is_cached=is_cached)

    def abandon(self) -> None:
        """Close the unnamed file, now or once the disk has finished the current step."""
        self._is_abandoned = True
        self._close()

    def _close(self) -> None:
        try:
            writer = self._free.pop()
        except IndexError:
            return
        writer.abandon()
