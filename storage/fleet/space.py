"""The space of all devices, from the reports of their nodes. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping

from storage.device.space import DeviceSpace
from storage.node.report import Report


def spaces_of(reports: Iterable[Report | None]) -> dict[int, DeviceSpace]:
    """Return the space of each running device that reports it."""
    roles = (one for report in reports if report is not None for one in report["roles"])
    disks = (one["status"] for one in roles if one["role"] == "disk" and one["phase"] == "running")
    return {int(one["device"]): space_in(one) for one in disks if one.get("total_bytes")}


def space_in(status: Report) -> DeviceSpace:
    """Return the space in the status of a disk process, which may be of an older version."""
    return DeviceSpace(
        status.get("file_system") or f"device {status.get('device')}",
        status.get("total_bytes", 0),
        status.get("free_bytes", 0),
        status.get("floor_bytes", 0),
    )


def find_overfull(incoming: Mapping[int, int], spaces: Mapping[int, DeviceSpace]) -> str:
    """Return which device a change would leave nearly full, as a sentence; empty if none.

    Args:
        incoming: how many bytes each device receives. Devices that share a file system add up.
        spaces: by device; one that is missing is not checked.
    """
    receivers = sorted(one for one in incoming if incoming[one] and one in spaces)
    totals: Counter[str] = Counter()
    for number in receivers:
        totals[spaces[number].file_system] += incoming[number]
    for number in receivers:
        space = spaces[number]
        added_bytes = totals[space.file_system]
        if space._replace(free_bytes=space.free_bytes - added_bytes).is_nearly_full:
            return (
                f"device {number} would become too full: its file system would receive "
                f"{added_bytes / 2**20:.0f} MiB, and has {space.available_bytes / 2**20:.0f} of "
                f"{space.total_bytes / 2**20:.0f} MiB available"
            )
    return ""
