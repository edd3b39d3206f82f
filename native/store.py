"""The native reader of objects, as Python sets it up; see native/src/store/setup.h.

The reads themselves are made by C code, through `Reader.handle` and native/src/store/store.h.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from enum import IntEnum
from functools import cache
from importlib import import_module
from pathlib import Path
from typing import Any, Final, NamedTuple

from typing_extensions import Buffer

from atoll.invariant import invariant
from native import LEVEL
from native._kernels import ffi, lib
from native.connection import NativeStream

SALT_BYTES: Final = 32
NO_CHANNEL: Final = ffi.NULL
DEVICES_MAX: Final = lib.STORE_NO_DEVICE
FOLDER_BYTES_MAX: Final = lib.STORE_FOLDER_BYTES - 1


class Status(IntEnum):
    """See `enum store_status`. From `ABSENT` on, these are reasons to decline a read."""

    READY = 0
    WAITING = 1
    END = 2
    ABSENT = 3
    UNSUPPORTED = 4
    DIFFERENT = 5
    UNAVAILABLE = 6
    COLD = 7
    LATE = 8
    DAMAGED = 9


class Traffic(IntEnum):
    """See `enum store_traffic`."""

    RECORDS = 0
    PAYLOADS = 1


@cache
def is_supported() -> bool:
    """Return whether C can call the LMDB and the xxHash of their Python packages."""
    try:
        modules = [import_module(name) for name in ("lmdb.cpython", "xxhash._xxhash")]
    except ImportError:
        return False
    return bool(lib.store_borrow(*(os.fsencode(module.__file__ or "?") for module in modules)))


class SharedIndex:
    """An LMDB environment that C may read until `revoke` is called.

    Args:
        env: a py-lmdb environment with all tables open.
        flag: its first byte is set while the environment may have been replaced.

    Attributes:
        pointer: the `struct store_index *`; NULL if the environment cannot be shared.
    """

    def __init__(self, env: Any, flag: Buffer) -> None:
        self.pointer: Any = ffi.NULL
        self._flag: Any = ffi.from_buffer("uint8_t[]", flag)
        invariant(len(self._flag), "the flag has a byte")
        self._env = env
        if is_supported() and sys.implementation.name == "cpython" and _has_known_format(env):
            address, size_bytes = ffi.cast("void *", id(env)), type(env).__basicsize__
            pointer = lib.store_index_new(address, size_bytes, os.fsencode(env.path()), self._flag)
            if pointer != ffi.NULL:
                self.pointer = ffi.gc(pointer, lib.store_index_free)

    def revoke(self) -> None:
        """End all native use, before the environment is closed or remapped. Any thread may call."""
        if self.pointer != ffi.NULL:
            lib.store_index_revoke(self.pointer)
        self._flag = self._env = None


def _has_known_format(env: Any) -> bool:
    is_compiled = type(env) is import_module("lmdb.cpython").Environment
    return is_compiled and tuple(env.lib_version()[:2]) == (0, 9)


class Table(NamedTuple):
    """The devices of each equal part of all hashes; see `struct store_table`."""

    parts: int
    width: int
    devices: Any

    @classmethod
    def of(cls, rows: Sequence[Sequence[int]]) -> Table:
        """Convert one row for each part. A table with too high a number has no devices."""
        width = max(map(len, rows))
        if any(number >= DEVICES_MAX for row in set(map(tuple, rows)) for number in row):
            return cls.of([()])
        padded = [one for row in rows for one in (*row, *[DEVICES_MAX] * (width - len(row)))]
        return cls(len(rows), width, ffi.new("uint16_t[]", padded))


class Ring(NamedTuple):
    """The devices of a policy's objects; see `struct store_ring`."""

    voters: Table
    holders: Table


class Channel:
    """A connection to another node, which C uses until `Reader.close_channel`."""

    def __init__(self, pointer: Any) -> None:
        self.pointer = pointer

    @property
    def messages(self) -> int:
        """How many messages it has received; -1 once it is broken or closed."""
        return -1 if self.pointer == ffi.NULL else lib.store_channel_messages(self.pointer)


class StalledRead(NamedTuple):
    """A read that has failed within its body. It is valid until its owner closes it.

    Attributes:
        pointer: the `struct store_read *`.
        record: the object's, as msgpack.
        start: the first byte that it has not returned.
    """

    pointer: Any
    record: bytes
    start: int
    stop: int

    def manifest(self) -> bytes:
        """Return the manifest of a multipart object; it is empty for any other."""
        return _bytes(lib.store_manifest(self.pointer))


class Reader:
    """Owns the state of native reads in one process. Only `fetch` may be called from a thread.

    Attributes:
        handle: the `struct store *`.
        cluster: its `struct store_cluster`, whose numbers the caller keeps current.

    Raises:
        OSError: descriptors or addresses are lacking.
    """

    def __init__(self, salt: bytes) -> None:
        invariant(len(salt) == SALT_BYTES, "the salt has 32 bytes")
        cluster: Any = ffi.new("struct store_cluster *", {"salt": list(salt), "level": LEVEL})
        cluster.attention = os.eventfd(0, os.EFD_CLOEXEC | os.EFD_NONBLOCK)
        self.cluster: Any = ffi.gc(cluster, lambda _: os.close(cluster.attention))
        handle = lib.store_new(cluster)
        if handle == ffi.NULL:
            raise OSError(ffi.errno, "cannot set up native reads")
        self.handle = ffi.gc(handle, lib.store_free)
        self._devices: Any = ffi.new("struct store_device[]", 0)
        self._local: dict[int, tuple[object, ...]] = {}  # keeps alive what the devices point to
        self._rings: object = None

    def device(self, number: int) -> Any:
        """Return a `struct store_device`. It is valid until a higher number is asked for."""
        invariant(0 <= number < DEVICES_MAX, "a device's number has 16 bits", number=number)
        if number >= len(self._devices):
            devices: Any = ffi.new("struct store_device[]", number + 1)
            ffi.memmove(devices, self._devices, ffi.sizeof(self._devices))
            self._devices = self.cluster.devices = devices
            self.cluster.device_count = len(devices)
        return self._devices[number]

    def clear_devices(self) -> None:
        """Make all devices unusable, and drop their indexes and channels. Their meters stay."""
        for device in self._devices:
            device.is_usable, device.index, device.channels = 0, ffi.NULL, [ffi.NULL] * len(Traffic)
        self._local.clear()

    def set_local(self, number: int, index: SharedIndex, folder: Path) -> bool:
        """Let C read a device of this node, with payloads in `folder`; return whether it can."""
        name = os.fsencode(folder)
        if len(name) > FOLDER_BYTES_MAX or index.pointer == ffi.NULL:
            return False
        device, text = self.device(number), ffi.new("char[]", name)
        device.index, device.folder, self._local[number] = index.pointer, text, (index, text)
        return True

    def set_rings(self, rings: Mapping[int, Ring]) -> None:
        """Replace the rings, by policy."""
        array = ffi.new("struct store_ring[]", [(policy, *ring) for policy, ring in rings.items()])
        self.cluster.rings, self.cluster.ring_count = array, len(rings)
        self._rings = array, dict(rings)

    def open_channel(self, stream: NativeStream, *, is_server: bool) -> Channel:
        """Take over an authenticated connection. The caller still closes its stream.

        Raises:
            OSError: descriptors or memory are lacking.
        """
        pointer = lib.store_channel_open(self.handle, stream.pointer, is_server)
        if pointer == ffi.NULL:
            raise OSError(ffi.errno, "cannot open a channel")
        return Channel(pointer)

    def close_channel(self, channel: Channel) -> None:
        """Close a channel, and fail the reads that wait for it."""
        pointer, channel.pointer = channel.pointer, ffi.NULL
        if pointer != ffi.NULL:
            lib.store_channel_close(self.handle, pointer)

    def take_fetches(self) -> Iterator[tuple[int, Any]]:
        """Yield each payload that needs its disk, after the number of its device."""
        device: Any = ffi.new("uint32_t *")
        while (payload := lib.store_take_fetch(self.handle, device)) != ffi.NULL:
            yield device[0], payload

    def fetch(self, payload: Any) -> None:
        """Bring what a payload needs into memory. Blocks; `end_fetch` must follow."""
        lib.store_fetch(payload)

    def end_fetch(self, payload: Any) -> None:
        """Let the read of a payload continue."""
        lib.store_end_fetch(self.handle, payload)

    def continue_read(self, read: StalledRead) -> tuple[Status, bytes]:
        """Return a status, and the next piece if that is `READY`; see `store_continue`."""
        piece: Any = ffi.new("struct store_text *")
        status = Status(lib.store_continue(read.pointer, piece))
        lib.store_flush(self.handle)
        return status, _bytes(piece) if status is Status.READY else b""

    def trim(self) -> None:
        """Return the buffers to the system that were not used since the last call."""
        lib.store_trim(self.handle)


def _bytes(text: Any) -> bytes:
    return bytes(ffi.buffer(text.data, text.size))
