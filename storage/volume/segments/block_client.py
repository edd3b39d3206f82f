"""The client of block reads: it finds files on devices, and keeps a channel to each device in use.

A device that is slow, silent or unreachable is avoided for a while. That is never an error here:
the caller learns which blocks are missing, and reads them through the store.
"""

from __future__ import annotations

import math
from array import array
from collections.abc import Sequence
from contextlib import aclosing, closing, suppress
from dataclasses import dataclass, field
from itertools import count
from typing import Final

import trio

from atoll.log import get_logger
from atoll.world.real import RealDisk
from native.blocks import (
    BlockChannel,
    BlockClient,
    DeviceFile,
    FinishedRead,
    LocationTable,
    ReadQueue,
)
from native.connection import NativeStream
from native.volume_log import find_damaged
from storage.volume.catalog.register import Copy
from storage.volume.cluster import Holders, Site
from storage.volume.errors import ERRORS
from storage.volume.segments.block_latency import BlockLatency
from storage.volume.segments.block_server import IDLE_S, LOCATE, SERVICE, BlockServer
from storage.volume.segments.copies import Copies

DEADLINE_S: Final = 1.0
"""A device hangs if it has answered none of its requests between two checks, this far apart."""
UPDATES: Final = 8
"""How often a channel in use is measured between two such checks."""
RETRY_S: Final = 2.0
RETRY_S_MAX: Final = 60.0
"""For a device that hangs again and again. The first time, it may only be busy."""

log = get_logger()


@dataclass(slots=True)
class _Device:
    channel: BlockChannel
    connecting: trio.Lock = field(default_factory=trio.Lock)
    stream: NativeStream | None = None
    retry_at: float = -math.inf
    backoff_s: float = RETRY_S


@dataclass(slots=True)
class _Request:
    finished: trio.Event = field(default_factory=trio.Event)
    result: FinishedRead | None = None


class Devices:
    """All devices of the cluster, as one process reads blocks from them."""

    def __init__(self, copies: Copies, nursery: trio.Nursery) -> None:
        self.client = BlockClient()
        self.is_native = isinstance(copies.world.disk, RealDisk)
        self.latency = BlockLatency(copies.cluster.latencies.blocks)
        self._copies = copies
        self._cluster = copies.cluster
        self._nursery = nursery
        self._server = BlockServer(copies)
        self._devices: dict[Site, _Device] = {}
        self._requests: dict[int, _Request] = {}
        self._cookies = count()
        self._queue: ReadQueue | None = None
        if self.is_native:
            nursery.start_soon(self._receive)
            nursery.start_soon(self._dispatch)

    def is_avoided(self, site: Site) -> bool:
        """Return whether a device is stalled or slow, or has failed recently."""
        if site in self._devices and self._devices[site].channel.is_stalled:
            return True
        return self._has_failed(site) or self.latency.is_slow(site.device)

    def bypassed(self, sites: Sequence[Site]) -> Site | None:
        """Return the nearest of some devices, if it is avoided."""
        nearest = min(sites, key=self._copies.distance, default=None)
        return nearest if nearest and self.is_avoided(nearest) else None

    def _has_failed(self, site: Site) -> bool:
        return site in self._devices and self._devices[site].retry_at > trio.current_time()

    async def find_copy(self, copies: Sequence[Copy]) -> DeviceFile | None:
        """Return the nearest copy of an open segment whose device can be read."""
        for copy in self._copies.nearest(copies):
            if await self._connect(copy.site):
                return self._file(copy.site, f"open/{copy.name}", 0)
        return None

    async def find_payload(self, holders: Holders) -> DeviceFile | None:
        """Return the nearest file with a payload or fragment whose device can be read."""
        for site in sorted(holders.sites, key=self._copies.distance):
            if not await self._connect(site):
                continue
            with suppress(*ERRORS), trio.move_on_after(DEADLINE_S) as deadline:
                reply = await self._cluster.call(site.node, LOCATE, (site.device, holders.name))
                if reply.value:
                    return self._file(site, *reply.value)
            if deadline.cancelled_caught:
                self._avoid_hung(site)
        return None

    async def read(self, table: LocationTable, places: array[int], data: bytearray) -> list[int]:
        """Read and verify blocks; return the indexes of those that are missing or damaged."""
        if table.read_cached(places, data):
            return find_damaged(data, places)
        if self._queue is None:
            return [index for index, place in enumerate(places) if place]
        request = self._requests[cookie := next(self._cookies)] = _Request()
        self._queue.start(table, cookie, places)
        while request.result is None:  # `_watch` enforces the deadline
            await request.finished.wait()
        memoryview(data)[:] = request.result.data
        return request.result.missing

    def _file(self, site: Site, name: str, offset: int) -> DeviceFile:
        is_local = site.node == self._cluster.node
        folder = self._cluster.folders().get(site.device) if is_local else None
        return DeviceFile(self._devices[site].channel, name, offset, folder)

    async def _connect(self, site: Site) -> bool:
        """Connect the channel to a device if necessary; return whether it can be used."""
        if site not in self._devices:
            self._devices[site] = _Device(BlockChannel(self.client))
        device = self._devices[site]
        if device.channel.is_connected:
            self.latency.update(site.device, device.channel, 0)
            return not self.is_avoided(site)
        async with device.connecting:
            if not device.channel.is_connected and not self.is_avoided(site):
                start_s = trio.current_time()
                try:
                    await self._nursery.start(self._run_channel, site)
                except (OSError, *ERRORS):
                    if trio.current_time() >= start_s + DEADLINE_S:
                        self._avoid_hung(site)
                    else:
                        device.retry_at = trio.current_time() + RETRY_S
        return device.channel.is_connected

    async def _open(self, site: Site) -> NativeStream:
        if site.node == self._cluster.node:
            return self._server.connect(site.device, self._nursery)
        if site.node in self._cluster.nodes() and (
            stream := await self._copies.channels.open(site.node, SERVICE, site.device)
        ):
            return stream
        raise ConnectionRefusedError(f"node {site.node} serves no block reads")

    async def _run_channel(self, site: Site, task_status: trio.TaskStatus[None]) -> None:
        device = self._devices[site]
        async with aclosing(await self._open(site)) as stream:
            device.channel.connect(stream)
            self.latency.update(site.device, device.channel, 0)
            device.stream = stream
            try:
                task_status.started()
                await self._watch(site, stream)
            finally:
                if device.stream is stream:  # otherwise it has failed, and has a successor
                    device.channel.disconnect()
                    device.stream = None

    async def _watch(self, site: Site, stream: NativeStream) -> None:
        """Return when a connection has failed, hangs, or is idle."""
        device, idle_s = self._devices[site], 0.0
        channel = device.channel
        while device.stream is stream and channel.is_connected and idle_s < IDLE_S:
            responses, was_waiting = channel.responses, channel.is_waiting
            updates = 1 if idle_s else UPDATES
            for _ in range(updates):
                before = channel.responses
                await trio.sleep(DEADLINE_S / updates)
                self.client.receive()  # it may be this process that was held up
                self.latency.update(site.device, channel, channel.responses - before)
            is_silent = channel.responses == responses
            if is_silent and was_waiting:
                self._avoid_hung(site)
                return
            idle_s = idle_s + DEADLINE_S if is_silent and not channel.is_waiting else 0.0

    def _avoid_hung(self, site: Site) -> None:
        if self._has_failed(site):
            return
        device, now_s = self._devices[site], trio.current_time()
        is_repeated = now_s < device.retry_at + RETRY_S_MAX
        device.backoff_s = min(4 * device.backoff_s, RETRY_S_MAX) if is_repeated else RETRY_S
        device.retry_at = now_s + device.backoff_s
        if device.backoff_s == RETRY_S_MAX:
            log.warning("a device does not answer block reads; will retry", **site._asdict())

    async def _receive(self) -> None:
        try:
            while True:
                await trio.lowlevel.wait_readable(self.client.descriptor())
                self.client.receive()
        finally:
            self.client.close_files()

    async def _dispatch(self) -> None:
        with closing(ReadQueue()) as queue:
            self._queue = queue
            try:
                while True:
                    await trio.lowlevel.wait_readable(queue.descriptor())
                    while read := queue.take():
                        request = self._requests.pop(read.cookie)
                        request.result = read
                        request.finished.set()
            finally:
                self._queue = None
