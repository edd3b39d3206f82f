"""Where the agent of a host keeps its things."""

from __future__ import annotations

from pathlib import Path

from atoll.world import Disk, read_file

DEFAULT_DRIVER = "qemu"
_NAME_SIZE_BYTES_MAX = 256


def guests_folder(data: Path) -> Path:
    """Return where guests are, one folder each, given the data folder."""
    return data / "compute" / "guests"


def shutdown_socket(data: Path) -> Path:
    """Return where the agent is asked to shut all guests down."""
    return data / "compute" / "shutdown"


def watchdog_lock(data: Path) -> Path:
    """Return what the watchdog holds for as long as it lives."""
    return data / "compute" / "watchdog.lock"


def driver_of_guests(disk: Disk, data: Path) -> str | None:
    """Return the name of the driver that has this host's guests; None where there is no guest."""
    if not disk.entries(guests_folder(data)):
        return None
    try:
        return read_file(disk, data / "compute" / "driver", _NAME_SIZE_BYTES_MAX).decode()
    except FileNotFoundError:
        return DEFAULT_DRIVER


def note_driver(disk: Disk, data: Path, name: str) -> None:
    """Keep the name of the driver that starts guests from now on."""
    disk.replace(data / "compute" / "driver", name.encode())
