"""Reads the CPU and memory limits of this process's control groups, of version 1 or 2."""

from __future__ import annotations

import math
import os
import re
from collections import Counter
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


def spare_memory_share(root: Path = _ROOT) -> float:
    """Return the share of memory that is unused, or only caches files that nobody reads again.

    It is the least of the shares of the machine and of each limited group; 0 if it is unknown.
    """
    machine = _fields(root / "proc/meminfo")
    shares = [(machine["MemFree:"] + machine["Inactive(file):"]) / max(machine["MemTotal:"], 1)]
    for folder in _groups(root, "memory"):
        if limits := _numbers(folder, "memory.max", "memory.high", "memory.limit_in_bytes"):
            used = sum(_numbers(folder, "memory.current", "memory.usage_in_bytes"))
            stat = _fields(folder / "memory.stat")
            inactive = stat["total_inactive_file"] or stat["inactive_file"]
            shares.append(1 - (used - inactive) / max(min(limits), 1))
    return min(shares)


def _fields(path: Path) -> Counter[str]:
    """Return the number that follows the first word of each line; 0 for other words."""
    lines = re.findall(r"^(\S+) +(\d+)", _read(path), re.MULTILINE)
    return Counter({name: int(number) for name, number in lines})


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
