"""Runs `qemu-img` on untrusted images.

It runs with limits on time, memory and file size, without privileges or network, and sees only the
system's programs and one folder. If the agent is root, it runs as a user who owns nothing else.
"""

from __future__ import annotations

import json
import os
import sys
from pathlib import Path

from volume.agent import landlock
from volume.driver.files.program import run
from volume.driver.interface import DriverError

DEADLINE_S = 3600.0
CPU_S_MAX = 1800
MEMORY_BYTES_MAX = 2**31
OPEN_FILES_MAX = 64
USER = 1_900_100_000
"""An unused uid: systemd allocates none above 1879048191, and guests' uids are lower than this."""

QEMU_FORMATS = {"qcow2": "qcow2", "vmdk": "vmdk", "vhd": "vpc", "vhdx": "vhdx", "vdi": "vdi"}
"""QEMU's name for each image format that needs conversion."""
_BASED = frozenset(("qcow2", "vmdk"))
"""The formats that can have a backing file."""
_ENVIRONMENT = ("env", "-i", "PATH=/usr/local/bin:/usr/bin:/bin")
_JAIL = """set -e
mount -t tmpfs -o mode=755 none /dev
cd /dev
for name in usr bin lib lib64; do
    if [ -d /$name ]; then mkdir $name; mount --bind -o ro /$name $name; fi
done
mkdir job
mount --no-canonicalize --bind /proc/self/fd/3 job
exec unshare --root=. --wd=/job -- "$@" 3<&-
"""
"""Builds a root file system in a private mount namespace; descriptor 3 is the working folder."""


class UnconfinedError(DriverError):
    """The kernel supports neither namespaces nor Landlock."""


async def to_raw(image: Path, disk_format: str, disk: Path, size_bytes_max: int) -> None:
    """Write the content of an inspected image to a raw file beside it.

    Raises:
        DriverError: it is damaged, or exceeds a limit.
    """
    file = {"driver": "file", "filename": image.name, "locking": "off"}
    source: dict[str, object] = {"driver": QEMU_FORMATS[disk_format], "file": file}
    if disk_format in _BASED:
        source["backing"] = None
    arguments = ("qemu-img", "convert", "-O", "raw", f"json:{json.dumps(source)}", disk.name)
    try:
        await run_confined(*arguments, folder=image.parent, size_bytes_max=size_bytes_max)
    except UnconfinedError:
        raise
    except DriverError as error:
        reason = str(error).rpartition(": ")[2]
        raise DriverError(f"The image cannot be read: {reason}") from error
    if disk.is_symlink() or not disk.is_file():
        raise DriverError("The image's conversion left no plain file.")


async def from_raw(disk: Path, disk_format: str, image: Path) -> None:
    """Convert a raw file to another format without probing its content; raises DriverError."""
    exact = ("-o", "force_size=on") if disk_format == "vhd" else ()
    formats = ("-f", "raw", "-O", QEMU_FORMATS[disk_format], *exact)
    await run("qemu-img", "convert", *formats, disk, image, deadline_s=DEADLINE_S)


async def run_confined(*arguments: str, folder: Path, size_bytes_max: int) -> None:
    """Run a program with access to one folder only; raises DriverError if it fails."""
    is_root = os.geteuid() == 0
    jail = await _find_jail(folder, is_root=is_root)
    rights = ["--no-new-privs", *(["--bounding-set=-all"] if is_root or "unshare" in jail else [])]
    if is_root:
        _chown(folder)
        rights += [f"--reuid={USER}", f"--regid={USER}", "--clear-groups"]
    limits = ("--core=0", f"--as={MEMORY_BYTES_MAX}", f"--cpu={CPU_S_MAX}")
    sizes = (f"--fsize={size_bytes_max}", f"--nofile={OPEN_FILES_MAX}")
    command = (
        *_ENVIRONMENT,
        *jail,
        "prlimit",
        *limits,
        *sizes,
        "--",
        "setpriv",
        *rights,
        "--",
        *arguments,
    )
    await run(*command, folder=folder, deadline_s=DEADLINE_S)


async def _find_jail(folder: Path, *, is_root: bool) -> tuple[str, ...]:
    """Return the command prefix that confines a program: by namespaces, or else by Landlock."""
    namespaces = ("unshare", "--net", "--ipc", "--mount", *(() if is_root else ("-r",)))
    reasons = []
    for jail in (
        (*namespaces, "sh", "-c", f"exec 3<.\n{_JAIL}", "sh"),
        (sys.executable, "-I", "-S", landlock.__file__),
    ):
        try:
            await run(*_ENVIRONMENT, *jail, "true", folder=folder, deadline_s=DEADLINE_S)
            return jail
        except DriverError as error:
            reasons.append(str(error))
    raise UnconfinedError(
        "This host takes only raw images: converting others needs namespaces or Landlock "
        f"({'; '.join(reasons)})."
    )


def _chown(folder: Path) -> None:
    for path in (folder, *folder.iterdir()):
        os.chown(path, USER, USER)
