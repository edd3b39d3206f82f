"""Block reads from local and remote devices; see native/src/block/block.h.

Like native/ffi.py, this file calls C, so it checks everything that memory safety needs.
"""

from __future__ import annotations

import os
import select
import weakref
from array import array
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

import numpy as np

from atoll.invariant import invariant
from native._kernels import ffi, lib
from native.connection import NativeStream
from native.dispatch import LEVEL
from native.volume_cipher import VolumeCipher
from native.volume_log import BLOCK_BYTES, SEGMENT_BLOCKS_MAX

DESCRIPTORS_MAX: Final = 2048
_BYTES: Final = ffi.typeof("uint8_t[]")
_WORDS: Final = ffi.typeof("uint64_t[]")


class ServedChannel:
    """The server's end of a channel. It takes a stream's connection; the caller closes both.

    It has a descriptor of its own, because a thread that waits for a disk may outlive the stream.
    """

    def __init__(self, stream: NativeStream) -> None:
        self._descriptor = os.dup(stream.descriptor())
        weakref.finalize(self, os.close, self._descriptor).atexit = False
        if not (connection := lib.connection_move(stream.pointer, self._descriptor)):
            raise MemoryError
        self._connection = ffi.gc(connection, lib.connection_free)

    def serve(self, folder: Path, idle_s: int) -> None:
        """Answer requests for the files of a device. Blocks until the channel ends."""
        lib.block_serve(self._connection, os.fsencode(folder), idle_s)

    def close(self) -> None:
        """End the channel; any thread may call this."""
        lib.connection_shutdown(self._connection)


class BlockClient:
    """What all channels and tables of a process share."""

    def __init__(self) -> None:
        self._descriptors = ffi.new("struct block_descriptor[]", DESCRIPTORS_MAX)
        self._epolls: tuple[select.epoll, ...] = ()
        pointer: Any = ffi.new(
            "struct block_client *", (LEVEL, -1, ffi.NULL, self._descriptors, DESCRIPTORS_MAX)
        )
        self.pointer, pointer.unpolled = pointer, -1

    def descriptor(self) -> int:
        """Return a descriptor that is readable when `receive` has work."""
        if not self._epolls:
            self._epolls = inner, outer = select.epoll(), select.epoll()
            outer.register(inner, select.EPOLLIN)
            self.pointer.epoll, self.pointer.unpolled = inner.fileno(), outer.fileno()
        return int(self.pointer.unpolled)

    def receive(self) -> None:
        """Take the responses that have arrived."""
        lib.block_client_receive(self.pointer)

    def close_file(self, key: int) -> None:
        """Close a local file, which the next read opens again."""
        lib.block_close(self._descriptors, DESCRIPTORS_MAX, key)

    def close_files(self) -> None:
        """Close all local files."""
        lib.block_close_all(self._descriptors, DESCRIPTORS_MAX)


class BlockChannel:
    """The client's end of the channel to a device. While it is disconnected, requests fail."""

    def __init__(self, client: BlockClient) -> None:
        self._client = client
        self.pointer: Any = ffi.new("struct block_channel *", (client.pointer,))

    @property
    def is_connected(self) -> bool:
        """Whether it has a connection that has not failed."""
        return bool(self.pointer.connection)

    @property
    def is_waiting(self) -> bool:
        """Whether requests are in flight."""
        return bool(self.pointer.first)

    @property
    def is_stalled(self) -> bool:
        """Whether it refuses requests until those that were given up are answered."""
        return bool(lib.block_channel_is_stalled(self.pointer))

    @property
    def responses(self) -> int:
        """How many requests have ended."""
        return int(self.pointer.responses)

    def waits_s(self, count: int) -> list[float]:
        """Return how long the latest responses took after their predecessors; at most `count`."""
        ring, stop = self.pointer.waits_us, self.responses
        return [ring[at % len(ring)] / 1e6 for at in range(stop - min(count, len(ring)), stop)]

    def take_hedges(self) -> tuple[int, float]:
        """Return how many requests were given up since the last call, and the longest wait."""
        hedges, self.pointer.hedges = self.pointer.hedges, 0
        return hedges, self.pointer.stall_us / 1e6

    def set_limits(self, patience_s: float, *, is_avoided: bool) -> None:
        """Fail the reads in flight after so long without a response; if avoided, all new ones."""
        self.pointer.patience_us = int(patience_s * 1e6)
        self.pointer.is_avoided = is_avoided

    def connect(self, stream: NativeStream) -> None:
        """Use a stream, which has to stay open until `disconnect`."""
        invariant(not self.is_connected, "a channel has one connection")
        self._client.descriptor()
        if lib.block_channel_connect(self.pointer, stream.pointer):
            raise OSError(ffi.errno, os.strerror(ffi.errno))

    def disconnect(self) -> None:
        """Fail the requests in flight, and stop using the stream."""
        lib.block_channel_disconnect(self.pointer)


class DeviceFile(NamedTuple):
    """A copy of a payload, or one of its data fragments.

    Attributes:
        name: the file's path below its device's folder.
        offset: where the payload or fragment begins in the file.
        folder: the device's folder, if it is on this node.
    """

    channel: BlockChannel
    name: str
    offset: int = 0
    folder: Path | None = None


class Location:
    """Where a segment is; see `struct block_location`."""

    __slots__ = ("_referenced", "pointer")

    def __init__(
        self,
        files: Sequence[DeviceFile | None],
        size_bytes: int,
        piece_bytes: int,
        offset: int,
        bitmap: bytes | None,
    ) -> None:
        invariant(0 < len(files) * piece_bytes < 1 << 62, "a stripe has a size")
        self._referenced: list[object] = list(files)
        entries = [self._entry(one) if one else (ffi.NULL,) for one in files]
        pointer: Any = ffi.new(
            "struct block_location *",
            (0, len(files), self._new("struct block_file[]", entries), size_bytes, piece_bytes),
        )
        self.pointer, pointer.offset = pointer, offset
        if bitmap is not None:
            invariant(len(bitmap) * 8 == SEGMENT_BLOCKS_MAX, "each block has a bit")
            counts = np.unpackbits(np.frombuffer(bitmap, np.uint8)).reshape(-1, 64).sum(axis=1)
            self.pointer.bitmap = words = ffi.from_buffer(_WORDS, bytes(bitmap))
            self.pointer.ranks = self._new("uint16_t[]", (counts.cumsum() - counts).tolist())
            self._referenced.append(words)

    def _entry(self, file: DeviceFile) -> tuple[object, ...]:
        folder = os.fsencode(f"{file.folder}/") if file.folder else b""
        path = self._new("char[]", folder + os.fsencode(file.name))
        local = (path, lib.block_path_key(path)) if folder else (ffi.NULL, 0)
        return file.channel.pointer, path + len(folder), *local, file.offset

    def _new(self, kind: str, value: object) -> Any:
        self._referenced.append(data := ffi.new(kind, value))
        return data


class LocationTable:
    """The known locations of a family's segments."""

    def __init__(self, client: BlockClient | None = None) -> None:
        self._client = client = client or BlockClient()
        self._locations: dict[int, Location] = {}
        self.pointer: Any = ffi.new("struct block_table *", (client.pointer,))

    def set(self, segment: int, location: Location | None) -> None:
        """Replace or remove the location of a segment, and close its former files."""
        if old := self._locations.pop(segment, None):
            lib.block_table_remove(self.pointer, old.pointer)
            for file in old.pointer.files[0 : old.pointer.file_count]:
                self._client.close_file(file.key)
        if location:
            invariant(segment > 0 == location.pointer.segment, "a location is added once")
            self._locations[segment], location.pointer.segment = location, segment
            lib.block_table_add(self.pointer, location.pointer)

    def read_cached(self, places: array[int], data: bytearray) -> bool:
        """Read blocks, unverified; return whether this node's page cache had all of them."""
        words = ffi.from_buffer(_WORDS, places)
        invariant(len(data) == len(words) * BLOCK_BYTES, "each block has a place")
        into = ffi.from_buffer(_BYTES, data)
        return bool(lib.block_read_cached(self.pointer, words, len(words), into))


class FinishedRead(NamedTuple):
    """The result of a read.

    Attributes:
        missing: the indexes of the blocks that could not be read, or are damaged.
    """

    cookie: int
    offset: int
    age_s: float
    size_bytes: int
    missing: list[int]
    data: memoryview


class ReadQueue:
    """The reads of one caller, who has to close it."""

    def __init__(self) -> None:
        self.pointer: Any = lib.block_queue_new()
        if not self.pointer:
            raise OSError(ffi.errno, os.strerror(ffi.errno))

    @property
    def is_empty(self) -> bool:
        """Whether all reads have been taken."""
        return not self.pointer.reads

    def descriptor(self) -> int:
        """Return a descriptor that becomes readable after `take` has returned None."""
        return int(self.pointer.event)

    def wake(self) -> None:
        """Make the descriptor readable."""
        os.eventfd_write(self.descriptor(), 1)

    def start(self, table: LocationTable, cookie: int, places: array[int]) -> None:
        """Start to read blocks."""
        words = ffi.from_buffer(_WORDS, places)
        if lib.block_read_start(self.pointer, table.pointer, (cookie, 0, 0), words, len(words)):
            raise MemoryError
        lib.block_client_send(table.pointer.client)

    def take(self, cipher: VolumeCipher | None = None) -> FinishedRead | None:
        """Remove and return the oldest finished read; decrypted, if no block is missing."""
        read: Any = lib.block_queue_take(self.pointer)
        if not read:
            with suppress(BlockingIOError):
                os.eventfd_read(self.descriptor())
            return None
        if cipher and read.is_intact:
            lib.volume_decrypt(cipher.pointer, read.places, read.count, read.data)
        size_bytes = read.count * BLOCK_BYTES
        data = ffi.gc(read.data, lambda _: lib.block_read_free(read))
        view = memoryview(ffi.buffer(data, size_bytes) if data else b"")
        suspects = range(0 if read.is_intact else read.count)
        missing = [index for index in suspects if not data or read.is_missing[index]]
        tag, age_s = read.tag, lib.block_read_age_us(read) / 1e6
        return FinishedRead(tag.cookie, tag.offset, age_s, size_bytes, missing, view)

    def close(self) -> None:
        """Discard all reads."""
        lib.block_queue_close(self.pointer)
        del self.pointer
