"""Provides a node's volumes as loop devices, and outlives restarts of the node service.

A request is a line of JSON: the method, the volume, and further arguments. A newer node service
talks to an older connector, so methods can be added but not changed.

A loop device stays allocated until its volume is unstaged, even after its connection has ended.
Otherwise another volume would get its number while a workload still has the device node. So each
is recorded as an empty file in the volume's folder, where the next connector finds it.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

import trio

from atoll.disk_file.proof import WrongDataError, prove
from atoll.errors import OperatorError
from atoll.json_types import Json
from atoll.locks import Locks
from atoll.log import get_logger
from atoll.supervisor.answer import Answerer
from atoll.world import World
from atoll.world.moment import moment
from storage.csi import loop, mounts
from storage.csi.connection import Connection
from storage.csi.errors import EXPECTED, CsiError, code_of
from storage.csi.export import DISK, scratch_device
from storage.volume.client import VolumeClient

SOCKET: Final = "connector-v1.sock"
VOLUMES_MAX: Final = 128
RELEASE_S: Final = 5.0
RETRY_S: Final = 0.1

log = get_logger()


class Connector:
    """The connections of one node, which run in a nursery."""

    def __init__(
        self, world: World, client: VolumeClient, state: Path, nursery: trio.Nursery
    ) -> None:
        self._network = world.network
        self._client = client
        self._state = state.absolute()
        self._folders = self._state / f"boot-{moment(world.clock).boot}"
        self._nursery = nursery
        self._connections: dict[str, Connection] = {}
        self._locks = Locks()
        self._proof_lock = trio.Lock()
        self._is_proven = False
        self._corruption = ""

    async def run(self) -> None:
        """Serve requests until cancelled; raises OperatorError if another connector does."""
        self._state.mkdir(0o700, parents=True, exist_ok=True)
        with suppress(ConnectionError):
            await (await self._network.connect(str(self._state / SOCKET))).aclose()
            raise OperatorError(f"a connector is running in {self._state} already")
        await Answerer(self._network, self._state / SOCKET).run(self._respond)

    async def _respond(self, line: str) -> Json:
        methods: dict[str, Callable[..., Awaitable[object]]] = {
            "prove": self._prove,
            "connect": self._connect,
            "devices": self._devices,
            "has_data": self._has_data,
            "resize": self._resize,
            "disconnect": self._disconnect,
        }
        try:
            method, volume, *arguments = json.loads(line)
            async with self._locks[volume]:
                return {"result": await methods[method](volume, *arguments)}
        except Exception as error:  # a crash would break all mounts of the node
            if not isinstance(error, EXPECTED):
                log.error("connector request failed", error, request=line)
            return {"code": code_of(error), "error": str(error)}

    def _live(self, volume: str) -> Connection | None:
        connection = self._connections.get(volume)
        return None if connection is None or connection.ended.is_set() else connection

    async def _devices(self, volume: str) -> list[str]:
        connection = self._live(volume)
        return list(connection.devices.values()) if connection else []

    async def _has_data(self, volume: str) -> bool:
        return (await self._client.usage(volume))[""].used_bytes > 0

    async def _prove(self, volume: str) -> None:
        """Refuse a volume unless this node stores data correctly. One verdict holds for all."""
        async with self._proof_lock:
            # A proof that found wrong data is never repeated, because it might pass by chance.
            if not self._is_proven and not self._corruption:
                try:
                    await prove(scratch_device)
                    self._is_proven = True
                except WrongDataError as error:
                    self._corruption = str(error)
        if not self._is_proven:
            log.error("refused to serve a volume", volume=volume, reason=self._corruption)
            raise CsiError("FAILED_PRECONDITION", self._corruption)

    async def _connect(self, volume: str, node_id: str, is_read_only: bool) -> str:
        await self._prove(volume)
        attachments = (await self._client.get(volume)).attachments
        attachment = next((a for a in attachments if a.name == node_id and a.has_failover), None)
        if attachment is None:
            raise CsiError("FAILED_PRECONDITION", f"{volume} is not attached to {node_id}")
        folder = self._folders / volume
        if self._live(volume) and not any(folder.glob("loop*")):
            # Its release failed. A second device would not see what the open one has cached.
            await self._disconnect(volume)
        connection = self._live(volume)
        if connection is None or connection.attachment.export != attachment.export:
            if connection:
                await connection.close()
            folder.mkdir(0o700, parents=True, exist_ok=True)
            connection = Connection(self._network, self._client, folder, attachment)
            await self._nursery.start(connection.run)
            self._connections[volume] = connection
        is_read_only |= attachment.is_read_only
        if is_read_only not in connection.devices:
            file, size_bytes = connection.export.file, connection.export.size_bytes
            try:
                device = await loop.attach(file, size_bytes, is_read_only=is_read_only)
            except CsiError:
                if not any(folder.glob("loop*")):  # nobody will unstage it
                    await self._disconnect(volume)
                raise
            (folder / Path(device).name).touch()
            connection.devices[is_read_only] = device
        return connection.devices[is_read_only]

    async def _resize(self, volume: str) -> int:
        if (connection := self._live(volume)) is None:
            raise CsiError("NOT_FOUND", f"{volume} is not connected on this node")
        return await connection.resize()

    async def _disconnect(self, volume: str) -> None:
        connection, folder = self._live(volume), self._folders / volume
        if not folder.exists():
            return
        if connection:
            connection.devices.clear()
        for record in list(folder.glob("loop*")):
            record.unlink()  # first: it is better to leak a device than to detach its next user
            await loop.detach(f"/dev/{record.name}")
        if connection:
            await _wait_until_released(folder)
            await connection.close()
        await mounts.unmount(folder / DISK, "--force", "--lazy")
        self._connections.pop(volume, None)
        for file in folder.iterdir():
            file.unlink()
        folder.rmdir()


async def _wait_until_released(folder: Path) -> None:
    """Unmount the file. A device that is still open keeps it busy, and may have unwritten data."""
    with trio.move_on_after(RELEASE_S):
        while True:
            with suppress(CsiError):
                return await mounts.unmount(folder / DISK)
            await trio.sleep(RETRY_S)
    raise CsiError("FAILED_PRECONDITION", f"the device of {folder.name} is still open or mounted")
