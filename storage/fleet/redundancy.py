"""Checks whether a cluster's layout survives a failure, and leaves space to repair it. Pure.

Each check returns the problem and its remedy, or an empty string. Nodes with the same host
address count as one machine.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from typing import Any

from atoll.console import format_size
from storage.device.space import FREE_RATIO_MIN
from storage.placement.node_file import rpc_address
from storage.placement.rings import Rings
from storage.proxy.agreement.quorum import majority

Devices = Sequence[Mapping[str, Any]]
"""The devices of `storage.fleet.status.fleet_status`."""


def check_machines(rings: Rings) -> str:
    """Check that every partition stays readable and writable without any one machine."""
    hosts = {number: _host(rpc_address(device)) for number, device in rings.devices.items()}
    if (count := len(set(hosts.values()))) < 3:
        return f"a majority needs devices on 3 machines to survive a failure, not on {count}"

    def survivors(numbers: Sequence[int]) -> int:
        counts = Counter(hosts[number] for number in numbers if number in hosts)
        return counts.total() - max(counts.values(), default=0)

    placement = rings.placement()
    names = ["listings", "accounts", *(f"policy {policy.name}" for policy in rings.policies.all)]
    for name, table in zip(names, placement.voters_of_all(), strict=True):
        if any(survivors(voters) < majority(len(voters)) for voters in set(table)):
            return f"one machine's failure leaves {name} without a majority; add copies or zones"
    for policy in placement.erasure_policies:
        left = min(map(survivors, zip(*rings.by_name[policy.ring_name].rows, strict=True)))
        if left < policy.acknowledged_min:
            return (
                f"one machine's failure leaves {left} fragments of policy {policy.name}, which "
                f"reads with {policy.data_count} and writes {policy.acknowledged_min}; add machines"
            )
    return ""


def check_disks(devices: Devices) -> str:
    """Check that no two devices share a file system."""
    for host, disks in _file_systems(devices).items():
        for sharing in disks.values():
            if len(sharing) > 1:
                numbers = ", ".join(str(device["device"]) for device in sharing)
                return f"devices {numbers} on {host} share a file system; give each its own disk"
    return ""


def check_spare_capacity(rings: Rings, devices: Devices) -> str:
    """Estimate whether the largest machine can be rebuilt, ignoring zones and device classes.

    Without a spare machine, only a disk can be rebuilt, on the other disks of its machine.
    """
    sizes, used = {}, {}
    for host, file_systems in _file_systems(devices).items():
        disks = [sharing[0] for sharing in file_systems.values()]
        sizes[host] = [disk["total_bytes"] for disk in disks]
        used[host] = sum(disk["total_bytes"] - disk["available_bytes"] for disk in disks)
    if len(sizes) > max(policy.width for policy in rings.policies.all):
        machines = [sum(of_host) for of_host in sizes.values()]
        return _shortfall("the largest machine", machines, sum(used.values()))
    problems = (
        _shortfall(f"the largest disk of {host}", sizes[host], used[host])
        for host in sizes
        if len(sizes[host]) > 1
    )
    return next(filter(None, problems), "")


def _shortfall(part: str, sizes_bytes: Sequence[int], used_bytes: int) -> str:
    missing = used_bytes - int((1 - FREE_RATIO_MIN) * (sum(sizes_bytes) - max(sizes_bytes)))
    if missing <= 0:
        return ""
    return f"rebuilding {part} needs {format_size(missing)} more; add disks, or delete data"


def _file_systems(devices: Devices) -> dict[str, dict[str, list[Mapping[str, Any]]]]:
    """Group the devices that are in use and report their space, by machine and file system."""
    hosts: dict[str, dict[str, list[Mapping[str, Any]]]] = defaultdict(dict)
    for device in devices:
        if device["total_bytes"] and device["weight"]:
            name = device["file_system"] or str(device["device"])
            hosts[_host(device["node"])].setdefault(name, []).append(device)
    return hosts


def _host(address: str) -> str:
    return address.rpartition(":")[0]
