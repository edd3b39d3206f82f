"""The fast path of NBD.

Like native/ffi.py, this file calls C, so it checks everything that memory safety needs.
"""

from __future__ import annotations

import mmap
import struct
from dataclasses import dataclass
from enum import IntEnum
from typing import Any, Final, NamedTuple

from typing_extensions import Buffer

from atoll.invariant import invariant
from native._kernels import ffi, lib
from native.blocks import LocationTable, ReadQueue
from native.connection import NativeStream, plain_connection
from native.dispatch import LEVEL
from native.volume_cipher import VolumeCipher
from native.volume_counters import Counters
from native.volume_files import Files
from native.volume_limits import Buckets
from native.volume_log import BLOCK_BYTES, LAG_MAX, Place
from native.volume_map import PageMap

SERVE_BYTES: Final = lib.VOLUME_SERVE_BYTES
INLINE_SYNC_ENTRIES: Final = lib.VOLUME_SYNC_ENTRIES
"""The event loop never waits for the sync of more."""

_BYTES: Final = ffi.typeof("uint8_t[]")
_WORDS: Final = ffi.typeof("uint64_t[]")
_NO_LINES: Final = (ffi.NULL,), (ffi.NULL,)


class Outcome(IntEnum):
    """Why `Front.serve` returned."""

    IDLE = lib.VOLUME_IDLE
    """The client has nothing more to ask for now."""

    OTHER = lib.VOLUME_OTHER
    """What was received begins with a request that is not served here."""

    BLOCKED = lib.VOLUME_BLOCKED
    """The client takes no more answers for now, or its turn ended with requests left."""

    GONE = lib.VOLUME_GONE
    """The client is gone."""

    FAILED = lib.VOLUME_FAILED
    """A write or sync failed; the log must take nothing any more. Else as `OTHER`."""

    THROTTLED = lib.VOLUME_THROTTLED
    """The limits admit the next request after `Front.delay_s`."""


@dataclass(slots=True)
class LineState:
    """See `struct volume_line` in native/src/volume/serve.h. `Front.serve` changes it."""

    socket: int | NativeStream
    sent: int
    synced: int
    patience_us: int
    check: int = 0
    is_broken: bool = False


@dataclass(frozen=True, slots=True)
class Tail:
    """Where a log can be written to; see `struct volume_front` in native/src/volume/serve.h.

    Attributes:
        line: leads to a mirror that a flush needs. Its patience applies to both lines together.
        second_line: leads to another mirror, which is synced instead of a log that has no vote.
    """

    descriptor: int
    data_offset: int
    key: int
    at: Place
    index: int
    blocks: int
    lag: int
    may_sync: bool
    line: LineState | None = None
    start: int = 0
    watermark: Buffer | None = None
    second_line: LineState | None = None


class Syncs(NamedTuple):
    """How many entries of the tail native code has synced, in how many syncs, and the slowest."""

    entries: int
    times: int
    slowest_s: float


class Front:
    """Serves what is simple to one client of NBD, as fast as it comes."""

    def __init__(
        self, socket: int | NativeStream, *, has_chunks: bool, counters: Counters | None = None
    ) -> None:
        """Take the client's socket.

        Args:
            socket: its stream, or the descriptor of a plain socket.
            has_chunks: whether the client wants structured replies.
        """
        size_bytes = lib.VOLUME_SERVE_BYTES + BLOCK_BYTES
        # Mapped, so that only the pages in use take memory.
        self._regions = [mmap.mmap(-1, size_bytes, mmap.MAP_PRIVATE) for _ in range(2)]
        self._buffers = [ffi.from_buffer(_BYTES, region) for region in self._regions]
        self.socket, self.counters = socket, counters or Counters()
        self._client = _connection(socket)
        front: Any = ffi.new("struct volume_front *")
        front.client, front.has_chunks = self._client, has_chunks
        front.counters = self.counters.pointer
        front.received, front.out = self._buffers
        self._front = front
        self.cipher: VolumeCipher | None = None
        self._tail: Tail | None = None
        self._borrowed: tuple[object, ...] = ()  # what C has pointers to

    @property
    def delay_s(self) -> float:
        """How long to wait after `Outcome.THROTTLED`."""
        return float(self._front.delay_s)

    @property
    def has_flushes(self) -> bool:
        """Whether `take_flushes` would return any."""
        return bool(self._front.flush_count)

    @property
    def has_synced(self) -> bool:
        """Whether `take_syncs` would return any."""
        return bool(self._front.sync_count)

    @property
    def missed_bytes(self) -> int:
        """The size of the read that `take_largest_miss` would return."""
        return int(self._front.missed_count * BLOCK_BYTES)

    def defer_flushes(self) -> None:
        """After `begin`: leave this turn's flushes to the caller, who can combine them."""
        self._front.may_sync = False

    def use_cipher(self, cipher: VolumeCipher) -> None:
        """From now on, encrypt writes and decrypt reads."""
        self.cipher, self._front.cipher = cipher, cipher.pointer

    def sync_writes(self) -> None:
        """From now on, acknowledge each write only after a flush."""
        self._front.syncs_writes = True

    def slice_writes(self, blocks: int) -> None:
        """Let a turn end after writing so many blocks, even within a request; 0 for no limit."""
        self._front.slice_bytes = blocks * BLOCK_BYTES

    def queue_reads(self, reads: ReadQueue | None) -> None:
        """Have reads that miss the cache go to a queue. The caller answers those left there."""
        self._front.reads = reads.pointer if reads else ffi.NULL

    def answer_reads(self) -> bytes:
        """Answer the reads that have finished since `serve`; return what is left to send."""
        lib.volume_answer_reads(self._front)
        return self.take_answers()

    def take_largest_miss(self) -> tuple[int, int]:
        """Return address and block count of the largest such read since the last call."""
        count, self._front.missed_count = self._front.missed_count, 0
        return self._front.missed_address, count

    def limit_memory(self, share_bytes: int) -> None:
        """Limit the queued reads, and return each buffer's unused pages beyond that size."""
        front = self._front
        front.share_bytes = share_bytes
        if share_bytes >= SERVE_BYTES:
            return
        lengths = front.received_length, front.out_length
        for region, used in zip(self._regions, lengths, strict=True):
            start = -(-max(used, share_bytes) // mmap.PAGESIZE) * mmap.PAGESIZE
            if start < len(region):
                region.madvise(mmap.MADV_DONTNEED, start)

    def limit(self, buckets: Buckets | None, now_s: float) -> None:
        """Set the limits for the next `serve`, and the time on their clock."""
        self._limits = self._front.limits = buckets.synchronize(now_s) if buckets else ffi.NULL

    def serve(
        self,
        page_map: PageMap,
        size_bytes: int,
        files: LocationTable | Files,
        tail: Tail | None,
        budget_us: int,
    ) -> tuple[Outcome, int]:
        """Serve for a moment, while nobody else uses the map or the log.

        Args:
            page_map: the map of the volume; writes change it.
            tail: where writes go; none may be served without it.
            budget_us: for how long.

        Returns:
            Why it ended, and how many blocks were written to the log.
        """
        self.begin(page_map, size_bytes, files, tail)
        self.run(budget_us)
        return self.finish()

    def begin(
        self, page_map: PageMap, size_bytes: int, files: LocationTable | Files, tail: Tail | None
    ) -> None:
        """The first step of `serve`. Nobody else may use the map or the log until `finish`."""
        front = self._front
        front.map, front.size_bytes = page_map.pointer, size_bytes
        if isinstance(files, Files):
            front.descriptors, front.files, front.reads = files.table, ffi.NULL, ffi.NULL
        else:
            front.files = files.pointer
        lines = (_line_fields(tail.line), _line_fields(tail.second_line)) if tail else _NO_LINES
        front.line, front.second_line = lines
        front.log, front.may_sync = -1, bool(tail and tail.may_sync)
        if tail:
            front.log, front.key, front.data_offset = tail.descriptor, tail.key, tail.data_offset
            front.segment, front.block = tail.at
            front.index, front.blocks = tail.index, tail.blocks
            front.lag = min(tail.lag, LAG_MAX)
            front.start, front.watermark = tail.start, ffi.NULL
            if tail.watermark is not None:
                front.watermark = watermark = ffi.from_buffer(_WORDS, tail.watermark, True)
                invariant(len(watermark) == 2, "a watermark has two positions")
        self._tail, self._borrowed = tail, (page_map, files, lines)

    def run(self, budget_us: int) -> None:
        """The second step of `serve`, which any thread may do."""
        self._front.outcome = lib.volume_serve(LEVEL, self.prepared(), budget_us)

    def prepared(self) -> Any:
        """Return the C structure, which may be used between `begin` and `finish`."""
        invariant(bool(self._borrowed), "begin was called")
        return self._front

    def finish(self) -> tuple[Outcome, int]:
        """The last step of `serve`, which has its result."""
        front, tail = self._front, self._tail
        self._tail, self._borrowed = None, ()
        if tail and tail.line:
            _update_line(tail.line, front.line)
        if tail and tail.second_line:
            _update_line(tail.second_line, front.second_line)
        return Outcome(front.outcome), front.index - tail.index if tail else 0

    def put_received(self, data: bytearray) -> None:
        """Begin with bytes that somebody else received."""
        invariant(len(data) <= SERVE_BYTES, "the buffer is so large")
        memoryview(ffi.buffer(self._buffers[0], len(data)))[:] = data
        self._front.received_length, self._front.received_us = len(data), 0
        self._front.sliced_bytes = 0

    def take_flushes(self) -> tuple[int, ...]:
        """Return the cookies of the requests that wait for a flush, and forget them."""
        count, self._front.flush_count = self._front.flush_count, 0
        return struct.unpack(f">{count}Q", ffi.buffer(self._front.flushes, 8 * count))

    def take_syncs(self) -> Syncs:
        """Return the syncs that were made, and forget them."""
        front = self._front
        syncs = Syncs(front.synced, front.sync_count, front.sync_us_max / 1e6)
        front.sync_count = front.sync_us_max = 0
        return syncs

    def take_received(self) -> bytes:
        """Return what was received and not served, and forget it."""
        received = bytes(ffi.buffer(self._buffers[0], self._front.received_length))
        self._front.received_length = self._front.sliced_bytes = 0
        return received

    def take_answers(self) -> bytes:
        """Return answers that the client did not take yet, and forget them."""
        answers = bytes(ffi.buffer(self._buffers[1], self._front.out_length))
        self._front.out_length = 0
        return answers


def _line_fields(line: LineState | None) -> tuple[Any, ...]:
    if line is None:
        return (ffi.NULL,)
    return _connection(line.socket), 0, line.sent, line.synced, 0, line.patience_us


def _update_line(line: LineState, fields: Any) -> None:
    line.sent, line.synced, line.check = fields.sent, fields.synced, fields.check
    line.is_broken = bool(fields.is_broken)


def _connection(socket: int | NativeStream) -> Any:
    return plain_connection(socket) if isinstance(socket, int) else socket.pointer
