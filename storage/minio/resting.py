"""The settings with which the image uses little memory, and lets its disks sleep."""

from __future__ import annotations

import os
import stat
from contextlib import suppress
from pathlib import Path
from typing import Final

from blake3 import blake3

from atoll.metrics.publishing import PROCESS_BYTES
from atoll.world import DiskError, real_world
from atoll.world.cgroups import default_workers

SHARED_MEMORY: Final = Path("/dev/shm")  # noqa: S108 - the folder's owner is checked
OTHER_PROCESSES_MAX: Final = 16
"""An allowance for the processes that are not workers."""


def resting_settings(data: Path) -> dict[str, object]:
    """Return the settings for a data folder. Without shared memory, metrics stay on the disk."""
    settings: dict[str, object] = {"supervisor.save_memory": True}
    # Containers may share the memory, and yet have different volumes at the same path.
    with suppress(OSError, DiskError):
        volume = next(path for path in data.absolute().parents if path.exists()).stat()
        name = blake3(f"{volume.st_dev} {volume.st_ino} {data}".encode()).hexdigest(8)
        folder = SHARED_MEMORY / f"atoll-metrics-{name}"
        needed_bytes = (default_workers() + OTHER_PROCESSES_MAX) * PROCESS_BYTES
        if folder.exists() or real_world().disk.free_bytes(SHARED_MEMORY) >= needed_bytes:
            with suppress(FileExistsError):
                folder.mkdir(0o700)
            status = folder.lstat()
            owners = (os.geteuid(), data.stat().st_uid if data.exists() else None)
            if stat.S_ISDIR(status.st_mode) and status.st_uid in owners:
                settings["metrics.folder"] = str(folder)
    return settings
