"""Real disks for tests, and clients of them."""

import os
from pathlib import Path
from uuid import uuid4

import trio

from atoll.world import real_world
from tests.qemu_io import qemu_programs
from volume.driver.files.driver import FilesDriver
from volume.driver.interface import Driver

CLOUD = "c" * 32
MIB = 2**20


def new_id() -> str:
    return str(uuid4())


def files_driver(folder: Path, disk_format: str = "raw") -> Driver:
    """Return a driver; DISKS in the environment puts its disks on another file system."""
    return FilesDriver(
        Path(os.environ.get("DISKS", folder)), folder / "exports", real_world(), disk_format
    )


async def read(driver: Driver, disk_id: str, size_bytes: int, offset: int = 0) -> bytes:
    async with driver.reading(disk_id) as blocks:
        return bytes(await blocks.read(offset, size_bytes))


async def qemu_io(uri: str, *commands: str) -> bool:
    """Return whether a client of an export can do all that; long paths are too much for it."""
    address, _, socket = uri.partition("?socket=")
    mode = ["-r"] if all(one.startswith("read") for one in commands) else []
    relative = f"{address}?socket={Path(socket).name}"
    with trio.fail_after(60), qemu_programs(relative, commands, *mode) as programs:
        for program in programs:
            if (await trio.run_process(program, cwd=Path(socket).parent, check=False)).returncode:
                return False
    return True
