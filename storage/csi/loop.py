"""Loop devices. Each covers only the start of its file, so that it can grow later."""

from __future__ import annotations

import fcntl
import struct
from pathlib import Path
from typing import Final

import trio

from atoll.linux import kernel_version
from storage.csi import mounts
from storage.csi.errors import CsiError

# From <linux/loop.h>: two requests, and the size and one field of struct loop_info64.
_SET_STATUS, _GET_STATUS = 0x4C04, 0x4C05
_STATUS_BYTES: Final = 232
_SIZE_LIMIT_OFFSET: Final = 32
_RESIZE_KERNEL_MIN: Final = (5, 8)
"""Earlier kernels can discard a device's unwritten pages when its size limit changes."""


async def attach(file: Path, size_bytes: int, *, is_read_only: bool) -> str:
    """Return a new device for a file. With a size of 0, it covers the whole file."""
    # Kernels such as 6.1 use the cached size, which is 0 for a FUSE file that was just mounted.
    await mounts.run("stat", "--cached=never", file)
    flags = ["--direct-io=on", f"--sizelimit={size_bytes}", *(["--read-only"] * is_read_only)]
    return await mounts.run("losetup", "--find", "--show", *flags, file)


async def detach(device: str) -> None:
    """Free a device as soon as nobody has it open."""
    await mounts.run("losetup", "--detach", device)


async def resize(device: str, size_bytes: int) -> None:
    """Change the size of a device in use, which losetup cannot. On cancel: it may still change."""

    def set_size_limit() -> None:
        with Path(device).open("rb", buffering=0) as file:
            status = bytearray(_STATUS_BYTES)
            fcntl.ioctl(file, _GET_STATUS, status)
            struct.pack_into("Q", status, _SIZE_LIMIT_OFFSET, size_bytes)
            fcntl.ioctl(file, _SET_STATUS, status)

    message = f"this kernel cannot resize {device} while it is in use; recreate its pod"
    if kernel_version() < _RESIZE_KERNEL_MIN:
        raise CsiError("FAILED_PRECONDITION", message)
    try:
        with trio.fail_after(mounts.DEADLINE_S):
            await trio.to_thread.run_sync(set_size_limit, abandon_on_cancel=True)
    except trio.TooSlowError as error:
        message = f"{device} was not resized within {mounts.DEADLINE_S:g} s"
        raise CsiError("DEADLINE_EXCEEDED", message) from error
    except BlockingIOError as error:  # some later kernels refuse while the device has cached pages
        raise CsiError("FAILED_PRECONDITION", message) from error
