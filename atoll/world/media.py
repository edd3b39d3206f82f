"""Asks Linux about the disk below a path."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

BLOCK_DEVICES = Path("/sys/dev/block")


def is_rotational(path: Path, block_devices: Path = BLOCK_DEVICES) -> bool | None:
    """Tell whether a path, which need not exist yet, is on a rotating disk.

    Returns:
        None if its file system has no single block device, as with Btrfs, ZFS, NFS and tmpfs.
    """
    try:
        return (_disk_of(path, block_devices) / "queue" / "rotational").read_bytes().strip() == b"1"
    except OSError:
        return None


def describe_disk(path: Path, block_devices: Path = BLOCK_DEVICES) -> dict[str, str]:
    """Return the `disk` below a path, such as /dev/sda, and its `model`, as far as Linux knows."""
    description = {}
    with suppress(OSError):
        disk = _disk_of(path, block_devices)
        description["disk"] = f"/dev/{disk.name}"
        description["model"] = (disk / "device" / "model").read_text(errors="replace").strip()
    return description


def _disk_of(path: Path, block_devices: Path) -> Path:
    number = next(one for one in (path, *path.absolute().parents) if one.exists()).stat().st_dev
    device = (block_devices / f"{os.major(number)}:{os.minor(number)}").resolve(strict=True)
    return device.parent if (device / "partition").exists() else device
