"""The compute agent's files in the data folder."""

from __future__ import annotations

from pathlib import Path

from atoll.world import Disk, read_file

DEFAULT_DRIVER = "qemu"
_NAME_SIZE_BYTES_MAX = 256


def guests_folder(data: Path) -> Path:
    """Return the folder that contains one subfolder per guest."""
    return data / "compute" / "guests"


def shutdown_socket(data: Path) -> Path:
    """Return the socket on which the agent accepts requests to shut down all guests."""
    return data / "compute" / "shutdown"


def watchdog_lock(data: Path) -> Path:
    """Return the lock file that the running watchdog holds."""
    return data / "compute" / "watchdog.lock"


def driver_of_guests(disk: Disk, data: Path) -> str | None:
    """Return the name of the driver that started this host's guests, or None if it has none."""
    if not disk.entries(guests_folder(data)):
        return None
    try:
        return read_file(disk, data / "compute" / "driver", _NAME_SIZE_BYTES_MAX).decode()
    except FileNotFoundError:
        return DEFAULT_DRIVER


def record_driver(disk: Disk, data: Path, name: str) -> None:
    """Record the name of the driver that starts guests from now on."""
    disk.replace(data / "compute" / "driver", name.encode())
