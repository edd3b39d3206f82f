"""File systems and mounts, through the host's programs. Functions raise CsiError."""

from __future__ import annotations

import os
import re
from collections.abc import Awaitable, Callable, Container
from pathlib import Path
from typing import Final, NamedTuple

import trio

from storage.csi.arguments import FILE_SYSTEMS
from storage.csi.errors import CsiError

DEADLINE_S: Final = 600.0
XFS_BYTES_MIN: Final = 300 * 2**20
_MKFS: Final = {
    "ext4": ("mkfs.ext4", "-q", "-b", "4096", "-m", "0", "-E", "nodiscard"),
    "xfs": ("mkfs.xfs", "-q", "-s", "size=4096", "-K"),
}
_NO_SIGNATURE: Final = 2


class Mount(NamedTuple):
    """A mounted file system, or with `is_block`, a device node that is bound to a file."""

    device: str
    fs_type: str
    is_read_only: bool
    is_block: bool
    flags: tuple[str, ...]


async def run(*command: str | Path, statuses: Container[int] = (0,)) -> str:
    """Return a program's output, if it exits with one of these statuses. On cancel: it is ended."""
    with trio.move_on_after(DEADLINE_S):
        done = await trio.run_process(
            command, capture_stdout=True, capture_stderr=True, check=False
        )
        if done.returncode in statuses:
            return done.stdout.decode(errors="replace").strip()
        reason = " ".join((done.stderr or done.stdout).decode(errors="replace").split())[:500]
        raise CsiError("INTERNAL", f"{command[0]} failed with status {done.returncode}: {reason}")
    raise CsiError("DEADLINE_EXCEEDED", f"{command[0]} did not finish within {DEADLINE_S:g} s")


def find(path: Path) -> Mount | None:
    """Return the topmost mount at a path, without touching it: its device may hang."""
    resolved = os.fsencode(path.parent.resolve() / path.name)
    escaped = re.sub(rb"[ \t\n\\]", lambda match: b"\\%03o" % match[0][0], resolved)
    for line in reversed(Path("/proc/self/mountinfo").read_bytes().rstrip().split(b"\n")):
        _, _, _, root, target, flags, *rest = line.split(b" ")
        if target == escaped:
            fs_type, source, *_ = map(os.fsdecode, rest[rest.index(b"-") + 1 :])
            is_block = fs_type in ("devtmpfs", "tmpfs")
            device = f"/dev{os.fsdecode(root)}" if is_block else source
            mode, *others = flags.decode().split(",")
            return Mount(device, fs_type, mode == "ro", is_block, tuple(others))
    return None


async def bind(source: str, target: Path, *, is_read_only: bool) -> None:
    """Mount a device node or a mounted file system at a second path, with the same flags."""
    options = ["bind"]
    if is_read_only:  # this takes a remount, which clears each flag that it does not name
        mount = find(Path(source))
        options += ["ro", *(mount.flags if mount else ())]
    await run("mount", "-o", ",".join(options), "--", source, target)


async def unmount(path: Path, *flags: str) -> None:
    """Remove all mounts at a path."""
    while find(path):
        await run("umount", "--no-canonicalize", *flags, path.parent.resolve() / path.name)


def size_of(device: str) -> int:
    """Return a block device's size in bytes."""
    return 512 * int(Path("/sys/block", Path(device).name, "size").read_text())


def is_read_only(device: str) -> bool:
    """Return whether a block device refuses writes."""
    return bool(int(Path("/sys/block", Path(device).name, "ro").read_text()))


async def ensure_file_system(
    device: str, fs_type: str, has_data: Callable[[], Awaitable[bool]]
) -> str:
    """Return the type of a device's file system. Only a blank device is ever formatted."""
    probe = ("blkid", "--probe", "--output=value", "--match-tag=TYPE", device)
    if existing := await run(*probe, statuses=(0, _NO_SIGNATURE)):
        if existing not in (allowed := (fs_type,) if fs_type else FILE_SYSTEMS):
            message = f"the volume contains {existing}, not {' or '.join(allowed)}"
            raise CsiError("FAILED_PRECONDITION", message)
        return existing
    # blkid also finds nothing if it cannot read the device, or if the superblock is damaged.
    if await has_data():
        message = "the volume has data but no file system; it will not be formatted"
        raise CsiError("FAILED_PRECONDITION", message)
    if is_read_only(device):
        raise CsiError("FAILED_PRECONDITION", "the volume is read-only, and has no file system")
    fs_type = fs_type or ("xfs" if size_of(device) >= XFS_BYTES_MIN else "ext4")
    await run(*_MKFS[fs_type], device)
    return fs_type


async def grow(path: Path) -> None:
    """Extend the file system at a path, if it is writable and its device has become larger."""
    mount = find(path)
    if mount is None or mount.is_read_only or mount.is_block:
        return
    if mount.fs_type == "xfs":
        report = await run("xfs_io", "-r", "-c", "statfs", path)
        if _is_smaller(mount.device, report, "geom.bsize =", "geom.datablocks ="):
            await run("xfs_growfs", "-d", path)
    else:
        report = await run("env", "LC_ALL=C", "dumpe2fs", "-h", mount.device)
        if _is_smaller(mount.device, report, "Block size:", "Block count:"):
            await run("resize2fs", mount.device)


def _is_smaller(device: str, report: str, size_label: str, count_label: str) -> bool:
    """Return whether a device has more blocks than a report on its file system gives."""
    numbers = dict(re.findall(r"^(.+?) +(\d+)$", report, re.MULTILINE))
    if size_label not in numbers or count_label not in numbers:
        raise CsiError("INTERNAL", f"cannot read the size of the file system on {device}")
    return int(numbers[count_label]) < size_of(device) // int(numbers[size_label])
