"""Recognizes disks that are mounted at each other's folders, by their descriptions."""

from __future__ import annotations

import json
import re
import threading
from collections import Counter
from collections.abc import Collection
from contextlib import suppress

from atoll.errors import RefusedError
from atoll.world import World
from storage.data_folder import StorageFolder
from storage.device.folder import DeviceFolder

PATIENCE_S = 2.0
_UNREADABLE = -1


def locate_devices(
    world: World, folder: StorageFolder, cluster_id: str, numbers: Collection[int]
) -> list[str]:
    """Record where each device is mounted; return a note about each one that is out of place.

    Devices only ever swap folders, so a missing one gets a folder that no other one uses.

    Args:
        numbers: this node's devices. Other disks are ignored.
    """
    before, contents = folder.mount_points(), _read_numbers(world, folder, cluster_id)
    points, claims = dict(before), Counter(contents.values())
    for point, number in contents.items():
        # This may be a copy or a replaced disk, unless the real one is certainly nowhere else.
        is_unique = claims[number] == 1 and contents.get(before.get(number, number)) != _UNREADABLE
        if number in numbers and is_unique:
            displaced = next((other for other, at in points.items() if at == point), point)
            points[displaced], points[number] = points.get(number, number), point
    points = {number: point for number, point in sorted(points.items()) if number != point}
    if points != before:
        world.disk.replace(folder.mounts, json.dumps({"version": 1, "devices": points}).encode())
    return [
        f"Device {number} is mounted at devices/d{point}, and is used there."
        for number, point in points.items()
        if number in numbers and contents.get(point) == number
    ]


def _read_numbers(world: World, folder: StorageFolder, cluster_id: str) -> dict[int, int]:
    """Return N → the device in the folder dN. A hanging disk must not block the start."""
    names = [*filter(re.compile(r"d(0|[1-9][0-9]*)").fullmatch, world.disk.entries(folder.devices))]
    contents = {int(name[1:]): _UNREADABLE for name in names}

    def read(name: str) -> None:
        with suppress(RefusedError):  # its disk process reports that
            description = DeviceFolder(world.disk, folder.devices / name).read()
            if description is not None and description.cluster_id == cluster_id:
                contents[int(name[1:])] = description.number
            else:
                del contents[int(name[1:])]

    threads = [threading.Thread(target=read, args=(name,), daemon=True) for name in names]
    for thread in threads:
        thread.start()
    deadline_s = world.clock.monotonic_s() + PATIENCE_S
    for thread in threads:
        thread.join(max(0.0, deadline_s - world.clock.monotonic_s()))
    return dict(sorted(contents.copy().items()))
