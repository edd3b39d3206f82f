"""The series of MinIO's metrics (version 2) that alerts commonly use, with its names and labels."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple

import trio

from atoll.metrics.hot import Labels
from storage.fleet.status import FILLING, UP
from storage.minio.cluster import ClusterView
from storage.minio.errors import AdminError
from storage.minio.paths import METRICS_PAGES
from storage.minio.quotas import quota_bytes
from storage.model.errors import AccountMissingError, UnavailableError
from storage.model.listing import LIMIT_MAX, Entry, Query
from storage.model.policies import Policy
from storage.proxy.engine import Engine

PAGE_AGE_S_MAX: Final = 5.0
"""The metrics may be public, so a scrape must not cause reads of the store each time."""
_API_NAMES: Final = {
    "CreateMultipartUpload": "newmultipartupload",
    "DeleteObjects": "deletemultipleobjects",
    "ListObjects": "listobjectsv1",
    "UploadPart": "putobjectpart",
}
"""The operations whose name at MinIO is not just S3's in lower case."""
_REQUEST_COUNTERS: Final = {
    "s3_requests_total": None,
    "s3_requests_errors_total": ("4xx", "5xx"),
    "s3_requests_4xx_errors_total": ("4xx",),
    "s3_requests_5xx_errors_total": ("5xx",),
}
"""The classes of statuses that each counter includes; None for all."""
_ESCAPES: Final = str.maketrans({"\\": r"\\", '"': r"\"", "\n": r"\n"})

Device = Mapping[str, Any]


class Sample(NamedTuple):
    """A value, with its name after "minio_", and its labels besides `server`."""

    name: str
    value: int
    labels: Mapping[str, str] = {}


class Metrics:
    """The pages of one worker. Usage is that of one account."""

    def __init__(self, cluster: ClusterView, engine: Engine, account: str) -> None:
        self._cluster = cluster
        self._engine = engine
        self._account = account
        self._lock = trio.Lock()
        self._pages: dict[str, tuple[float, bytes]] = {}

    async def page(self, path: bytes) -> bytes:
        """Return a recent page in Prometheus' text format; raises AdminError or StoreError."""
        if (name := METRICS_PAGES.get(path)) is None:
            message = "Scrape /minio/v2/metrics/cluster, node or bucket, or Atoll's /-/metrics."
            raise AdminError(501, "NotImplemented", message)
        async with self._lock:
            expires_at, text = self._pages.get(name, (-math.inf, b""))
            if trio.current_time() >= expires_at:
                text = await self._render(name)
                self._pages[name] = trio.current_time() + PAGE_AGE_S_MAX, text
            return text

    async def _render(self, page: str) -> bytes:
        status = await self._cluster.status()
        nodes, devices = status["nodes"], status["devices"]
        own = next(node for node in nodes if self._cluster.address in ("", node["address"]))
        server = own["address"] if len(nodes) > 1 else own["listen"]
        if page == "bucket":
            return exposition(await self._bucket_samples(), server)
        online = sum("listen" in node for node in nodes)
        samples = [
            Sample("cluster_nodes_online_total", online),
            Sample("cluster_nodes_offline_total", len(nodes) - online),
            *request_samples(self._cluster.s3_requests()),
        ]
        if page == "node":
            samples += _node_samples([one for one in devices if one["node"] == own["address"]])
        else:
            is_healthy = await self._cluster.is_available(writes=True, without_this_node=False)
            samples += [
                Sample("cluster_health_status", is_healthy),
                *_drive_counts("cluster", devices),
                *capacity_samples(devices, self._engine.policies.default),
                *await self._usage_samples(),
            ]
        return exposition(samples, server)

    async def _usage_samples(self) -> list[Sample]:
        """Return the sums over all buckets. The account's counters also include their settings."""
        buckets = objects = size_bytes = 0
        try:
            page = await self._listing("")
            while page:
                rows = [row for _, row in page if row is not None]
                buckets += len(rows)
                objects += sum(row.objects for row in rows)
                size_bytes += sum(row.size_bytes for row in rows)
                page = await self._listing(page[-1].name) if len(page) == LIMIT_MAX else []
        except UnavailableError:  # now the alerts on nodes and drives matter most
            return []
        return [
            Sample("cluster_bucket_total", buckets),
            Sample("cluster_usage_object_total", objects),
            Sample("cluster_usage_total_bytes", size_bytes),
        ]

    async def _listing(self, marker: str) -> list[Entry]:
        try:
            return await self._engine.list_containers(self._account, Query(marker=marker))
        except AccountMissingError:
            return []

    async def _bucket_samples(self) -> list[Sample]:
        """Return the usage and quotas of the buckets in one page of the account's listing."""
        samples = []
        for name, row in await self._listing(""):
            bucket = await self._engine.container(self._account, name)
            if row is None or bucket is None:
                continue
            labels = {"bucket": name}
            samples.append(Sample("bucket_usage_total_bytes", row.size_bytes, labels))
            samples.append(Sample("bucket_usage_object_total", row.objects, labels))
            if quota := quota_bytes(bucket):
                samples.append(Sample("bucket_quota_total_bytes", quota, labels))
        return samples


def capacity_samples(devices: Iterable[Device], policy: Policy) -> Iterator[Sample]:
    """Yield the space of the online devices, and how much data of a policy fits into it."""
    online = list(filter(_is_online, devices))
    yield Sample("cluster_capacity_raw_total_bytes", _space(online, "total_bytes"))
    yield Sample("cluster_capacity_raw_free_bytes", _space(online, "free_bytes"))
    usable = [
        device
        for device in online
        if device["weight"] and not device["is_out"]
        if policy.device_class in ("", device["class"])
    ]
    data_count = policy.data_count if policy.is_erasure else 1
    for name, field in (("total", "total_bytes"), ("free", "available_bytes")):
        size_bytes = _space(usable, field) * data_count // policy.width
        yield Sample(f"cluster_capacity_usable_{name}_bytes", size_bytes)


def request_samples(counts: Mapping[Labels, float]) -> Iterator[Sample]:
    """Yield MinIO's counters, given the requests by operation and class of status."""
    for name, statuses in _REQUEST_COUNTERS.items():
        totals: Counter[str] = Counter()
        for (operation, status), count in counts.items():
            is_included = statuses is None or status in statuses
            totals[_API_NAMES.get(operation, operation.lower())] += int(count) if is_included else 0
        yield from (Sample(name, total, {"api": api}) for api, total in sorted(totals.items()))


def exposition(samples: Iterable[Sample], server: str) -> bytes:
    """Return samples in Prometheus' text format."""
    families: dict[str, list[str]] = {}
    for name, value, labels in samples:
        kind = "counter" if name in _REQUEST_COUNTERS else "gauge"
        lines = families.setdefault(name, [f"# TYPE minio_{name} {kind}\n"])
        pairs = {**labels, "server": server}.items()
        text = ",".join(f'{label}="{one.translate(_ESCAPES)}"' for label, one in pairs)
        lines.append(f"minio_{name}{{{text}}} {value:d}\n")
    return "".join(line for lines in families.values() for line in lines).encode()


def _node_samples(devices: list[Device]) -> Iterator[Sample]:
    yield from _drive_counts("node", devices)
    for device in filter(_is_online, devices):
        labels = {"drive": f"d{device['device']}"}
        total, free = device["total_bytes"], device["free_bytes"]
        yield Sample("node_drive_total_bytes", total, labels)
        yield Sample("node_drive_free_bytes", free, labels)
        yield Sample("node_drive_used_bytes", total - free, labels)


def _drive_counts(level: str, devices: list[Device]) -> Iterator[Sample]:
    online = sum(map(_is_online, devices))
    yield Sample(f"{level}_drive_total", len(devices))
    yield Sample(f"{level}_drive_online_total", online)
    yield Sample(f"{level}_drive_offline_total", len(devices) - online)


def _is_online(device: Device) -> bool:
    return device["state"] in (UP, FILLING)


def _space(devices: Iterable[Device], field: str) -> int:
    """Return the sum of a field, in which a file system with several devices counts once."""
    by_file_system = {one["file_system"] or one["device"]: int(one[field]) for one in devices}
    return sum(by_file_system.values())
