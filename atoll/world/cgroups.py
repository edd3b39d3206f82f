"""Reads the CPU and memory limits of this process's control groups, of version 1 or 2."""

from __future__ import annotations

import math
import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

MEMORY_PER_WORKER_BYTES: Final = 512 * 2**20
"""Includes a share of the node's other processes."""
_ROOT: Final = Path("/")


def default_workers(root: Path = _ROOT) -> int:
    """Return one worker per core, or as many as the limits of a container or unit allow."""
    limits: list[float] = [len(os.sched_getaffinity(0))]
    for folder in _groups(root, "cpu"):
        match _numbers(folder, "cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"):
            case [quota, period]:
                limits.append(quota / period)
    for folder in _groups(root, "memory"):
        sizes = _numbers(folder, "memory.max", "memory.limit_in_bytes")
        limits += [size // MEMORY_PER_WORKER_BYTES for size in sizes]
    return max(1, math.ceil(min(limits)))


def _groups(root: Path, controller: str) -> Iterator[Path]:
    """Yield this process's group and its ancestors. A container sees its own group at the top."""
    for line in _read(root / "proc/self/cgroup").splitlines():
        _, controllers, name = line.split(":", 2)
        if not controllers or controller in controllers.split(","):
            mount = root / "sys/fs/cgroup" / (controller if controllers else "")
            group = Path(name.lstrip("/"))
            yield from (mount / folder for folder in (group, *group.parents))


def _numbers(folder: Path, *names: str) -> list[int]:
    """Return the numbers in some files, without "max" and -1, which mean that there is no limit."""
    return [int(word) for name in names for word in _read(folder / name).split() if word.isdigit()]


def _read(path: Path) -> str:
    with suppress(OSError):
        return os.fsdecode(path.read_bytes())
    return ""
