"""A node's information about itself for operators' tools: rings, devices, and kernel statistics."""

from __future__ import annotations

import hashlib
import os
from pathlib import Path
from typing import Final

from atoll import __version__
from atoll.world import World, wall_s
from ring import Ring
from storage.data_folder import StorageFolder
from storage.device.index_home import LINK_SUFFIX
from storage.device.payload import PayloadFolder
from storage.model.path import PathHasher
from storage.placement.rings import Rings, read_rings, ring_path
from storage.placement.rings_file import read_epoch
from storage.swift.operator.daemon_view import Numbers, daemon_check
from storage.swift.operator.view import Endpoint

_SWIFT_CONF: Final = "/etc/swift/swift.conf"


class LocalView:
    """Provides the information; see `storage.swift.operator.view.NodeView`.

    Args:
        world: clock and disk.
        folder: the store's data folder.
        hasher: computes the hashes of paths.
        numbers: returns the node's metrics.
        proc: the folder with the kernel's statistics (/proc).
    """

    def __init__(
        self,
        world: World,
        folder: StorageFolder,
        hasher: PathHasher,
        numbers: Numbers,
        proc: Path = Path("/proc"),
    ) -> None:
        self._world = world
        self._folder = folder
        self._hasher = hasher
        self._numbers = numbers
        self._proc = proc
        self._known: Rings | None = None

    @property
    def _rings(self) -> dict[str, Ring]:
        """The rings by name; read again when they have changed."""
        epoch = read_epoch(self._world.disk, self._folder.rings)
        if self._known is None or self._known.file.epoch != epoch:
            self._known = read_rings(self._world.disk, self._folder.rings)
        return dict(self._known.by_name)

    def locate(self, policy: int, *names: str) -> tuple[int, list[Endpoint]]:
        """Return the partition and the devices of an account, container or object."""
        ring = self._rings[("accounts", "containers", f"objects-{policy}")[len(names) - 1]]
        partition = ring.partition(self._hasher(*names))
        devices = ring.primaries(partition)
        return partition, [Endpoint(one.node, one.port, one.device) for one in devices]

    def recon(self, check: str) -> object | None:
        """Return the document for a check, or None if there is no such check."""
        method = {
            "version": self._version,
            "time": self._time,
            "devices": self._devices,
            "diskusage": self._disk_usage,
            "unmounted": self._unmounted,
            "mounted": self._mounted,
            "quarantined": self._quarantined,
            "ringmd5": self._ring_md5,
            "swiftconfmd5": lambda: {_SWIFT_CONF: None},
            "load": self._load,
            "mem": self._memory,
            "sockstat": self._sockets,
        }.get(check)
        if method is not None:
            return method()
        return daemon_check(check, self._numbers, wall_s(self._world.clock))

    def _version(self) -> object:
        return {"version": f"atoll {__version__}"}

    def _time(self) -> object:
        return wall_s(self._world.clock)

    def _names(self) -> list[str]:
        names = self._world.disk.entries(self._folder.devices)
        return [name for name in names if not name.endswith(LINK_SUFFIX)]

    def _devices(self) -> object:
        return {str(self._folder.devices): self._names()}

    def _disk_usage(self) -> object:
        usage = []
        for name in self._names():
            stats = os.statvfs(self._folder.devices / name)
            size, free = stats.f_frsize * stats.f_blocks, stats.f_frsize * stats.f_bavail
            used = stats.f_frsize * (stats.f_blocks - stats.f_bavail)
            usage.append(
                {"device": name, "mounted": True, "size": size, "used": used, "avail": free}
            )
        return usage

    def _unmounted(self) -> object:
        """Return the devices that are in the rings but missing on the node."""
        there = set(self._names())
        known = {
            device.device
            for ring in self._rings.values()
            for device in ring.devices
            if device is not None
        }
        return [{"device": name, "mounted": False} for name in sorted(known - there)]

    def _mounted(self) -> object:
        lines = (line.split() for line in self._read("mounts").splitlines())
        return [{"device": fields[0], "path": fields[1]} for fields in lines]

    def _quarantined(self) -> object:
        folders = (PayloadFolder(self._world.disk, self._folder.devices / n) for n in self._names())
        count = sum(len(self._world.disk.entries(folder.quarantine)) for folder in folders)
        return {
            "objects": count,
            "containers": 0,
            "accounts": 0,
            "policies": {"0": {"objects": count}},
        }

    def _ring_md5(self) -> object:
        return {
            str(ring_path(self._folder.rings, name)): hashlib.md5(
                ring.data, usedforsecurity=False
            ).hexdigest()
            for name, ring in sorted(self._rings.items())
        }

    def _load(self) -> object:
        one, five, fifteen, tasks, last = self._read("loadavg").split()
        return {
            "1m": float(one),
            "5m": float(five),
            "15m": float(fifteen),
            "tasks": tasks,
            "processes": int(last),
        }

    def _memory(self) -> object:
        pairs = (line.partition(":") for line in self._read("meminfo").splitlines())
        return {name: value.strip() for name, _, value in pairs}

    def _sockets(self) -> object:
        found: dict[str, int] = {}
        for line in self._read("net/sockstat").splitlines():
            fields = line.split()
            if fields[0] == "TCP:":
                counts = dict(zip(fields[1::2], map(int, fields[2::2]), strict=False))
                found["tcp_in_use"], found["orphan"] = counts["inuse"], counts["orphan"]
                found["time_wait"] = counts["tw"]
                found["tcp_mem_allocated_bytes"] = counts["mem"] * os.sysconf("SC_PAGE_SIZE")
        for line in self._read("net/sockstat6").splitlines():
            if line.startswith("TCP6: inuse"):
                found["tcp6_in_use"] = int(line.split()[2])
        return found

    def _read(self, name: str) -> str:
        return (self._proc / name).read_text()
