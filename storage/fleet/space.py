"""Checks that the devices which receive data in a change of the rings have space for it. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import dataclass

from atoll.console import format_size
from storage.device.space import DeviceSpace


@dataclass(frozen=True, slots=True)
class Fullness:
    """The file system of a device, before and after a change.

    Attributes:
        used_bytes_after: exceeds `total_bytes` if the data does not fit at all.
    """

    device: int
    total_bytes: int
    used_bytes: int
    used_bytes_after: int


def predict_fullness(
    incoming: Mapping[int, int], outgoing: Mapping[int, int], spaces: Mapping[int, DeviceSpace]
) -> list[Fullness]:
    """Return how full each device is, and will be once it has received and given up its bytes."""
    received, freed = _by_file_system(incoming, spaces), _by_file_system(outgoing, spaces)
    predictions = []
    for number, space in sorted(spaces.items()):
        used_bytes = space.total_bytes - space.free_bytes
        after_bytes = max(0, used_bytes + received[space.file_system] - freed[space.file_system])
        predictions.append(Fullness(number, space.total_bytes, used_bytes, after_bytes))
    return predictions


def find_shortage(
    incoming: Mapping[int, int],
    outgoing: Mapping[int, int],
    spaces: Mapping[int, DeviceSpace],
    new: Collection[int] = (),
) -> str:
    """Return which device lacks the space for an operator's change, as a sentence; empty if none.

    This is more lenient than `find_overfull`, because it must not refuse the change that relieves a
    full cluster: a file system that loses data is never short, and a `new` device may become nearly
    full.
    """
    received, freed = _by_file_system(incoming, spaces), _by_file_system(outgoing, spaces)
    for number, space in sorted(spaces.items()):
        received_bytes = received[space.file_system]
        growth_bytes = received_bytes - freed[space.file_system]
        if not incoming.get(number) or growth_bytes < 0:
            continue
        after = space._replace(free_bytes=space.free_bytes - growth_bytes)
        if received_bytes > space.available_bytes:  # old copies are removed only at the end
            outcome = "run out of space"
        elif growth_bytes and after.is_nearly_full and number not in new:
            outcome = "be nearly full"
        else:
            continue
        return (
            f"device {number} would {outcome}, because its file system would receive "
            f"{format_size(received_bytes)} and has {format_size(space.available_bytes)} of "
            f"{format_size(space.total_bytes)} available"
        )
    return ""


def _by_file_system(sizes: Mapping[int, int], spaces: Mapping[int, DeviceSpace]) -> Counter[str]:
    totals: Counter[str] = Counter()
    for number, space in spaces.items():
        totals[space.file_system] += sizes.get(number, 0)
    return totals


def find_overfull(incoming: Mapping[int, int], spaces: Mapping[int, DeviceSpace]) -> str:
    """Return which device a change would leave nearly full, as a sentence; empty if none.

    Args:
        incoming: how many bytes each device receives. Devices that share a file system add up.
        spaces: by device; one that is missing is not checked.
    """
    receivers = sorted(one for one in incoming if incoming[one] and one in spaces)
    totals = _by_file_system(incoming, spaces)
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
