"""Nodes on real folders and sockets, in one process, and native reads as the front makes them."""

import os
import random
from contextlib import AsyncExitStack, asynccontextmanager, closing
from functools import partial
from ipaddress import IPv4Address
from pathlib import Path
from unittest.mock import patch

import trio

from atoll.config import load_config
from atoll.crypto.node_tls import NodesSettings, with_node_certificate
from atoll.data_folder import DataFolder
from atoll.roles import RoleContext
from atoll.world import real_world
from native._kernels import ffi, lib
from native.store import StalledRead, Status, Traffic
from storage.data_folder import StorageFolder
from storage.device.lmdb_index import LmdbIndex
from storage.model.checksum import unpack_body
from storage.node.native_reads import NativeReads
from storage.node.node import open_node
from storage.processes import bootstrap, local_cluster
from storage.processes.worker import node_server
from storage.proxy.engine import Attributes, BytesBody
from storage.proxy.manifest import Manifest, Segment
from storage.replica.page_cache import CachedReads
from storage.replica.reads import OBJECT
from storage.rpc.settings import RpcSettings
from storage.rpc.tls import native_tls
from storage.writer import process as disk_process

WORLD = real_world()
ACCOUNT = "AUTH_test"
PLAIN = Attributes("text/plain", {"colour": "grün"}, {})
KIB, MIB = 1024, 1024 * 1024
DEADLINE_S = 60
PATIENT_US = 20_000_000


def data_of(size_bytes, seed=0):
    return random.Random(f"{size_bytes} {seed}").randbytes(size_bytes)


async def until(condition):
    with trio.fail_after(DEADLINE_S):
        while not condition():
            await trio.sleep(0.01)


class DeclinedError(Exception):
    def __init__(self, status, data=b""):
        super().__init__(status)
        self.status, self.data = status, data


class NativeRead:
    """One `struct store_read`."""

    def __init__(self, member, container, name, version):
        self._member, self.woken = member, trio.Event()
        self._owner = ffi.new_handle(self)
        names = container.account.encode(), container.name.encode(), container.id, name.encode()
        buffers = [ffi.new("char[]", one) for one in (*names, version or b"")]
        fields = [*((one, len(one) - 1) for one in buffers), container.policy]
        member.refresh()
        pointer = ffi.new("struct store_name *", fields)
        self.pointer = lib.store_lookup(member.native.handle, pointer, self._owner)
        assert self.pointer != ffi.NULL

    async def _call(self, function, result):
        while True:
            self._member.refresh()
            status = Status(function(self.pointer, result))
            lib.store_flush(self._member.native.handle)
            if status is not Status.WAITING:
                break
            self.woken = trio.Event()
            with trio.fail_after(DEADLINE_S):
                await self.woken.wait()
        if status > Status.END:
            raise DeclinedError(status)
        return status

    async def record(self):
        result = ffi.new("struct store_record **")
        await self._call(lib.store_result, result)
        self.fields = result[0]
        self.packed = ffi.unpack(self.fields.packed.data, self.fields.packed.size)
        return OBJECT(unpack_body(self.packed))

    def select(self, start=0, stop=None):
        self._member.refresh()
        self._stop = self.fields.size_bytes if stop is None else stop
        lib.store_select(self.pointer, start, self._stop)

    async def piece(self):
        piece = ffi.new("struct store_text *")
        if await self._call(lib.store_next, piece) is Status.END:
            return b""
        assert 0 < piece.size <= 256 * 1024
        return ffi.unpack(piece.data, piece.size)

    async def rest(self):
        data = bytearray()
        try:
            while piece := await self.piece():
                data += piece
        except DeclinedError as error:
            raise DeclinedError(error.status, bytes(data)) from None
        return bytes(data)

    def resume(self, container, start):
        read = StalledRead(self.pointer, self.packed, start, self._stop)
        return self._member.native.resume(container, read)

    def close(self):
        lib.store_close(self.pointer)
        lib.store_flush(self._member.native.handle)


class Member:
    """A node with its native reader.

    Attributes:
        patience_us: replaces what was measured, so that a busy machine makes no read late.
        is_deaf: whether it ignores what arrives on its channels.
        avoided: the devices that are asked last.
    """

    def __init__(self, node, native):
        self.node, self.native, self.store = node, native, node.store
        self.patience_us, self.is_deaf, self.avoided = PATIENT_US, False, set()

    def refresh(self):
        self.native.refresh()
        cluster = self.native._cluster
        for number in range(cluster.device_count):
            for meter in cluster.devices[number].meters:
                meter.patience_us = self.patience_us
                meter.rank = 2 if number in self.avoided else number not in self.node.devices

    async def poll(self):
        handle = self.native.handle
        while True:
            await trio.lowlevel.wait_readable(lib.store_epoll(handle))
            await until(lambda: not self.is_deaf)
            self.refresh()
            while (owner := lib.store_poll(handle)) != ffi.NULL:
                ffi.from_handle(owner).woken.set()
            lib.store_flush(handle)

    def is_ready(self):
        self.refresh()
        cluster = self.native._cluster
        devices = [cluster.devices[number] for number in self.node.replicas]
        return cluster.ring_count and all(
            one.is_usable and (one.index or all(one.channels[kind] for kind in Traffic))
            for one in devices
        )

    def open(self, container, name, version=None):
        return closing(NativeRead(self, container, name, version))

    async def get(self, container, name, version=None, start=0, stop=None):
        with self.open(container, name, version) as read:
            record = await read.record()
            read.select(start, stop)
            return record, await read.rest()

    async def reason(self, container, name, version=None):
        """Return why a read is declined, or READY."""
        try:
            await self.get(container, name, version)
        except DeclinedError as error:
            return error.status
        return Status.READY

    async def container(self, name="bucket", policy=None, values=None):
        number = policy and self.store.policies.find(policy).number
        await self.store.create_container(ACCOUNT, name, values or {}, number)
        return await self.store.container(ACCOUNT, name)

    async def put(self, container, name, data, attributes=PLAIN, **options):
        body = BytesBody(data)
        return await self.store.put_object(
            container, name, attributes, body, size_bytes=len(data), **options
        )


class _Index(LmdbIndex):
    def close(self):
        """Stay open for the other user."""


class _Indexes(dict):
    """A process must open an index once, so the node reads through that of the disk's writer."""

    def __call__(self, folder, **options):
        if folder not in self:
            self[folder] = _Index(folder, **options)
        return self[folder]

    def close(self):
        for index in self.values():
            LmdbIndex.close(index)


def _context(config, data, index=0):
    return RoleContext(config=config, data=data, world=WORLD, name="test", index=index)


async def _start(stack, nursery, data, config, indexes):
    StorageFolder(data).disk_socket(0).parent.mkdir(exist_ok=True)
    for folder in sorted((data / "devices").iterdir()):
        context = _context(config, data, int(folder.name[1:]))
        nursery.start_soon(disk_process.main, context, indexes)
        await context.is_ready.wait()
    node = await stack.enter_async_context(open_node(WORLD, data, config, 0, indexes))
    settings = with_node_certificate(config, data, WORLD)[NodesSettings]
    return Member(node, NativeReads(node, native_tls(settings, WORLD.clock)))


async def _serve(member, context, offers_channels):
    listener = await WORLD.network.listen(member.node.identity.address)
    channels = member.native.channels if offers_channels else None
    await node_server(context, member.node, RpcSettings(), channels).serve(listener, trio.Event())


@asynccontextmanager
async def running_nodes(root: Path, count=1, settings=None, *, offers_channels=True):
    """Yield the members of a new cluster; one node has no address."""
    host = IPv4Address("127.64.0.0") + os.getpid()
    flags = {"server.listen": f"{host}:0", "server.nodes": count, "device.count": 1}
    config = load_config(None, flags={"test": flags | (settings or {})})
    (local_cluster if count > 1 else bootstrap).prepare(config, root, WORLD)
    folders = [DataFolder(root).node(at).root for at in range(count)] if count > 1 else [root]
    async with AsyncExitStack() as stack:
        # Writers share this thread, and their disk reads would count as misses of the readers.
        stack.enter_context(patch.object(CachedReads, "end"))
        indexes = stack.enter_context(closing(_Indexes()))
        disks = await stack.enter_async_context(trio.open_nursery())
        stack.callback(disks.cancel_scope.cancel)
        members = [await _start(stack, disks, data, config, indexes) for data in folders]
        async with trio.open_nursery() as nursery:
            for member, data in zip(members, folders, strict=True):
                nursery.start_soon(member.native.run)
                nursery.start_soon(member.poll)
                if count > 1:
                    settings = with_node_certificate(config, data, WORLD)
                    context = _context(settings, data)
                    nursery.start_soon(_serve, member, context, offers_channels)
            for member in members:
                await until(partial(_is_up, member, offers_channels))
            yield members
            nursery.cancel_scope.cancel()


def _is_up(member, has_channels):
    replicas = member.node.replicas.values()
    is_connected = all(one.is_reachable and getattr(one, "is_writable", True) for one in replicas)
    return is_connected and (not has_channels or member.is_ready())


def flip(path, offset):
    with path.open("r+b") as file:
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, offset)[0] ^ 4]), offset)


def evict(path):
    with path.open("rb") as file:
        os.fsync(file.fileno())
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def ranges(size_bytes, count=6):
    draw = random.Random(size_bytes)
    edges = [one for one in (0, 1, 65535, 65536, 262144, 524288, MIB) if one < size_bytes]
    for _ in range(count):
        ends = (draw.choice([*edges, size_bytes, draw.randint(0, size_bytes)]) for _ in "ab")
        yield tuple(sorted(ends))


async def check(member, bucket, name, data, version=None):
    record, whole = await member.get(bucket, name, version)
    assert record[:-1] == (await member.store.object(bucket, name, version))[:-1]
    assert whole == data
    for start, stop in ranges(len(data)):
        assert (await member.get(bucket, name, version, start, stop))[1] == data[start:stop]


async def put_multipart(member, bucket, name, sizes):
    segments = []
    parts = await member.container(
        f"{bucket.name}-parts", member.store.policies.name_of(bucket.policy)
    )
    data = [data_of(size, at) for at, size in enumerate(sizes)]
    for at, part in enumerate(data, 1):
        one = await member.put(parts, f"{name}/{at}", part)
        segments.append(Segment(at, parts.name, one.name, one.write_id, len(part), one.etag))
    await member.store.put_composite(
        bucket, name, PLAIN, Manifest(segments).pack(), size_bytes=sum(sizes), etag="e-3"
    )
    return parts, b"".join(data)
