"""What `atoll doctor` checks in the data folder of a store."""

from __future__ import annotations

import os
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from atoll.errors import RefusedError
from atoll.host.requirements import Condition
from atoll.world import Disk
from storage.device.folder import DeviceFolder


def conditions(disk: Disk, data: Path) -> Iterator[Condition]:
    """Yield a condition for each device whose index is on another disk."""
    if not os.access(data, os.R_OK | os.X_OK):
        return
    for root in sorted((*data.glob("devices/*"), *data.glob("node-*/devices/*"))):
        device = DeviceFolder(disk, root)
        try:
            description = device.read()
        except RefusedError:
            continue  # `atoll health` reports the device itself
        if description is not None and description.index_id:
            yield Condition(f"index disk of device {description.number}", partial(_problem, device))


def _problem(device: DeviceFolder) -> str:
    try:
        device.check_index(device.read())
    except RefusedError as error:
        return str(error)
    return ""
