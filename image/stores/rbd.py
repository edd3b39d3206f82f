"""Stores images as RADOS block devices in a Ceph pool, through the host's librbd.

Ceph's own Python binding is not available on any package index.
"""

from __future__ import annotations

import errno
import os
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager, suppress
from functools import cache
from typing import Any, Final

import trio
from cffi import FFI

from atoll.failures import NotFoundError, UnavailableError
from atoll.jobs.job import Sink
from atoll.world import World
from image.settings import StoreSettings
from image.stores.interface import Chunks, Splitter

TIMEOUT_S: Final = 30
OBJECT_SIZE_BYTES: Final = 4 * 2**20
GROWTH_BYTES: Final = 2**28
_TIMEOUTS: Final = (b"client_mount_timeout", b"rados_mon_op_timeout", b"rados_osd_op_timeout")
_DECLARATIONS: Final = """
int rados_create(void **cluster, const char *user);
int rados_conf_read_file(void *cluster, const char *path);
int rados_conf_set(void *cluster, const char *option, const char *value);
int rados_connect(void *cluster);
void rados_shutdown(void *cluster);
int rados_ioctx_create(void *cluster, const char *name, void **pool);
void rados_ioctx_destroy(void *pool);
int rbd_create(void *pool, const char *name, uint64_t size, int *order);
int rbd_remove(void *pool, const char *name);
int rbd_open(void *pool, const char *name, void **device, const char *snapshot);
int rbd_open_read_only(void *pool, const char *name, void **device, const char *snapshot);
int rbd_close(void *device);
int rbd_resize(void *device, uint64_t size);
int rbd_flush(void *device);
ssize_t rbd_read(void *device, uint64_t offset, size_t size, char *buffer);
ssize_t rbd_write(void *device, uint64_t offset, size_t size, const char *buffer);
"""


class RbdStore:
    """See `image.stores.interface.Store`."""

    def __init__(self, world: World, settings: StoreSettings) -> None:
        self._run = world.threads.limited(1).run  # a hung Ceph must not occupy the engine's threads
        self._settings = settings

    async def write(self, name: str, chunks: Chunks, size_bytes: int | None) -> None:
        """Write an image's data, skipping RADOS objects that would contain only zeroes."""
        splitter, offset, allocated = Splitter(chunks), 0, size_bytes or 0
        async with self._pool() as (pool, stack):
            await self._run(_call, "rbd_create", pool, name.encode(), allocated, [0])
            device = await self._run(_open, "rbd_open", pool, name, stack)
            while data := await splitter.read(OBJECT_SIZE_BYTES):
                if offset + len(data) > allocated:
                    allocated += GROWTH_BYTES
                    await self._run(_call, "rbd_resize", device, allocated)
                if data != bytes(len(data)):
                    await self._run(_call, "rbd_write", device, offset, len(data), data)
                offset += len(data)
            await self._run(_call, "rbd_flush", device)
            await self._run(_call, "rbd_resize", device, offset)

    async def read(self, name: str, start: int, stop: int, sink: Sink) -> None:
        """Pass a range to a sink."""
        buffer = bytearray(OBJECT_SIZE_BYTES)
        async with self._pool() as (pool, stack):
            device = await self._run(_open, "rbd_open_read_only", pool, name, stack)
            pointer = _library()[0].from_buffer(buffer)
            for offset in range(start, stop, len(buffer)):
                length = min(len(buffer), stop - offset)
                size = await self._run(_call, "rbd_read", device, offset, length, pointer)
                await sink(memoryview(buffer)[:size])

    async def delete(self, name: str) -> None:
        """Remove a device."""
        async with self._pool() as (pool, _):
            with suppress(NotFoundError):
                await self._run(_call, "rbd_remove", pool, name.encode())

    @asynccontextmanager
    async def _pool(self) -> AsyncIterator[tuple[Any, ExitStack]]:
        stack = ExitStack()
        try:
            yield await self._run(_connect, self._settings, stack), stack
        finally:
            with trio.move_on_after(TIMEOUT_S, shield=True):
                await self._run(stack.close)


@cache
def _library() -> tuple[Any, Any]:
    ffi = FFI()
    ffi.cdef(_DECLARATIONS)
    try:
        return ffi, ffi.dlopen("librbd.so.1")  # it brings librados
    except OSError as error:
        raise UnavailableError("This machine has no librbd; install librbd1.") from error


def _call(function: str, *arguments: object) -> int:
    result: int = getattr(_library()[1], function)(*arguments)
    if result == -errno.ENOENT and function.startswith("rbd_"):
        raise NotFoundError("block device", "it is not in the pool")
    if result < 0:
        raise UnavailableError(f"Ceph failed in {function}: {os.strerror(-result)}.")
    return result


def _connect(settings: StoreSettings, stack: ExitStack) -> Any:
    ffi, library = _library()
    cluster, pool = ffi.new("void **"), ffi.new("void **")
    _call("rados_create", cluster, settings.ceph_user.encode())
    stack.callback(library.rados_shutdown, cluster[0])
    _call("rados_conf_read_file", cluster[0], bytes(settings.ceph_file))
    for option in _TIMEOUTS:
        _call("rados_conf_set", cluster[0], option, b"%d" % TIMEOUT_S)
    _call("rados_connect", cluster[0])
    _call("rados_ioctx_create", cluster[0], settings.pool.encode(), pool)
    stack.callback(library.rados_ioctx_destroy, pool[0])
    return pool[0]


def _open(function: str, pool: Any, name: str, stack: ExitStack) -> Any:
    ffi, library = _library()
    device = ffi.new("void **")
    _call(function, pool, name.encode(), device, ffi.NULL)
    stack.callback(library.rbd_close, device[0])
    return device[0]
