"""Provides a node's volumes as block devices, and outlives restarts of the node service.

A request is a line of JSON: the method, the volume, and further arguments. A newer node service
talks to an older connector, so methods can be added but not changed.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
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
from storage.csi import fallback, kernel
from storage.csi.bridge import Bridge
from storage.csi.device import Device
from storage.csi.errors import EXPECTED, CsiError, code_of
from storage.csi.upstream import Target, Upstream
from storage.volume.client import VolumeClient

SOCKET: Final = "connector-v1.sock"
VOLUMES_MAX: Final = 128

log = get_logger()


class Connector:
    """The devices of one node, which run in a nursery."""

    def __init__(
        self, world: World, client: VolumeClient, state: Path, nursery: trio.Nursery
    ) -> None:
        self._network = world.network
        self._random = world.random
        self._client = client
        self._state = state.absolute()
        self._folders = self._state / f"boot-{moment(world.clock).boot}"
        self._nursery = nursery
        self._by_volume: dict[str, list[Device]] = {}
        self._locks = Locks()
        self._proof_lock = trio.Lock()
        self._has_nbd = False
        self._is_proven = False
        self._corruption = ""

    async def run(self) -> None:
        """Serve requests until cancelled; raises OperatorError if another connector does."""
        self._state.mkdir(0o700, parents=True, exist_ok=True)
        with suppress(ConnectionError):
            await (await self._network.connect(str(self._state / SOCKET))).aclose()
            raise OperatorError(f"a connector is running in {self._state} already")
        self._has_nbd = await kernel.is_available()
        if not self._has_nbd:
            log.warning("the kernel has no usable NBD client; mounts will fail if this pod stops")
        for folder in self._folders.glob("*"):
            await self._resume(folder)
        await Answerer(self._network, self._state / SOCKET).run(self._respond)

    async def _resume(self, folder: Path) -> None:
        """Take over a volume from the previous connector, without waiting for the cluster."""
        with _logging_failure(folder.name):
            for device in kernel.recorded_devices(folder, self._bridge_to):
                self._by_volume.setdefault(folder.name, []).append(device)
                with _logging_failure(folder.name):
                    await self._nursery.start(device.run)
            await fallback.abort_files(folder)

    def _bridge_to(self, target: Target) -> Bridge:
        return Bridge(Upstream(self._network, self._client, target))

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
        except Exception as error:  # a crash would affect all mounts of the node
            if not isinstance(error, EXPECTED):
                log.error("connector request failed", error, request=line)
            return {"code": code_of(error), "error": str(error)}

    def _usable(self, volume: str) -> list[Device]:
        return [device for device in self._by_volume.get(volume, ()) if device.is_usable]

    async def _devices(self, volume: str) -> list[str]:
        return [device.path for device in self._usable(volume)]

    async def _has_data(self, volume: str) -> bool:
        return (await self._client.usage(volume))[""].used_bytes > 0

    async def _prove(self, volume: str) -> None:
        """Refuse a volume if it needs the fallback, and that stores wrong data on this node."""
        if self._has_nbd:
            return
        async with self._proof_lock:
            # A proof that found wrong data is never repeated, because it might pass by chance.
            if not self._is_proven and not self._corruption:
                try:
                    await prove(fallback.scratch_device)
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
        if any(device.is_released for device in self._by_volume.get(volume, ())):
            # Its release failed. A second device would not see what the open one has cached.
            await self._disconnect(volume)
        for device in self._usable(volume):
            upstream = device.bridge.upstream
            upstream.is_revoked = upstream.target.export != attachment.export
        is_read_only |= attachment.is_read_only
        for device in self._usable(volume):
            if device.is_read_only == is_read_only:
                return device.path
        target = Target(volume, attachment.export, attachment.authority, attachment.addresses)
        return await self._add_device(target, is_read_only=is_read_only)

    async def _add_device(self, target: Target, *, is_read_only: bool) -> str:
        folder, name = self._folders / target.volume, self._random.randbytes(16).hex()
        folder.mkdir(0o700, parents=True, exist_ok=True)
        kind = kernel.KernelDevice if self._has_nbd else fallback.LoopDevice
        device = kind(self._bridge_to(target), folder, name, is_read_only=is_read_only)
        try:
            await self._nursery.start(device.run)
        except EXPECTED:
            if target.volume not in self._by_volume and not fallback.records(folder):
                await self._disconnect(target.volume)  # nobody will unstage it
            raise
        self._by_volume.setdefault(target.volume, []).append(device)
        return device.path

    async def _resize(self, volume: str) -> int:
        if not (devices := self._usable(volume)):
            raise CsiError("NOT_FOUND", f"{volume} is not connected on this node")
        size_bytes = (await self._client.get(volume)).size_bytes
        for device in devices:
            await device.resize(size_bytes)
        return size_bytes

    async def _disconnect(self, volume: str) -> None:
        for device in self._by_volume.get(volume, ()):
            await device.close()
        self._by_volume.pop(volume, None)
        if (folder := self._folders / volume).exists():
            await fallback.remove_leftovers(folder)
            for file in folder.iterdir():
                file.unlink()
            folder.rmdir()


@contextmanager
def _logging_failure(volume: str) -> Iterator[None]:
    try:
        yield
    except Exception as error:  # the other volumes must still resume
        log.error("cannot resume a volume; restart this pod", error, volume=volume)
