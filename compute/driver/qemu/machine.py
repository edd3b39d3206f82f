"""A running QEMU process, controlled through its monitor."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import count
from typing import Any

import trio

from atoll.qmp import Event, LostError, Monitor, RefusedError
from compute.driver.interface import Diagnostics, Found, Phase, Progress
from compute.driver.qemu import diagnostics, mirror
from compute.driver.qemu.devices import (
    DIMMS_MAX,
    device_id,
    device_name,
    disk_device,
    disk_node,
    disk_of_node,
    explain,
    is_nic,
    port_device,
)
from compute.driver.qemu.folder import Spec
from compute.driver.qemu.hotplug import measure
from compute.driver.qemu.netdev import Netdev
from compute.driver.qemu.slots import free_slot
from compute.protocol.desired_state import Disk

OBSERVE_DEADLINE_S = 3.0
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
_STATE_EVENTS = frozenset(
    (
        *("SHUTDOWN", "STOP", "RESUME", "DEVICE_DELETED", "GUEST_PANICKED", "MIGRATION"),
        *("BLOCK_JOB_READY", "BLOCK_JOB_COMPLETED"),
    )
)
_ANNOUNCEMENTS = {"initial": 50, "step": 25, "max": 500, "rounds": 20}  # pauses in ms
_PLUGGED = "/machine/peripheral"


class Machine:
    """A guest's running process. Methods raise the errors of `Monitor.execute`."""

    def __init__(
        self, connection: trio.socket.SocketType, spec: Spec | None, changed: Callable[[], None]
    ) -> None:
        """Wrap a connection to the monitor. Commands complete only while `listen` is running.

        Args:
            spec: None if the guest's spec.json is missing or damaged.
            changed: called when an event changes the guest's state.
        """
        self._spec = spec
        self._is_leaving = False
        self._vcpu_threads: list[int] = []
        self._screens = count()
        self._addresses: dict[str, tuple[str, int]] = {}
        self._folders = spec.folders if spec else {}
        self._changed = changed
        self.monitor = Monitor(connection, self._on_event)

    @property
    def is_closed(self) -> bool:
        """Whether the monitor connection has closed, normally because QEMU exited."""
        return self.monitor.is_closed

    @property
    def spec(self) -> Spec:
        """The process's configuration; raises `RefusedError` if it is unknown."""
        if self._spec is None:
            raise RefusedError("its spec.json is damaged")
        return self._spec

    async def listen(self) -> None:
        """Receive responses and events until the process exits."""
        await self.monitor.run()
        self._changed()

    async def begin(self) -> None:
        """Wait until the monitor accepts commands."""
        await self.monitor.negotiate()

    async def look(self) -> Found:
        """Return the guest's observed state; `SILENT` if its monitor does not respond."""
        reason = "its monitor does not answer"
        with trio.move_on_after(OBSERVE_DEADLINE_S):
            try:
                return await self._observe()
            except (LostError, RefusedError) as error:
                reason = str(error)
        return self._found(Phase.SILENT, reason)

    async def _observe(self) -> Found:
        await self.monitor.negotiate()
        status = (await self.monitor.execute("query-status"))["status"]
        phase = PHASES.get(status, Phase.RUNNING)
        reason = f"its vCPUs stopped permanently ({status})" if phase is Phase.BROKEN else ""
        plugged, nodes = await self._plugged(), await self._nodes()
        attached, sizes_bytes = frozenset(plugged), dict(nodes)
        mirrored = [id_ for id_, number in Counter(id_ for id_, _ in nodes).items() if number > 1]
        observed = replace(
            self._found(phase, reason),
            devices=attached,
            halves=frozenset(sizes_bytes) - attached,
            sizes_bytes=sizes_bytes,
            mirrors={id_: await mirror.observe(self.monitor, id_) for id_ in mirrored},
            progress=await self._progress() if self._is_leaving else None,
        )
        if self._spec is None:
            return observed
        vcpus, dimms_mib = await measure(self.monitor, self._spec)
        memory_mib = self._spec.guest.memory_mib + sum(dimms_mib)
        limit_mib = self._spec.memory_mib_max if len(dimms_mib) < DIMMS_MAX else 0
        slots = dict((await self._locate(plugged)).values())
        return replace(
            observed,
            hardware=replace(self._spec.hardware, slots=slots),
            vcpus=vcpus,
            vcpus_max=max(vcpus, self._spec.vcpus_max),
            memory_mib=memory_mib,
            memory_mib_max=max(memory_mib, limit_mib),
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

    async def sample(self, vcpus: int) -> Diagnostics:
        """Return the guest's counters; see `Sampler`. Raises `OSError` if it has exited."""
        if len(self._vcpu_threads) != vcpus:
            self._vcpu_threads = await diagnostics.vcpu_threads(self.monitor.execute)
        sample = await diagnostics.sample(self.monitor.execute, self._vcpu_threads)
        if not self.spec.hardware.generation:
            return sample
        used_mib = await diagnostics.guest_memory_used_mib(self.monitor)
        return replace(sample, guest_memory_used_mib=used_mib)

    async def resume(self) -> None:
        """Start the vCPUs. A migrated guest also announces itself on its networks."""
        await self.monitor.execute("cont")
        if self._spec and self._spec.guest.migration:
            await self.monitor.execute("announce-self", _ANNOUNCEMENTS)

    async def open_screen(self) -> trio.socket.SocketType:
        """Return a connection to QEMU's VNC server, which has no listening socket."""
        name = f"screen{next(self._screens)}"
        ours = await self.monitor.share_socket(name)
        try:
            await self.monitor.execute("add_client", {"protocol": "vnc", "fdname": name})
        except BaseException:
            ours.close()
            raise
        return ours

    async def pause(self) -> None:
        """Stop the vCPUs."""
        await self.monitor.execute("stop")

    async def press_power(self) -> None:
        """Press the ACPI power button."""
        await self.monitor.execute("system_powerdown")

    async def quit(self) -> None:
        """Make QEMU close its disks cleanly and exit."""
        with suppress(LostError, RefusedError):
            await self.monitor.execute("quit", deadline_s=QUIT_DEADLINE_S)

    async def plug_disk(self, disk: Disk) -> None:
        """Hot-plug a disk, cleaning up after an interrupted attempt first."""
        if disk.id in await self._plugged():
            return
        slot = await self._free_slot(is_disk=True)
        await mirror.clear(self.monitor, disk.id)
        try:
            await self.monitor.execute("blockdev-add", disk_node(disk, self._folders))
            await self.monitor.execute(
                "device_add", disk_device(disk, self.spec.hardware, slot, self.spec.queues)
            )
        except RefusedError as error:
            await mirror.clear(self.monitor, disk.id)
            raise RefusedError(explain(str(error), self._folders)) from error

    async def plug_port(self, netdev: Netdev) -> None:
        """Hot-plug a network interface, cleaning up after an interrupted attempt first."""
        port_id, name = netdev.port_id, device_name(netdev.port_id)
        if port_id in await self._plugged():
            return
        slot = await self._free_slot(is_disk=False)
        device = port_device(port_id, netdev.tap, self.spec.hardware, slot, len(netdev.queues))
        await self._drop_netdev(name)
        for fd in netdev.fds:
            await self.monitor.execute("getfd", {"fdname": f"{name}{fd}"}, fds=(fd,))
        await self.monitor.execute("netdev_add", netdev.arguments(prefix=name))
        try:
            await self.monitor.execute("device_add", device)
        except RefusedError:
            await self._drop_netdev(name)
            raise

    async def unplug(self, device_id: str) -> None:
        """Ask the guest to release a device, or delete its backend if it already has."""
        name = device_name(device_id)
        kind = (await self._plugged()).get(device_id)
        if kind is None:
            await mirror.clear(self.monitor, device_id)
            return
        if is_nic(kind):
            await self._drop_netdev(name)  # stops all traffic at once, and releases the tap
        with suppress(RefusedError):  # a recent request is still pending
            await self.monitor.execute("device_del", {"id": name})

    async def slots(self) -> dict[str, int]:
        """Return the present address of each disk and port, as `Hardware.slots` has them."""
        return dict((await self._locate(await self._plugged())).values())

    async def macs(self) -> tuple[str, ...]:
        """Return the MAC addresses of the network interfaces, in the order of their slots."""
        nics = {id_: kind for id_, kind in (await self._plugged()).items() if is_nic(kind)}
        in_order = sorted((await self._locate(nics)).values(), key=lambda address: address[1])
        return tuple([await self._get(id_, "mac") for id_, _ in in_order])

    async def _get(self, id_: str, name: str) -> Any:
        path = f"{_PLUGGED}/{device_name(id_)}"
        return await self.monitor.execute("qom-get", {"path": path, "property": name})

    async def _locate(self, plugged: Mapping[str, str]) -> dict[str, tuple[str, int]]:
        """Return the slot key and the address of each of some devices but CDs, by id."""
        addresses = {}
        for id_, kind in plugged.items():
            if not kind.endswith("-cd>"):
                with suppress(RefusedError):  # the guest has just released it
                    if id_ not in self._addresses:
                        self._addresses[id_] = await self._address(id_, kind)
                    addresses[id_] = self._addresses[id_]
        return addresses

    async def _address(self, id_: str, kind: str) -> tuple[str, int]:
        get = partial(self._get, id_)
        key = id_ if is_nic(kind) else await get("serial") or id_
        if "ide-hd" in kind:
            return key, int((await get("parent_bus")).rpartition(".")[2])
        return key, await get("scsi-id") if "scsi-hd" in kind else await get("addr") >> 3

    async def _free_slot(self, *, is_disk: bool) -> int | None:
        hardware = self.spec.hardware
        same_bus = {
            id_: kind
            for id_, kind in (await self._plugged()).items()
            if hardware.data_bus == "virtio" or is_nic(kind) != is_disk
        }
        taken = {slot for _, slot in (await self._locate(same_bus)).values()}
        return free_slot(hardware, taken, is_disk=is_disk)

    async def _plugged(self) -> Mapping[str, str]:
        """Return the QOM type of each attached disk and port, by id."""
        entries: list[dict[str, Any]] = await self.monitor.execute("qom-list", {"path": _PLUGGED})
        devices = ((device_id(entry["name"]), entry["type"]) for entry in entries)
        return {id_: kind for id_, kind in devices if id_ is not None}

    async def _nodes(self) -> list[tuple[str, int]]:
        """Return the disk id and size of each open block node. A mirrored disk has two."""
        sizes = (await mirror.node_sizes(self.monitor)).items()
        return [(id_, size_bytes) for name, size_bytes in sizes if (id_ := disk_of_node(name))]

    async def _drop_netdev(self, name: str) -> None:
        with suppress(RefusedError):  # it does not exist
            await self.monitor.execute("netdev_del", {"id": name})

    def _on_event(self, event: Event) -> None:
        if event.name == "MIGRATION":
            self._is_leaving = event.data.get("status") == "active"
        if event.name == "DEVICE_DELETED":  # it may come back in another slot
            self._addresses.pop(device_id(event.data.get("device", "")) or "", None)
        if event.name in _STATE_EVENTS:
            self._changed()
