"""One adapter per device of a guest. Like the guest, it outlives the agent.

    ID-flat.vmdk   a disk as a raw file, through FUSE; ESXi requires this name
    ID.port        marks that the port may have a bridge
    ID.pid         the process id of the adapter's QEMU
    ID.fuse.pid    the process id of a disk's nbdfuse
    ID.nbd         the socket between those two

All functions here block, and raise `OSError`.
"""

from __future__ import annotations

import os
import select
import signal
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from atoll import linux
from atoll.disk_file.programs import daemon_command, fuse_command
from atoll.json_types import Json
from atoll.supervisor.lock import holder
from atoll.world import Disk as Files
from compute.driver.adapted.hypervisor import Bridged
from compute.driver.interface import Tap
from compute.driver.qemu.devices import device_name, disk_node, explain, socket_of
from compute.driver.qemu.folder import GuestFolder, open_folders
from compute.driver.qemu.process import KILL_DEADLINE_S, run, run_detached
from compute.preflight import PROGRAM
from compute.protocol.desired_state import Disk

DISK, PORT = "-flat.vmdk", ".port"
RECONNECT_S = 86_400
"""These guests are not paused when a disk goes offline, so their I/O has to wait for it."""
_FUSE_PID = ".fuse.pid"
_NOBODY = "65534:65534"


def link_of(port_id: str) -> str:
    """Return the prefix of a port's interface names; Xen appends four characters."""
    return f"at{device_name(port_id)[1:10]}"


def bridge_of(port_id: str) -> str:
    """Return the name of a port's bridge."""
    return f"{link_of(port_id)}-br"


def _remove_link(name: str) -> None:
    """Delete a network interface, if it exists."""
    with suppress(OSError):  # it does not exist
        run("ip", "link", "delete", name)


class Adapters:
    """The adapters in the folder of one guest."""

    def __init__(self, files: Files, folder: Path) -> None:
        self._files = files
        self._folder = folder

    def ids(self) -> frozenset[str]:
        """Return the ids of the devices that have a file in the folder."""
        names = (one for one in self._files.entries(self._folder) if one.endswith((DISK, PORT)))
        return frozenset(name.removesuffix(DISK).removesuffix(PORT) for name in names)

    def process(self, device_id: str) -> int | None:
        """Return the pid of a device's QEMU, or None if it is not running."""
        return holder(self._folder / f"{device_id}.pid")

    def is_running(self, device_id: str) -> bool:
        """Return whether all processes of a device's adapter are running.

        A disk's adapter from 0.4.0 has no nbdfuse. It can store wrong data, so it must not count.
        """
        is_disk = f"{device_id}{DISK}" in self._files.entries(self._folder)
        return bool(self.process(device_id) and (not is_disk or self._fuse_process(device_id)))

    def serve(self, disk: Disk) -> Path:
        """Start a disk's adapter, and return the raw file that it provides."""
        with open_folders([socket_of(disk).parent]) as folders:
            node = disk_node(disk, folders) | {"reconnect-delay": RECONNECT_S}
            try:
                return self.serve_node(disk.id, node, folders.values())
            except OSError as error:
                raise OSError(explain(str(error), folders)) from error

    def serve_node(self, disk_id: str, node: Json, fds: Collection[int] = ()) -> Path:
        """Like `serve`, for a block node of QEMU and the descriptors that it names."""
        file, pid_file = self._folder / f"{disk_id}{DISK}", self._folder / f"{disk_id}{_FUSE_PID}"
        self._files.replace(file, b"")
        self._files.unlink(pid_file)
        with open_folders([self._folder]) as folders:
            (fd,) = folders.values()
            socket = f"/proc/self/fd/{fd}/{disk_id}.nbd"  # the real path may be too long
            daemon = daemon_command(node, socket, is_read_only=node.get("read-only", False))
            run(*daemon, *self._detached(disk_id), fds=(*fds, fd))
            run_detached(fuse_command(file, socket, pid_file), pid_file, fds=(fd,))
        return file

    def bridge(self, port_id: str, tap: Tap) -> Bridged:
        """Start a port's adapter, and return its bridge. No frame on it reaches the host itself."""
        link = link_of(port_id)
        bridge, relay = bridge_of(port_id), f"{link}-tap"
        self._files.replace(self._folder / f"{port_id}{PORT}", b"")
        rules = f'type filter hook input priority filter; iifname "{link}*" drop;'
        run("nft", f"table bridge {link} {{ chain input {{ {rules} }}; }}")
        run("ip", "link", "add", bridge, "type", "bridge", "mcast_snooping", "0")
        run(
            *(PROGRAM, "-machine", "none", "-nodefaults", "-no-user-config", "-display", "none"),
            *("-sandbox", "on", "-runas", _NOBODY, *self._detached(port_id)),
            *("-netdev", f"tap,id=port,fd={tap.fd}"),
            *("-netdev", f"tap,id=relay,ifname={relay},script=no,downscript=no"),
            *("-netdev", "hubport,id=one,hubid=0,netdev=port"),
            *("-netdev", "hubport,id=other,hubid=0,netdev=relay"),
            fds=(tap.fd,),
        )
        run("ip", "link", "set", relay, "mtu", str(tap.mtu), "master", bridge)
        for name in (relay, bridge):
            bring_up(name)
        return Bridged(id=port_id, mac=tap.mac, bridge=bridge, link=link)

    def remove(self, device_id: str) -> None:
        """Stop a device's adapter, and delete its files, mount and interfaces."""
        for pid in (self.process(device_id), self._fuse_process(device_id)):
            if pid:
                _kill(pid)
        names = [one for one in self._files.entries(self._folder) if one.startswith(device_id)]
        if f"{device_id}{DISK}" in names:
            with suppress(OSError):  # it was never mounted
                run("umount", "--lazy", "--no-canonicalize", f"{self._folder}/{device_id}{DISK}")
        if f"{device_id}{PORT}" in names:
            link = link_of(device_id)
            _remove_link(link)
            _remove_link(bridge_of(device_id))
            run("nft", f"table bridge {link}; delete table bridge {link}")
        for name in names:
            self._files.unlink(self._folder / name)

    def _fuse_process(self, device_id: str) -> int | None:
        folder = GuestFolder(self._files, self._folder)
        pid = folder.pid(f"{device_id}{_FUSE_PID}")
        return pid if pid in folder.processes() else None

    def _detached(self, device_id: str) -> tuple[str, ...]:
        return ("--daemonize", "--pidfile", str(self._folder / f"{device_id}.pid"))


def bring_up(name: str) -> None:
    """Bring an interface up with ARP and IPv6 disabled, so that the host sends nothing on it."""
    with suppress(FileNotFoundError):  # a kernel without IPv6
        Path(f"/proc/sys/net/ipv6/conf/{name}/disable_ipv6").write_text("1")
    run("ip", "link", "set", name, "arp", "off", "up")


def _kill(pid: int) -> None:
    with suppress(ProcessLookupError), os.fdopen(linux.pidfd_open(pid), "rb", 0) as process:
        linux.pidfd_send_signal(process.fileno(), signal.SIGKILL)
        ended = select.poll()
        ended.register(process, select.POLLIN)
        if not ended.poll(KILL_DEADLINE_S * 1000):
            raise TimeoutError(f"process {pid} does not end")
