"""Keeps the native reader's view of the devices equal to the engine's, and returns its measures."""

from __future__ import annotations

import math
from typing import Any, Final

import trio
import xxhash

from atoll.log import get_logger
from native.store import DEVICES_MAX, Reader, Traffic
from storage.device.lmdb_index import LmdbIndex
from storage.model.index import IndexFailedError, IndexFullError
from storage.node.node import Node
from storage.node.read_channels import ReadChannels
from storage.replica.interface import Replica
from storage.replica.latencies import DeviceLatencies
from storage.replica.local import LocalReplica
from storage.rpc.remote import RemoteReplica

UPDATE_S_MIN: Final = 0.1
UPDATE_S_PER_DEVICE: Final = 0.001
"""The order of devices is updated less often in a large cluster, where that takes longer."""
log = get_logger()


class NativeDevices:
    """The devices of the cluster, as one process reads them natively.

    Attributes:
        local: the devices of this node, each with its `struct store_device`.
    """

    def __init__(self, node: Node, reader: Reader, channels: ReadChannels) -> None:
        self._node = node
        self._reader = reader
        self._channels = channels
        self._clock = node.store.world.clock
        self._replicas: dict[int, Replica] = {}
        self._unreadable: set[int] = set()
        self._update_at_s = -math.inf
        self.local: list[tuple[LocalReplica, Any]] = []

    def refresh(self) -> None:
        """Pass on at once whether a device may be used, and now and then in which order."""
        now_s = self._clock.monotonic_s()
        if now_s >= self._update_at_s or self._replicas != self._node.replicas:
            self._update_at_s = now_s + max(UPDATE_S_MIN, UPDATE_S_PER_DEVICE * len(self._replicas))
            self._update()
        for replica, device in self.local:
            if device.miss_us:
                replica.index_reads.end(now_s - device.miss_us / 1e6)
                device.miss_us = 0
            device.is_usable = replica.is_reachable
            device.is_cold = replica.index_reads.is_cold

    def expire(self) -> None:
        """Have the next `refresh` update everything."""
        self._update_at_s = -math.inf

    def _update(self) -> None:
        self._replicas = dict(self._node.replicas)
        numbers = [number for number in self._replicas if number < DEVICES_MAX]
        self._reader.device(max(numbers, default=0))  # first, because it moves the others
        self._reader.clear_devices()
        self.local = []
        for number in numbers:
            replica = self._replicas[number]
            if isinstance(replica, LocalReplica):
                self._add_local(replica)
            elif isinstance(replica, RemoteReplica):
                device = self._reader.device(number)
                device.id, device.is_usable = _hash(replica.device_id), replica.is_reachable
                device.channels = self._channels.pointers(replica.address)
        latencies = self._node.latencies
        self._exchange_measures(numbers, Traffic.RECORDS, latencies.index)
        self._exchange_measures(numbers, Traffic.PAYLOADS, latencies.payloads)

    def _add_local(self, replica: LocalReplica) -> None:
        opened = self._node.local.by_number.get(replica.number)
        if opened is None or replica.failed is not None or not isinstance(opened.index, LmdbIndex):
            return
        try:
            shared = opened.index.share()
        except (IndexFailedError, IndexFullError):
            return  # the engine's next read reports it
        if not self._reader.set_local(replica.number, shared, opened.folder.payloads.root):
            if replica.number not in self._unreadable:
                log.warning("cannot read a device natively; Python reads it", device=replica.number)
            self._unreadable.add(replica.number)
            return
        device = self._reader.device(replica.number)
        device.id = _hash(opened.device_id)
        self.local.append((replica, device))

    def _exchange_measures(self, numbers: list[int], kind: Traffic, table: DeviceLatencies) -> None:
        now_s = trio.current_time()
        meters = {number: self._reader.device(number).meters[kind] for number in numbers}
        for number, meter in meters.items():
            if meter.answers:
                table.meter(number).record(now_s - meter.wait_us / 1e6, now_s)
                table.count_requests(meter.answers)
            if meter.late_answers:
                table.meter(number).record_late(now_s - meter.patience_us / 1e6, now_s)
                table.count_hedges(meter.late_answers)
            meter.answers = meter.late_answers = 0
        ranked = table.ranked(numbers)
        ranks = {grade: rank for rank, grade in enumerate(sorted({one[:2] for one in ranked}))}
        # The voters of each name differ, so a device of middling speed stands for the spare.
        spare = ranked[len(ranked) // 2][3] if ranked else 0
        for tier_s, cost, _, number in ranked:
            patience_s = table.patience_s(number, spare, table.delay_s(number, spare, now_s))
            meters[number].rank = ranks[tier_s, cost]
            meters[number].patience_us = round(patience_s * 1e6)


def _hash(device_id: str) -> list[int]:
    return list(xxhash.xxh3_128_digest(device_id.encode()))
