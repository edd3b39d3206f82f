"""A guest that runs, spoken to through its monitor."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from itertools import count
from typing import Any

import trio

from atoll.qmp import Event, LostError, Monitor, RefusedError
from compute.driver.interface import Found, Phase, Progress, Tap
from compute.driver.qemu.devices import (
    DIMMS_MAX,
    device_id,
    device_name,
    disk_device,
    disk_node,
    explain,
    port_device,
)
from compute.driver.qemu.folder import Spec
from compute.driver.qemu.hotplug import measure
from compute.protocol.desired_state import Disk

LOOK_DEADLINE_S = 3.0
QUIT_DEADLINE_S = 3.0
PHASES = {
    "prelaunch": Phase.READY,
    "paused": Phase.PAUSED,
    "inmigrate": Phase.ARRIVING,
    "finish-migrate": Phase.PAUSED,
    "postmigrate": Phase.SENT,
    "shutdown": Phase.HALTED,
    "io-error": Phase.STALLED,
    "guest-panicked": Phase.BROKEN,
    "internal-error": Phase.BROKEN,
}
_TELLING = frozenset(
    ("SHUTDOWN", "STOP", "RESUME", "DEVICE_DELETED", "GUEST_PANICKED", "MIGRATION")
)
_ANNOUNCEMENTS = {"initial": 50, "step": 25, "max": 500, "rounds": 20}  # pauses in ms
_PLUGGED = "/machine/peripheral"


class Machine:
    """A guest's running process. Its methods raise what `Monitor.execute` does.

    Attributes:
        monitor: the connection to it.
    """

    def __init__(
        self, connection: trio.socket.SocketType, spec: Spec | None, changed: Callable[[], None]
    ) -> None:
        """Take a connection to its monitor; nothing works before `listen` does.

        Args:
            connection: to the monitor.
            spec: what it was started with, if anybody can tell.
            changed: is called when something happened to it.
        """
        self._spec = spec
        self._is_leaving = False
        self._screens = count()
        self._folders = spec.folders if spec else {}
        self._changed = changed
        self.monitor = Monitor(connection, self._hear)

    @property
    def is_over(self) -> bool:
        """Whether it has ended."""
        return self.monitor.is_closed

    @property
    def spec(self) -> Spec:
        """What it was started with; raises `RefusedError` where nobody can tell."""
        if self._spec is None:
            raise RefusedError("its spec.json is damaged")
        return self._spec

    async def listen(self) -> None:
        """Hear what happens to it, until it ends."""
        await self.monitor.run()
        self._changed()

    async def begin(self) -> None:
        """Wait until it takes commands."""
        await self.monitor.negotiate()

    async def look(self) -> Found:
        """Return how it is."""
        reason = "its monitor does not answer"
        with trio.move_on_after(LOOK_DEADLINE_S):
            try:
                return await self._look()
            except (LostError, RefusedError) as error:
                reason = str(error)
        return self._found(Phase.SILENT, reason)

    async def _look(self) -> Found:
        await self.monitor.negotiate()
        status = (await self.monitor.execute("query-status"))["status"]
        phase = PHASES.get(status, Phase.RUNNING)
        reason = f"its processors stopped for good ({status})" if phase is Phase.BROKEN else ""
        whole, sizes_bytes = frozenset(await self._plugged()), await self._nodes()
        found = replace(
            self._found(phase, reason),
            devices=whole,
            halves=frozenset(sizes_bytes) - whole,
            sizes_bytes=sizes_bytes,
            progress=await self._progress() if self._is_leaving else None,
        )
        if self._spec is None:
            return found
        vcpus, dimms_mib = await measure(self.monitor, self._spec)
        memory_mib = self._spec.guest.memory_mib + sum(dimms_mib)
        room_mib = self._spec.memory_mib_max if len(dimms_mib) < DIMMS_MAX else 0
        return replace(
            found,
            vcpus=vcpus,
            vcpus_max=max(vcpus, self._spec.vcpus_max),
            memory_mib=memory_mib,
            memory_mib_max=max(memory_mib, room_mib),
        )

    def _found(self, phase: Phase, reason: str) -> Found:
        return self._spec.found(phase, reason) if self._spec else Found(phase=phase, reason=reason)

    async def _progress(self) -> Progress | None:
        ram = (await self.monitor.execute("query-migrate")).get("ram")
        if ram is None:
            return None
        return Progress(
            total_bytes=ram["total"],
            sent_bytes=ram["transferred"],
            remaining_bytes=ram["remaining"],
        )

    async def resume(self) -> None:
        """Let its processors run. One that came from another host tells its networks so."""
        await self.monitor.execute("cont")
        if self._spec and self._spec.guest.migration:
            await self.monitor.execute("announce-self", _ANNOUNCEMENTS)

    async def open_screen(self) -> trio.socket.SocketType:
        """Return a connection to its VNC server, which listens nowhere."""
        name = f"screen{next(self._screens)}"
        ours = await self.monitor.share_socket(name)
        try:
            await self.monitor.execute("add_client", {"protocol": "vnc", "fdname": name})
        except BaseException:
            ours.close()
            raise
        return ours

    async def pause(self) -> None:
        """Stop its processors."""
        await self.monitor.execute("stop")

    async def press_power(self) -> None:
        """Press its power button."""
        await self.monitor.execute("system_powerdown")

    async def quit(self) -> None:
        """Have it end now, its disks closed in good order."""
        with suppress(LostError, RefusedError):
            await self.monitor.execute("quit", deadline_s=QUIT_DEADLINE_S)

    async def plug_disk(self, disk: Disk) -> None:
        """Plug a disk in, also one that is half there."""
        name = device_name(disk.id)
        if disk.id in await self._plugged():
            return
        await self._drop_node(name)
        try:
            await self.monitor.execute("blockdev-add", disk_node(disk, self._folders))
            await self.monitor.execute("device_add", disk_device(disk))
        except RefusedError as error:
            await self._drop_node(name)
            raise RefusedError(explain(str(error), self._folders)) from error

    async def plug_port(self, port_id: str, tap: Tap) -> None:
        """Plug an interface in, also one that is half there."""
        name = device_name(port_id)
        if port_id in await self._plugged():
            return
        await self._drop_netdev(name)
        await self.monitor.execute("getfd", {"fdname": name}, fds=(tap.fd,))
        await self.monitor.execute("netdev_add", {"type": "tap", "id": name, "fd": name})
        try:
            await self.monitor.execute("device_add", port_device(port_id, tap))
        except RefusedError:
            await self._drop_netdev(name)
            raise

    async def unplug(self, device_id: str) -> bool:
        """Ask the guest to release a device; return True once it has, and its backend is gone."""
        name = device_name(device_id)
        kind = (await self._plugged()).get(device_id)
        if kind is None:
            await self._drop_node(name)
            return True
        if "net" in kind:
            await self._drop_netdev(name)  # no frame passes from now on, and the tap is free
        with suppress(RefusedError):  # it was asked already, and not long ago
            await self.monitor.execute("device_del", {"id": name})
        return False

    async def _plugged(self) -> Mapping[str, str]:
        """Return the kinds of the disks and ports that the guest has, by their ids."""
        entries: list[dict[str, Any]] = await self.monitor.execute("qom-list", {"path": _PLUGGED})
        found = ((device_id(entry["name"]), entry["type"]) for entry in entries)
        return {id_: kind for id_, kind in found if id_ is not None}

    async def _nodes(self) -> dict[str, int]:
        """Return the sizes of the disks that are open, whether the guest has them or not."""
        nodes = await self.monitor.execute("query-named-block-nodes", {"flat": True})
        found = ((device_id(node["node-name"]), node["image"]["virtual-size"]) for node in nodes)
        return {id_: size_bytes for id_, size_bytes in found if id_ is not None}

    async def _drop_node(self, name: str) -> None:
        with suppress(RefusedError):  # there is none
            await self.monitor.execute("blockdev-del", {"node-name": name})

    async def _drop_netdev(self, name: str) -> None:
        with suppress(RefusedError):  # there is none
            await self.monitor.execute("netdev_del", {"id": name})

    def _hear(self, event: Event) -> None:
        if event.name == "MIGRATION":
            self._is_leaving = event.data.get("status") == "active"
        if event.name in _TELLING:
            self._changed()
