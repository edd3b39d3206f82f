"""Experimental: one ESXi host, through pyVmomi. It has only run against vSphere's simulator.

The agent runs on a separate Linux machine. Disks reach ESXi through a datastore, and ports through
VLANs. Machines are unregistered, never destroyed, because that would delete their disks.
"""

from __future__ import annotations

import ssl
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from http.client import HTTPException
from pathlib import Path
from typing import Any
from uuid import UUID, uuid5

from pyVim.task import CreateFilter
from pyVmomi import SoapStubAdapter, vim, vmodl

from atoll.world import Disk as Files
from atoll.world import World
from compute.driver.adapted.adapters import bring_up
from compute.driver.adapted.driver import CALL_DEADLINE_S, AdaptedDriver, adapt
from compute.driver.adapted.hypervisor import Bridged
from compute.driver.adapted.vsphere import devices
from compute.driver.adapted.vsphere.site import FILE_NAME, Site, read_site
from compute.driver.interface import Host, Phase
from compute.driver.qemu.process import run
from compute.protocol.desired_state import Disk, Guest
from compute.settings import ComputeSettings

_API = "vim.version.version12"  # vSphere 6.7; later versions support it too
_PHASES = {"poweredOn": Phase.RUNNING, "suspended": Phase.PAUSED, "poweredOff": Phase.HALTED}


class VsphereError(Exception):
    """vSphere refused a request, or lacks a required object."""


@asynccontextmanager
async def open_vsphere(
    folder: Path, settings: ComputeSettings, world: World
) -> AsyncIterator[AdaptedDriver]:
    """Open the vSphere driver; raises as `read_site` and `adapt` do."""
    vsphere = Vsphere(read_site(world.disk, folder.with_name(FILE_NAME)), world.disk)
    try:
        yield await adapt(vsphere, folder, world)
    finally:
        vsphere.close()


class Vsphere:
    """See `Hypervisor`."""

    errors: tuple[type[Exception], ...] = (VsphereError,)

    def __init__(self, site: Site, files: Files) -> None:
        self._site = site
        self._files = files
        self._content: Any = None
        self._host: Any = None

    def describe(self) -> Host:
        """Return the ESXi host's capacity."""
        with self._session() as host:
            summary = host.summary
        major, minor, micro = map(int, summary.config.product.version.split("."))
        return Host(
            kind="VMware ESXi",
            version=1_000_000 * major + 1000 * minor + micro,
            accelerator="vmware",
            cpu=summary.hardware.cpuModel,
            vcpus=summary.hardware.numCpuThreads,
            memory_mib=summary.hardware.memorySize // 2**20,
        )

    def look(self, guest_id: str) -> tuple[Phase, frozenset[str]] | None:
        """Return a machine's phase and devices."""
        with self._session():
            if (machine := self._find(guest_id)) is None:
                return None
            runtime = machine.runtime
            if runtime.connectionState != "connected":
                return Phase.BROKEN, frozenset()
            phase = _PHASES[runtime.powerState]
            if phase is Phase.HALTED and runtime.cleanPowerOff is False:
                phase = Phase.DEAD
            return phase, frozenset(devices.by_id(machine.config.hardware.device))

    def define(self, guest: Guest, console: Path, drive: Path | None) -> None:
        """Create a machine, deleting the files of an earlier one."""
        for name in self._files.entries(console.parent):
            if name.startswith((devices.PREFIX, "vmware")):
                self._files.unlink(console.with_name(name))
        spec = devices.machine(
            guest, self._datastore_path(console), self._datastore_path(drive) if drive else None
        )
        with self._session() as host:
            spec.instanceUuid = self._instance(guest.id)
            above = host.parent
            while not isinstance(above, vim.Datacenter):
                above = above.parent
            self._finish(above.vmFolder.CreateVM_Task(spec, host.parent.resourcePool, host))

    def resume(self, guest_id: str) -> None:
        """Power on a machine."""
        with self._machine(guest_id) as machine:
            self._finish(machine.PowerOnVM_Task())

    def pause(self, guest_id: str) -> None:
        """Suspend a machine: the API has no pause."""
        with self._machine(guest_id) as machine:
            self._finish(machine.SuspendVM_Task())

    def press_power(self, guest_id: str) -> None:
        """Ask VMware Tools to shut down the machine; the API has no power button."""
        with self._machine(guest_id) as machine, suppress(vim.fault.ToolsUnavailable):
            machine.ShutdownGuest()

    def undefine(self, guest_id: str) -> None:
        """Power off and unregister a machine, and delete its port groups."""
        with self._session():
            if (machine := self._find(guest_id)) is not None:
                if machine.runtime.powerState != "poweredOff":
                    self._finish(machine.PowerOffVM_Task())
                machine.UnregisterVM()
            self._remove_groups(devices.group_name(guest_id))

    def plug_disk(self, guest_id: str, disk: Disk, file: Path) -> None:
        """Attach a disk to a machine."""
        if disk.is_read_only:
            raise VsphereError("vSphere has no read-only disks")
        path, size_bytes = file.with_name(disk.id + devices.DESCRIPTOR), file.stat().st_size
        self._files.replace(path, devices.descriptor(disk, size_bytes))
        with self._machine(guest_id) as machine:
            new = devices.disk_device(
                self._datastore_path(path), size_bytes, machine.config.hardware.device
            )
            self._finish(machine.ReconfigVM_Task(devices.change("add", new)))

    def plug_port(self, guest_id: str, port: Bridged) -> None:
        """Attach a network adapter, on its own VLAN that ends at the port's bridge."""
        site, name = self._site, devices.group_name(guest_id, port.id)
        with self._machine(guest_id) as machine:
            network = self._host.configManager.networkSystem
            taken = {one.spec.vlanId for one in network.networkInfo.portgroup}
            if not (free := set(range(site.vlans[0], site.vlans[1] + 1)) - taken):
                raise VsphereError(f"no VLAN from {site.vlans[0]} to {site.vlans[1]} is free")
            # If two ports pick the same VLAN at once, the kernel refuses one, which retries.
            vlan = ("link", site.trunk, "type", "vlan", "id", str(min(free)))
            run("ip", "link", "add", port.link, "master", port.bridge, *vlan)
            bring_up(port.link)
            where = {"vswitchName": site.switch, "policy": vim.host.NetworkPolicy()}
            group = vim.host.PortGroup.Specification(name=name, vlanId=min(free), **where)
            network.AddPortGroup(group)
            new = devices.port_device(name, port.mac)
            self._finish(machine.ReconfigVM_Task(devices.change("add", new)))

    def unplug(self, guest_id: str, device_id: str) -> None:
        """Detach a device from a machine."""
        with self._machine(guest_id) as machine:
            if device := devices.by_id(machine.config.hardware.device).get(device_id):
                self._finish(machine.ReconfigVM_Task(devices.change("remove", device)))
            self._remove_groups(devices.group_name(guest_id, device_id))

    def close(self) -> None:
        """Close the connections; vSphere expires the idle session itself."""
        if self._content is not None:
            self._content.rootFolder._GetStub().DropConnections()

    def _remove_groups(self, prefix: str) -> None:
        network = self._host.configManager.networkSystem
        for group in network.networkInfo.portgroup:
            if group.spec.name.startswith(prefix):
                network.RemovePortGroup(group.spec.name)

    def _datastore_path(self, path: Path) -> str:
        return f"[{self._site.datastore}] {path.parent.name}/{path.name}"

    def _find(self, guest_id: str) -> Any:
        return self._content.searchIndex.FindByUuid(None, self._instance(guest_id), True, True)

    def _instance(self, guest_id: str) -> str:
        """Return a machine's instance UUID. It is per host, as an evacuation leaves a duplicate."""
        return str(uuid5(UUID(guest_id), self._host._GetMoId()))

    def _finish(self, task: Any) -> None:
        """Wait for a task, using a property collector that no other thread shares."""
        collector = self._content.propertyCollector.CreatePropertyCollector()
        try:
            CreateFilter(collector, task)
            version = collector.WaitForUpdatesEx("").version
            while (info := task.info).state in ("queued", "running"):
                version = collector.WaitForUpdatesEx(version).version  # within the socket's timeout
            if info.error is not None:
                raise info.error
        finally:
            collector.Destroy()

    @contextmanager
    def _machine(self, guest_id: str) -> Iterator[Any]:
        with self._session():
            if (machine := self._find(guest_id)) is None:
                raise VsphereError("it is switched off")
            yield machine

    @contextmanager
    def _session(self) -> Iterator[Any]:
        """Yield the ESXi host, logging in if necessary, and convert faults to `VsphereError`."""
        try:
            if not self._is_logged_in():
                self._log_in()
            yield self._host
        except vmodl.MethodFault as fault:
            raise VsphereError(fault.msg or type(fault).__name__) from fault
        except (HTTPException, ConnectionError, TimeoutError, ssl.SSLError) as error:
            raise VsphereError(f"{self._site.server}: {error}") from error

    def _is_logged_in(self) -> bool:
        with suppress(vim.fault.NotAuthenticated):
            return self._host is not None and bool(self._content.sessionManager.currentSession)
        return False

    def _log_in(self) -> None:
        site = self._site
        self.close()
        stub = SoapStubAdapter(
            site.server,
            site.port,
            version=_API,
            sslContext=ssl.create_default_context(cafile=site.trust),
            httpConnectionTimeout=CALL_DEADLINE_S,
        )
        content = self._content = vim.ServiceInstance("ServiceInstance", stub).RetrieveContent()
        content.sessionManager.Login(site.user, site.password.get_secret_value())
        view = content.viewManager.CreateContainerView(content.rootFolder, [vim.HostSystem], True)
        hosts = {one.name: one for one in view.view}
        fitting = [one for name, one in hosts.items() if site.host in ("", name)]
        if len(fitting) != 1:
            raise VsphereError(f"{FILE_NAME}: host must be one of {', '.join(sorted(hosts))}")
        if site.datastore not in [one.name for one in fitting[0].datastore]:
            raise VsphereError(f"{FILE_NAME}: the host has no datastore {site.datastore}")
        self._host = fitting[0]
