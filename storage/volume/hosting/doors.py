"""Where this node serves NBD: on a Unix socket, and on TCP once somebody needs that."""

from __future__ import annotations

from pathlib import Path
from urllib.parse import quote

import trio

from atoll.world import DiskError, World
from storage.data_folder import StorageFolder
from storage.volume.errors import VolumeError
from storage.volume.hosting.failover_port import FailoverPort
from storage.volume.hosting.tcp import listen, server_tls
from storage.volume.nbd.exports import Exports
from storage.volume.nbd.grants import Grants
from storage.volume.nbd.server import serve


class Doors:
    """The listeners.

    Attributes:
        socket: a path of the Unix socket that is short enough for any client.
    """

    def __init__(
        self,
        world: World,
        folder: StorageFolder,
        socket: Path,
        address: tuple[str, int],
        exports: Exports,
        nursery: trio.Nursery,
        failover: FailoverPort,
    ) -> None:
        self.socket = socket
        self.failover = failover
        self._world = world
        self._folder = folder
        self._host, self._port = address
        self._exports = exports
        self._nursery = nursery
        self._tls = folder.volume_tls
        self._is_remote = False
        self._lock = trio.Lock()

    async def open(self) -> None:
        """Listen wherever clients may come back.

        Raises:
            VolumeError: only the Unix socket is served.
        """
        path = self._folder.volume_socket
        self._world.disk.make_folder(path.parent)
        listener = await self._world.network.listen(str(path))
        # Guests run as other users, and get the folder as a descriptor. They need grants.
        await trio.Path(path.parent).chmod(0o711)
        await trio.Path(path).chmod(0o666)
        self._nursery.start_soon(serve, listener, self._exports, None, Grants(path.parent))
        if self._world.disk.entries(self._tls):
            await self.open_remote()

    async def open_remote(self) -> None:
        """Listen on TCP, unless that is done.

        Raises:
            VolumeError: the address cannot be used.
        """
        world, host = self._world, self._host
        async with self._lock:
            if self._is_remote:
                return
            try:
                tls = await world.threads.run(server_tls, world, self._tls, host)
                listener, self._port = await listen(
                    world, host, self._port, self._tls / "port", may_move=False
                )
            except (OSError, DiskError, ValueError) as error:
                advice = "see storage.volume_host and storage.volume_port"
                raise VolumeError(
                    f"volumes cannot be served on {host}: {error}; {advice}"
                ) from error
            self._nursery.start_soon(serve, listener, self._exports, tls)
            self._is_remote = True

    def uri(self, export: str, *, is_remote: bool = False) -> str:
        """Return how clients name an export."""
        if is_remote:
            trusted = quote(str(self._tls / "client"))
            return f"nbds://{self._host}:{self._port}/{export}?tls-certificates={trusted}"
        return f"nbd+unix:///{export}?socket={quote(str(self.socket))}"
