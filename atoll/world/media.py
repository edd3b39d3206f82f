"""Asks Linux whether the disk below a path is a rotating one."""

from __future__ import annotations

import os
from pathlib import Path

BLOCK_DEVICES = Path("/sys/dev/block")


def is_rotational(path: Path, block_devices: Path = BLOCK_DEVICES) -> bool | None:
    """Tell whether a path, which need not exist yet, is on a rotating disk.

    Returns:
        None if its file system has no single block device, as with Btrfs, ZFS, NFS and tmpfs.
    """
    try:
        number = next(one for one in (path, *path.absolute().parents) if one.exists()).stat().st_dev
        device = (block_devices / f"{os.major(number)}:{os.minor(number)}").resolve()
        disk = device.parent if (device / "partition").exists() else device
        return (disk / "queue" / "rotational").read_bytes().strip() == b"1"
    except OSError:
        return None
