"""The second phase of a connection: the client reads and writes an export.

All requests that have arrived are one burst. Its writes go to the log together, and reads are
answered at once if memory has the data. Whatever waits for the disk waits in a task of its own.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from contextlib import AsyncExitStack
from functools import partial
from typing import Final

import trio
from typing_extensions import Buffer

from atoll.log import get_logger
from atoll.world import Stream
from native.blocks import FinishedRead
from native.connection import NativeStream
from native.volume import SERVE_BYTES
from native.volume_counters import Operation
from storage.volume.errors import ERRORS, NoRoomError
from storage.volume.export import Export
from storage.volume.nbd.negotiation import BLOCK_SIZES, Agreement, Incoming, ProtocolError
from storage.volume.nbd.quick import QuickPath
from storage.volume.nbd.rounds import Rounds
from storage.volume.nbd.wire import (
    ALLOCATION_ID,
    HOLE,
    REQUEST,
    REQUEST_MAGIC,
    Chunk,
    Command,
    Errno,
    Flag,
    Request,
    chunk_head,
    error_chunk,
    simple_reply,
)
from storage.volume.waiting import acquire

DATA_BYTES_MAX: Final = BLOCK_SIZES[2]
HELD_BYTES_MAX: Final = 2 * DATA_BYTES_MAX
"""Of answers that are under way to one client."""
TASKS_MAX: Final = 256
JOINED_BYTES_MAX: Final = 64 * 1024
EXTENTS_MAX: Final = 1024
"""Of an answer."""
ZEROES_BYTES: Final = 2**20
"""Written at once where zeroes have to take room."""
_READS: Final = (Command.READ, Command.CACHE, Command.BLOCK_STATUS)
_OPERATIONS: Final[dict[int, Operation]] = {
    Command.READ: Operation.READ,
    Command.FLUSH: Operation.FLUSH,
    Command.TRIM: Operation.TRIM,
    Command.WRITE_ZEROES: Operation.TRIM,
}
_KNOWN_FLAGS: Final = {
    Command.READ: Flag.DF | Flag.FUA,
    Command.WRITE: Flag.FUA,
    Command.FLUSH: Flag.FUA,
    Command.TRIM: Flag.FUA,
    Command.CACHE: Flag.FUA,
    Command.WRITE_ZEROES: Flag.FUA | Flag.NO_HOLE | Flag.FAST_ZERO,
    Command.BLOCK_STATUS: Flag.FUA | Flag.REQ_ONE,
}

log = get_logger()


class _RefusedError(Exception):
    """A request gets an error, and has changed nothing."""

    def __init__(self, error: Errno, reason: str) -> None:
        self.error = error
        super().__init__(reason)


class Connection:
    """Serves an export to one client."""

    def __init__(
        self, stream: Stream, incoming: Incoming, agreement: Agreement, rounds: Rounds | None = None
    ) -> None:
        """Serve nothing yet.

        Args:
            stream: leads to the client.
            incoming: what comes from there.
            agreement: with the client.
        """
        self._stream = stream
        self._incoming = incoming
        self._export: Export = agreement.export
        self._agreement = agreement
        self._rounds = rounds or Rounds()
        self._quick: QuickPath | None = None
        if isinstance(stream, NativeStream):
            has_chunks = agreement.has_chunks
            self._quick = QuickPath(stream, agreement.export, has_chunks=has_chunks, rounds=rounds)
        self._sending = trio.Lock()
        self._tasks = trio.Semaphore(TASKS_MAX)
        self._held_bytes = 0
        self._sent = trio.Event()

    async def run(self) -> None:
        """Serve until the client leaves. On cancel: what was acknowledged is written.

        Raises:
            EOFError: the client is gone without a word.
            ProtocolError: it does not speak the protocol.
            ConnectionError: it takes no answers any more.
        """
        async with trio.open_nursery() as nursery, AsyncExitStack() as stack:
            if self._quick:
                answer = partial(self._answer_native_read, nursery)
                await stack.enter_async_context(self._quick.reading(self._sending, answer))
            try:
                is_new = True  # native code has not refused the request that comes next
                while True:
                    size_bytes = len(self._incoming.data)
                    if not await self._burst(nursery):
                        return
                    is_new = is_new or len(self._incoming.data) < size_bytes
                    if self._quick and is_new and len(self._incoming.data) <= SERVE_BYTES:
                        flush = partial(self._flush_soon, nursery)
                        await self._quick.run(self._incoming, self._sending, flush)
                        is_new = False
                    else:
                        await self._incoming.more()
            except BaseException:
                nursery.cancel_scope.cancel()
                raise

    async def _burst(self, nursery: trio.Nursery) -> bool:
        """Do all that has arrived; return whether there may be more."""
        data = memoryview(self._incoming.data)
        at, writes, answers = 0, list[tuple[Request, memoryview]](), list[Buffer]()
        goes_on = True
        while goes_on and len(data) - at >= REQUEST.size:
            magic, *fields = REQUEST.unpack_from(data, at)
            request, start = Request(*fields), at + REQUEST.size
            if magic != REQUEST_MAGIC:
                raise ProtocolError("a request has no magic number")
            if request.command == Command.WRITE:
                if request.length > DATA_BYTES_MAX:
                    raise ProtocolError(f"a request carries {request.length} bytes")
                if len(data) - start < request.length:
                    break
                at = start + request.length
                writes.append((request, data[start:at]))
                continue
            at = start
            goes_on = request.command != Command.DISC
            if goes_on and not self._answer_now(request, answers):
                await self._tasks.acquire()
                nursery.start_soon(self._answer_later, request)
        if writes:
            await self._write(writes, answers, nursery)
        if at:
            self._incoming.data = bytearray(data[at:])  # views of the old one may live on
        await self._send(answers)
        return goes_on

    def _answer_now(self, request: Request, answers: list[Buffer]) -> bool:
        """Answer a small read from memory, if that can be."""
        is_small = request.length <= JOINED_BYTES_MAX and len(answers) < TASKS_MAX
        if request.command != Command.READ or not is_small:
            return False
        start_s = trio.current_time()
        try:
            self._check(request)
            data = self._export.read_now(request.offset, request.length)
        except _RefusedError:
            return False
        if data is not None:
            answers += self._data_reply(request, data)
            self._count(Operation.READ, 1, request.length, start_s)
        return data is not None

    async def _write(
        self,
        writes: Sequence[tuple[Request, memoryview]],
        answers: list[Buffer],
        nursery: trio.Nursery,
    ) -> None:
        """Write what a burst has brought, and acknowledge it, or flush it first if it says so."""
        allowed, start_s = [], trio.current_time()
        for request, data in writes:
            try:
                self._check(request)
                allowed.append((request, data))
            except _RefusedError as refusal:
                answers.append(self._error_reply(request, refusal))
        if not allowed:
            return
        try:
            await self._export.write([(request.offset, data) for request, data in allowed])
        except ERRORS as error:
            if isinstance(error, NoRoomError) and len(allowed) > 1:
                for write in allowed:  # full devices still take the overwrites among them
                    await self._write([write], answers, nursery)
            else:
                answers += [self._error_reply(request, error) for request, _ in allowed]
            return
        self._count(Operation.WRITE, len(allowed), sum(len(data) for _, data in allowed), start_s)
        answers += [simple_reply(one.cookie) for one, _ in allowed if not one.flags & Flag.FUA]
        if forced := [one.cookie for one, _ in allowed if one.flags & Flag.FUA]:
            await self._flush_soon(nursery, forced)

    async def _flush_soon(self, nursery: trio.Nursery, cookies: Sequence[int]) -> None:
        await acquire(self._tasks)
        nursery.start_soon(self._flush, cookies)

    async def _flush(self, cookies: Sequence[int]) -> None:
        """Answer some requests after one flush."""
        start_s = trio.current_time()
        try:
            await self._export.flush()
            self._count(Operation.FLUSH, len(cookies), 0, start_s)
            answers = [simple_reply(one) for one in cookies]
        except ERRORS as error:
            requests = (Request(0, Command.FLUSH, one, 0, 0) for one in cookies)
            answers = [self._error_reply(one, error) for one in requests]
        await self._send(answers)
        self._tasks.release()

    async def _answer_native_read(self, nursery: trio.Nursery, read: FinishedRead) -> None:
        """Answer a read that native code has started, or repeat it if it failed."""
        request = Request(0, Command.READ, read.cookie, read.offset, read.size_bytes)
        if read.missing:
            await acquire(self._tasks)
            nursery.start_soon(self._answer_later, request, read.age_s)
        else:
            self._export.counters.add(Operation.READ, 1, read.size_bytes, read.age_s)
            await self._send(self._data_reply(request, read.data))

    async def _answer_later(self, request: Request, native_s: float | None = None) -> None:
        """Do what may take a while, and answer. `native_s` is how long native code has tried."""
        held_bytes = request.length if request.command == Command.READ else 0
        start_s = trio.current_time() - (native_s or 0)
        try:
            limit = min(HELD_BYTES_MAX, self._rounds.share_bytes())
            while held_bytes and self._held_bytes and self._held_bytes + held_bytes > limit:
                await self._sent.wait()
            self._held_bytes += held_bytes
            try:
                answer = await self._do(request, is_charged=native_s is not None)
                if (operation := _OPERATIONS.get(request.command)) is not None:
                    self._count(operation, 1, request.length, start_s)
            except (_RefusedError, *ERRORS) as error:
                answer = [self._error_reply(request, error)]
            await self._send(answer)
        finally:
            self._held_bytes -= held_bytes
            self._sent.set()
            self._sent = trio.Event()
            self._tasks.release()

    def _count(self, operation: Operation, requests: int, size_bytes: int, start_s: float) -> None:
        self._export.counters.add(operation, requests, size_bytes, trio.current_time() - start_s)

    async def _do(self, request: Request, *, is_charged: bool) -> list[Buffer]:
        """Do a request that is no write, and return its answer."""
        self._check(request)
        export, where = self._export, (request.offset, request.length)
        match request.command:
            case Command.READ:
                return self._data_reply(request, await export.read(*where, is_charged=is_charged))
            case Command.BLOCK_STATUS:
                return await self._status_reply(request)
            case Command.CACHE:
                for start in range(request.offset, sum(where), ZEROES_BYTES):
                    await export.read(start, min(ZEROES_BYTES, sum(where) - start))
            case Command.TRIM:
                await export.clear(*where)
            case Command.WRITE_ZEROES:
                await self._write_zeroes(request)
            case Command.FLUSH:
                await export.flush()
        if request.flags & Flag.FUA and not export.is_read_only:
            await export.flush()
        return [simple_reply(request.cookie)]

    async def _write_zeroes(self, request: Request) -> None:
        if not request.flags & Flag.NO_HOLE:
            await self._export.clear(request.offset, request.length)
            return
        if request.flags & Flag.FAST_ZERO:
            raise _RefusedError(Errno.ENOTSUP, "zeroes that take room are as slow as data")
        zeroes, stop = memoryview(bytes(ZEROES_BYTES)), request.offset + request.length
        for start in range(request.offset, stop, ZEROES_BYTES):
            await self._export.write([(start, zeroes[: stop - start])])

    def _check(self, request: Request) -> None:
        """Refuse what the protocol or the export does not allow."""
        flags = _KNOWN_FLAGS.get(request.command)  # type: ignore[call-overload]
        if flags is None or request.flags & ~int(flags):  # ~ of a Flag knows no others
            reason = f"command {request.command} with flags {request.flags:#x} is not known here"
            raise _RefusedError(Errno.EINVAL, reason)
        if request.command == Command.FLUSH:
            return
        if self._export.is_read_only and request.command not in _READS:
            raise _RefusedError(Errno.EPERM, "the export is read-only")
        stop, size_bytes = request.offset + request.length, self._export.size_bytes
        if stop > size_bytes:
            grows = request.command in (Command.WRITE, Command.WRITE_ZEROES)
            reason = f"the request ends at {stop}, and the export at {size_bytes}"
            raise _RefusedError(Errno.ENOSPC if grows else Errno.EINVAL, reason)
        if not request.length:
            raise _RefusedError(Errno.EINVAL, "the request is about no bytes")
        if request.command == Command.READ and request.length > DATA_BYTES_MAX:
            reason = f"a request reads at most {DATA_BYTES_MAX} bytes"
            raise _RefusedError(Errno.EINVAL, reason)
        has_contexts = self._agreement.has_status or self._agreement.bitmaps
        if request.command == Command.BLOCK_STATUS and not has_contexts:
            raise _RefusedError(Errno.EINVAL, "no status was agreed on")

    def _data_reply(self, request: Request, data: memoryview) -> list[Buffer]:
        if not self._agreement.has_chunks:
            return [simple_reply(request.cookie), data]
        head = chunk_head(request.cookie, Chunk.OFFSET_DATA, 8 + len(data))
        return [head + struct.pack(">Q", request.offset), data]

    async def _status_reply(self, request: Request) -> list[Buffer]:
        count_max = 1 if request.flags & Flag.REQ_ONE else EXTENTS_MAX
        query, contexts = (request.offset, request.length, count_max), {}
        if self._agreement.has_status:
            holes = await self._export.extents(*query)
            contexts[ALLOCATION_ID] = [(size, HOLE if is_hole else 0) for size, is_hole in holes]
        for id_, bitmap in enumerate(self._agreement.bitmaps, ALLOCATION_ID + 1):
            contexts[id_] = await bitmap.extents(*query)
        reply: list[Buffer] = []
        for id_, extents in contexts.items():
            data = struct.pack(">I", id_) + b"".join(struct.pack(">II", *e) for e in extents)
            is_last = id_ == max(contexts)
            head = chunk_head(request.cookie, Chunk.BLOCK_STATUS, len(data), is_last=is_last)
            reply += [head, data]
        return reply

    def _error_reply(self, request: Request, error: Exception) -> bytes:
        """Return the answer to a request that failed; only the disk's errors are news."""
        number = Errno.EIO
        if isinstance(error, _RefusedError):
            number = error.error
        elif isinstance(error, NoRoomError):
            number = Errno.ENOSPC
        else:
            log.error("NBD request failed", command=request.command, reason=str(error))
        if self._agreement.has_chunks:
            return error_chunk(request.cookie, number, str(error))
        return simple_reply(request.cookie, number)

    async def _send(self, answers: Sequence[Buffer]) -> None:
        if not answers:
            return
        await acquire(self._sending)
        try:
            if sum(len(memoryview(one)) for one in answers) <= JOINED_BYTES_MAX:
                await self._stream.send(b"".join(answers))
            else:
                for answer in answers:
                    await self._stream.send(answer)
        finally:
            self._sending.release()
