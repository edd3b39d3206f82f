"""Small or slow disks: ext4 on loop devices, and a cgroup that limits them. Needs a sandbox."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import mkdtemp

from benchmarks.load import NotInstalledError, Process, program

CGROUPS = Path("/sys/fs/cgroup")


@contextmanager
def mounted(image: Path, folder: Path, size_bytes: int) -> Iterator[Path]:
    """Mount an image, which is created if necessary. Nothing of its file system is cached."""
    if not image.exists():
        options = ("-q", "-m0", "-b4096", "-Elazy_itable_init=0,lazy_journal_init=0")
        command = [program("mkfs.ext4", "e2fsprogs"), *options, image, f"{size_bytes // 1024}k"]
        subprocess.run(list(map(str, command)), check=True, stdout=subprocess.DEVNULL)
    folder.mkdir(parents=True, exist_ok=True)
    subprocess.run(["mount", "-o", "loop,noatime", image, folder], check=True)
    try:
        yield folder
    finally:
        subprocess.run(["umount", folder], check=True)


def bypass_image_cache(folder: Path) -> None:
    """Keep the image of a mounted folder out of the page cache, and so from being read ahead."""
    name = Path("/sys/dev/block", _device(folder)).resolve().name
    subprocess.run(["losetup", "--direct-io=on", f"/dev/{name}"], check=True)


def operations(folder: Path) -> int:
    """Return how many reads and writes the device of a mounted folder has completed."""
    fields = Path("/sys/dev/block", _device(folder), "stat").read_text().split()
    return int(fields[0]) + int(fields[4])


def cgroup_version() -> int:
    """Return the version of the I/O controller; raises NotInstalledError if it is not enabled."""
    if (CGROUPS / "blkio").is_dir():
        return 1
    enabled = CGROUPS / "cgroup.subtree_control"
    if not enabled.exists() or "io" not in enabled.read_text().split():
        raise NotInstalledError(f"{enabled} does not list the controller io")
    return 2


@contextmanager
def throttle(folders: Sequence[Path], iops: int = 0) -> Iterator[Path]:
    """Yield a cgroup that limits reads and writes of each folder's device; it must end empty."""
    parent = CGROUPS / "blkio" if cgroup_version() == 1 else CGROUPS
    group = Path(mkdtemp(prefix="atoll-bench-", dir=parent))
    try:
        for folder in folders:
            set_limits(group, folder, iops)
        yield group
    finally:
        group.rmdir()


def set_limits(group: Path, folder: Path, iops: int = 0, bytes_per_s: int = 0) -> None:
    """Limit a cgroup's reads, and its writes, on the device of a folder; 0 means no limit."""
    device = _device(folder)
    for kind in ("read", "write"):
        for unit, limit in (("iops", iops), ("bps", bytes_per_s)):
            if cgroup_version() == 1:
                (group / f"blkio.throttle.{kind}_{unit}_device").write_text(f"{device} {limit}")
            else:
                (group / "io.max").write_text(f"{device} {kind[0]}{unit}={limit or 'max'}")


def move_children(group: Path) -> None:
    """Move all descendants of this process to a cgroup."""
    for process in Process(os.getpid()).family()[1:]:
        with suppress(ProcessLookupError):
            (group / "cgroup.procs").write_text(str(process.pid))


def _device(folder: Path) -> str:
    number = folder.stat().st_dev
    return f"{os.major(number)}:{os.minor(number)}"
