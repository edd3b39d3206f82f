"""Checks that the devices which receive data in a change of the rings have space for it. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from storage.device.space import DeviceSpace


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
