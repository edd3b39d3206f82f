"""The TCP port on which every node serves failover attachments, under the cluster's authority.

It is not the port of `--tcp`, whose clients trust an authority of that one node. It stays closed
until it is configured, or the cluster has had its first failover attachment.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final
from urllib.parse import quote

import trio
from typing_extensions import Buffer

from atoll.crypto.certificates import memory_file
from atoll.crypto.cluster_secret import REREAD_S, Versions, versions_of
from atoll.log import get_logger
from atoll.ticking import rest
from atoll.world import DiskError
from native.connection import NativeTls
from storage.model.features import VOLUME_FAILOVER
from storage.node.node import Node
from storage.rpc.connection import Reply
from storage.settings import StorageSettings
from storage.volume.errors import ERRORS, UnreachableError, VolumeError
from storage.volume.failures import retried_later
from storage.volume.hosting.tcp import AUTHORITY, listen
from storage.volume.model import FAILOVER_TLS_NAME
from storage.volume.nbd.exports import Exports
from storage.volume.nbd.server import serve
from storage.volume.volumes import Volumes
from storage.volume.waiting import gather

MARKER: Final = "failover-v1"
"""An object beside the registers. It tells nodes that were down, or join later, to listen."""
POLL_S: Final = 30.0
RETRY_S: Final = 1.0

log = get_logger()


class FailoverPort:
    """The listener of one node.

    Attributes:
        address: "HOST:PORT", once it listens.
        authority: the certificate that clients must trust, as PEM; likewise.
        trusted: the folder that clients need a copy of.
    """

    def __init__(
        self,
        node: Node,
        host: str,
        settings: StorageSettings,
        volumes: Volumes,
        exports: Exports,
        nursery: trio.Nursery,
    ) -> None:
        self._folder = node.folder.volumes / "failover"
        self.address = self.authority = ""
        self.trusted = self._folder / "client"
        self._node = node
        self._host = host
        self._settings = settings
        self._volumes = volumes
        self._world = volumes.world
        self._exports = exports
        self._nursery = nursery
        self._lock = trio.Lock()
        volumes.cluster.methods["export.listen"] = self._listen

    def uri(self, export: str) -> str | None:
        """Return the URI of an export on this node, if it listens."""
        query = f"tls-certificates={quote(str(self.trusted))}"
        return f"nbds://{self.address}/{export}?{query}" if self.address else None

    async def run(self) -> None:
        """Listen as soon as that is needed."""
        while not self.address:
            pause_s = RETRY_S
            with retried_later("the failover port"), suppress(UnreachableError):
                is_needed = await self._is_needed()
                pause_s = POLL_S
                if is_needed:
                    await self._listen(b"")
            await rest(pause_s)

    async def _is_needed(self) -> bool:
        if self._settings.volume_failover_port or self._world.disk.entries(self._folder):
            return True
        return await self._volumes.cluster.registers.find(MARKER) is not None

    async def open_all(self) -> None:
        """Have all nodes listen.

        Raises:
            VolumeError: a node cannot use its address, or the upgrade is not finished.
        """
        self._volumes.require(VOLUME_FAILOVER)
        await self.addresses(skipped=(UnreachableError,))
        if not await (registers := self._volumes.cluster.registers).find(MARKER):
            await registers.put(MARKER, [b"-"], None)

    async def addresses(self, skipped: tuple[type[Exception], ...] = ERRORS) -> list[str]:
        """Return the addresses of the nodes that listen when asked to, this one's first."""
        cluster = self._volumes.cluster

        async def request(node: str) -> str:
            with suppress(*skipped):
                return str((await cluster.call(node, "export.listen", ())).value)
            return ""

        return list(filter(None, await gather(request, cluster.nodes())))

    async def _listen(self, _: Buffer) -> Reply:
        world, host, port = self._world, self._host, self._settings.volume_failover_port
        async with self._lock:
            if self.address:
                return Reply(self.address)
            versions = versions_of(self._node.secret)
            try:
                tls = await world.threads.run(self._issue, versions)
                memory = self._folder / "port"
                listener, port = await listen(world, host, port, memory, may_move=False)
            except (OSError, DiskError, ValueError) as error:
                raise VolumeError(
                    f"failover attachments cannot be served on {host}: {error}; "
                    "see storage.volume_host and storage.volume_failover_port"
                ) from error
            self._nursery.start_soon(serve, listener, self._exports, tls)
            self._nursery.start_soon(self._follow_rotations, tls, versions)
            self._nursery.start_soon(self._exports.watch_failovers)
            self.address = f"{host}:{port}"
            return Reply(self.address)

    async def _follow_rotations(self, tls: NativeTls, used: Versions) -> None:
        while True:
            await rest(REREAD_S)
            if (versions := versions_of(self._node.secret)).retired != used.retired:
                try:
                    tls.replace(await self._world.threads.run(self._issue, versions))
                    used = versions
                except (OSError, DiskError) as error:
                    log.error("the failover certificate cannot be renewed", reason=str(error))
                    await rest(POLL_S)

    def _issue(self, versions: Versions) -> NativeTls:
        """Return a new certificate, whose key stays in memory, and store the authority. Blocks."""
        # cryptography is slow to import
        from storage.volume.hosting.failover_certificate import (
            authorities_of,
            issue_chain,
            store_authority,
        )

        disk, authorities = (
            self._world.disk,
            authorities_of(self._node.cluster.cluster_id, versions),
        )
        disk.make_folder(self._folder, [self.trusted.name])
        self.authority = store_authority(disk, self.trusted / AUTHORITY, authorities[0])
        names = FAILOVER_TLS_NAME, self._host.strip("[]"), *self._settings.volume_failover_names
        with memory_file(issue_chain(self._world, authorities, names)) as path:
            return NativeTls(path, path)
