"""Reports what a rebalance changed, or would change, by comparing the tables before and after."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from ring.device import Device
from ring.limits import NO_DEVICE
from ring.report import balance, dispersion
from ring.table import Flags, Table, count_replicas, device_flags, device_loads, with_rows


@dataclass(frozen=True, slots=True, kw_only=True)
class RebalanceReport:
    """What a rebalance did, or would do.

    Attributes:
        replicas: copies of a partition now, on average.
        replicas_wanted: copies of a partition after further rebalances.
        partitions_moved: partitions that got a device that they did not have before; all on the
            first rebalance.
        replicas_moved: replicas that moved from one device to another; at most one per partition.
        replicas_placed: new replicas.
        replicas_dropped: replicas removed because fewer are wanted.
        replicas_waiting: replicas on a device that should be empty; a later rebalance moves them.
        devices_removed: ids of the devices that were removed from the ring.
        balance: largest deviation of a device from its share, in percent.
        dispersion: percent of replicas that are closer together than the topology demands.
        required_overload: the overload that would let the replicas disperse as widely as possible.
    """

    version: int
    replicas: float
    replicas_wanted: float
    partitions_moved: int
    replicas_moved: int
    replicas_placed: int
    replicas_dropped: int
    replicas_waiting: int
    devices_removed: tuple[int, ...]
    balance: float
    dispersion: float
    required_overload: float


@dataclass(frozen=True, slots=True, kw_only=True)
class Preview:
    """What the next rebalance with the same seed and time would do.

    Attributes:
        report: the report of that rebalance.
        bytes_moved: bytes sent over the network, for all replicas that get a new device.
        seconds: time until the busiest device has sent and received everything; 0 if no rate was
            given.
        copies_min: the smallest number of copies of any partition that stay in place. A moving copy
            is served by its old device until the new one is filled. If the old device is lost
            before that, as a leaving device may be, only these copies remain.
    """

    report: RebalanceReport
    bytes_moved: int
    seconds: float
    copies_min: int


def changed_partitions(before: Table, after: Table) -> Flags:
    """Tell which partitions have a replica that moved, was added or was removed."""
    rows = max(len(before), len(after))
    changed: Flags = (with_rows(before, rows) != with_rows(after, rows)).any(axis=0)
    return changed


def report_rebalance(
    before: Table,
    after: Table,
    devices: Sequence[Device | None],
    *,
    version: int,
    replicas_wanted: float,
    devices_removed: tuple[int, ...],
    required_overload: float,
) -> RebalanceReport:
    """Return the report of a rebalance.

    Args:
        before: the table before it; without rows for the first rebalance.
        after: the table after it.
        devices: the remaining devices.
        version: the ring's new version.
        replicas_wanted: copies of a partition after further rebalances.
        devices_removed: ids of removed devices.
        required_overload: as given by the plan.
    """
    old = with_rows(before, len(after))
    existed = old != NO_DEVICE
    came = _arrivals(before, after)
    idle = device_flags(device for device in devices if device and not device.weight)
    return RebalanceReport(
        version=version,
        replicas=count_replicas(after) / after.shape[1],
        replicas_wanted=replicas_wanted,
        partitions_moved=int(came.any(axis=0).sum()),
        replicas_moved=int((came & existed).sum()),
        replicas_placed=int((came & ~existed).sum()),
        replicas_dropped=count_replicas(before) - int((existed & (after != NO_DEVICE)).sum()),
        replicas_waiting=int(idle[after].sum()),
        devices_removed=devices_removed,
        balance=balance(after, devices),
        dispersion=dispersion(after, devices).percent,
        required_overload=required_overload,
    )


def preview_change(
    before: Table,
    after: Table,
    devices: Sequence[Device | None],
    report: RebalanceReport,
    *,
    partition_bytes: int,
    device_rate: float,
) -> Preview:
    """Return the cost of a rebalance.

    Args:
        before: the current table.
        after: the table that the rebalance would make.
        devices: the current devices.
        report: the report of the rebalance.
        partition_bytes: what one replica of a partition holds, on average.
        device_rate: bytes per second that a device sends or receives for it; 0 if unknown.
    """
    came = _arrivals(before, after)
    old = with_rows(before, len(after))
    sent, received = device_loads(old[came]), device_loads(after[came])
    busiest = int(np.maximum(sent, received).max())
    leaving = device_flags(device for device in devices if device and device.leaving)
    stays = (old == after) & (old != NO_DEVICE) & ~leaving[old]
    return Preview(
        report=report,
        bytes_moved=int(came.sum()) * partition_bytes,
        seconds=busiest * partition_bytes / device_rate if device_rate else 0.0,
        copies_min=int(np.count_nonzero(stays, axis=0).min()),
    )


def _arrivals(before: Table, after: Table) -> Flags:
    """Return for each replica whether it gets a device that its partition did not have before."""
    arrivals: Flags = (after != NO_DEVICE) & (after != with_rows(before, len(after)))
    return arrivals
