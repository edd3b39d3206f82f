"""An NBD export as a file under loop devices, through the programs of `atoll.disk_file`.

nbdfuse learns its file's size only once, but a volume can grow. So the daemon starts with a huge
placeholder, which the volume replaces before the file is mounted. The loop devices have the
volume's real size.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from itertools import count
from pathlib import Path
from typing import Final

import trio

from atoll.disk_file.programs import (
    START_S,
    daemon_command,
    exported_node,
    fuse_command,
    start_program,
)
from atoll.json_types import Json
from atoll.qmp import open_monitor
from atoll.together import together
from storage.csi import loop, mounts

DISK: Final = "disk"
UNMOUNT_S: Final = 10.0
_PLACEHOLDER: Final = {"driver": "null-co", "size": 2**60}
_SOCKET: Final = "export"  # paths are relative, because those of sockets must be short
_MONITOR: Final = ("--chardev=socket,id=qmp,path=qmp,server=on,wait=off", "--monitor=chardev=qmp")


class Export:
    """Serves the file `DISK` in a private folder.

    Attributes:
        file: its path.
        size_bytes: the size of the volume, as of the last `reopen`.
    """

    def __init__(self, folder: Path, client: Json, *, is_read_only: bool) -> None:
        """`client` is the block node of QEMU's NBD client."""
        self.file = folder / DISK
        self.size_bytes = 0
        self._folder = folder
        self._client = client | {"read-only": is_read_only, "discard": "unmap"}
        self._is_read_only = is_read_only
        self._node_names = (f"volume-{number}" for number in count())

    async def start(self, nursery: trio.Nursery, *daemon_options: str) -> None:
        """Mount the file. The nursery owns the programs, and raises OSError if one exits."""
        await self.unmount()
        self.file.touch(0o600)
        daemon = daemon_command(_PLACEHOLDER, _SOCKET, is_read_only=self._is_read_only)
        options = [*_MONITOR, *daemon_options, "--pidfile=pid"]
        await start_program(nursery, daemon + options, self._folder / "pid")
        await self.reopen()
        pid_file = self._folder / "fuse.pid"
        await start_program(nursery, fuse_command(self.file, _SOCKET, pid_file), pid_file)

    async def reopen(self) -> None:
        """Move the I/O to a new NBD connection, because only a new one learns the volume's size.

        QEMU finishes and flushes the requests on the old connection first. On cancel: either
        connection serves the file, and the next call closes the other.
        """
        name = next(self._node_names)
        # Through QMP, because the export's name is a secret, and any user can read a command line.
        async with open_monitor(self._folder / "qmp") as monitor:
            client = self._client | {"node-name": name}
            await monitor.execute("blockdev-add", client, deadline_s=START_S)
            exported = exported_node(name, is_read_only=self._is_read_only)
            await monitor.execute("blockdev-reopen", {"options": [exported]}, deadline_s=START_S)
            for node in await monitor.execute("query-named-block-nodes", {"flat": True}):
                if node["node-name"] == name:
                    self.size_bytes = node["image"]["virtual-size"]
                elif node["drv"] == "nbd":
                    await monitor.execute("blockdev-del", {"node-name": node["node-name"]})

    async def unmount(self) -> None:
        """Remove the file's mount, even if it is in use or its programs are gone."""
        await mounts.unmount(self.file, "--force", "--lazy")


@asynccontextmanager
async def scratch_device(client: Json, folder: Path) -> AsyncIterator[Path]:
    """Yield a loop device for an NBD client, built like a volume's. On cancel: nothing is left."""
    export = Export(folder, client, is_read_only=False)
    try:
        async with together() as nursery:
            await export.start(nursery)
            device = await loop.attach(export.file, export.size_bytes, is_read_only=False)
            with Path(device).open("rb"):
                await loop.detach(device)  # so that the kernel frees it even if we are killed
                yield Path(device)
            nursery.cancel_scope.cancel()
    finally:
        with trio.move_on_after(UNMOUNT_S, shield=True):
            await export.unmount()
