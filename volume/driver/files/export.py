"""One disk served for one attachment, by a process that is nobody's child.

    disk     the disk's id
    order    how it is served, as JSON; without it, writable and without limits
    pid      of the process, written by itself
    qmp      the socket that it is told things by

QEMU locks the file that it serves, so no second process can write to it.

The sockets that guests connect to stand together in the folder `sockets`, named by the attachment.
A guest gets there by a descriptor that the agent of guests hands it when it starts, also for disks
that are plugged in later. It can open only the sockets that were granted to its user.
"""

from __future__ import annotations

import os
import signal
from dataclasses import asdict
from pathlib import Path
from urllib.parse import quote

import trio

from atoll.qmp import Monitor, RefusedError, open_monitor
from atoll.world import World, read_file
from storage.volume.model import Limits
from storage.volume.nbd.grants import Grants
from volume.driver.files.program import run
from volume.driver.interface import DriverError
from volume.protocol import Open

PROGRAM = "qemu-storage-daemon"
START_DEADLINE_S = 20.0
STOP_DEADLINE_S = 5.0
"""After which a process that does not end by itself is killed."""
LOOK_S = 0.1
_SIZE_BYTES_MAX = 4096
_LISTENERS = 2  # NBD and QMP
_NODE, _TARGET, _JOB = "disk", "copy", "copy"


def sockets_folder(exports: Path) -> Path:
    """Return where the sockets of exports stand, beside the folder of exports."""
    return exports.with_name("sockets")


class Export:
    """An export, which may be there or not.

    Attributes:
        uri: by which clients on this host get there.
    """

    def __init__(self, folder: Path, world: World) -> None:
        """Take its folder."""
        self.id = folder.name
        self._folder = folder
        self._socket = sockets_folder(folder.parent) / self.id
        self.uri = f"nbd+unix:///{self.id}?socket={quote(str(self._socket))}"
        self._files = world.disk

    def disk_id(self) -> str:
        """Return whose bytes are served; nothing where there is no such export."""
        return self._read("disk")

    def order(self) -> Open:
        """Return how the disk is served."""
        if recorded := self._read("order"):
            return Open.model_validate_json(recorded)
        return Open(disk_id=self.disk_id(), export_id=self.id)

    def record(self, order: Open) -> None:
        """Write down what is served and how, for each start from now on."""
        self._files.make_folder(self._folder)
        self._files.replace(self._folder / "order", order.model_dump_json().encode())
        self._files.replace(self._folder / "disk", order.disk_id.encode())

    def is_served(self) -> bool:
        """Return whether the process lives."""
        pid = self._pid()
        try:
            command = Path(f"/proc/{pid}/cmdline").read_bytes() if pid else b""
        except (FileNotFoundError, ProcessLookupError):
            return False
        return self.id.encode() in command  # else the number is another's by now

    def is_connected(self) -> bool:
        """Return whether the process has a connection. QMP has no command that tells."""
        if not self.is_served():
            return False
        descriptors = Path(f"/proc/{self._pid()}/fd").iterdir()
        return sum(str(one.readlink()).startswith("socket:") for one in descriptors) > _LISTENERS

    async def start(self, disk: Path) -> None:
        """Serve a disk, unless that is done. On cancel: it may be served.

        Raises:
            DriverError: it cannot be served.
        """
        if self.is_served():
            await trio.lowlevel.checkpoint()
            return
        for path in (self._socket, self._folder / "qmp", self._folder / "pid"):
            self._files.unlink(path)
        await run(*self._command(disk), folder=self._folder, deadline_s=START_DEADLINE_S)
        self.restrict()

    def restrict(self) -> None:
        """Let only the guest that has a grant connect; connections that exist are kept."""
        Grants(self._socket.parent).restrict_socket(self.id)

    async def stop(self) -> None:
        """End the process. On cancel: it may be there yet.

        Raises:
            DriverError: the kernel does not let its process end.
        """
        for number in (signal.SIGTERM, signal.SIGKILL):
            if self.is_served():
                await self._signal(number)
        if self.is_served():
            raise DriverError(f"The process {self._pid()}, which serves the disk, does not end.")

    async def end(self) -> None:
        """Have no such export; raises as `stop`."""
        await self.stop()
        self._files.unlink(self._socket)
        for name in self._files.entries(self._folder):
            self._files.unlink(self._folder / name)
        if self._folder.exists():
            self._folder.rmdir()

    async def copy(self, target: Path) -> None:
        """Copy the disk as it is now to a file of its size, while clients go on writing.

        On cancel, and on failure: the file holds anything.

        Raises:
            QmpError: it fails.
        """
        async with open_monitor(self._folder / "qmp") as monitor:
            await _clear(monitor)
            try:
                node = {"driver": "file", "node-name": _TARGET, "filename": str(target)}
                await monitor.execute("blockdev-add", {**node, "discard": "unmap"})
                job = {"job-id": _JOB, "device": _NODE, "target": _TARGET, "sync": "full"}
                await monitor.execute("blockdev-backup", {**job, "auto-dismiss": False})
                while (found := (await monitor.execute("query-jobs"))[0])["status"] != "concluded":
                    await trio.sleep(LOOK_S)
            finally:
                with trio.CancelScope(shield=True, deadline=trio.current_time() + STOP_DEADLINE_S):
                    await _clear(monitor)
            if "error" in found:
                raise RefusedError(found["error"])

    def _command(self, disk: Path) -> list[str]:
        socket = Path(os.path.relpath(self._socket, self._folder))  # short enough for an address
        file, order = f"file.driver=file,file.filename={_comma(disk)}", self.order()
        throttles, top = _throttles(order.limits)
        writable = "off" if order.is_read_only else "on"
        return [
            *(PROGRAM, "--daemonize", "--pidfile", "pid"),
            *("--chardev", "socket,id=qmp,path=qmp,server=on,wait=off", "--monitor", "chardev=qmp"),
            *("--blockdev", f"driver={disk.suffix[1:]},node-name={_NODE},discard=unmap,{file}"),
            *throttles,
            *("--nbd-server", f"addr.type=unix,addr.path={socket},max-connections=0"),
            *("--export", f"type=nbd,id=disk,node-name={top},name={self.id},writable={writable}"),
        ]

    async def _signal(self, number: signal.Signals) -> None:
        """Send a signal to the process, and wait a while for its end."""
        try:
            process = os.pidfd_open(self._pid())
        except ProcessLookupError:
            return
        try:
            if self.is_served():
                signal.pidfd_send_signal(process, number)
                with trio.move_on_after(STOP_DEADLINE_S):
                    await trio.lowlevel.wait_readable(process)
        finally:
            os.close(process)

    def _pid(self) -> int:
        text = self._read("pid")
        return int(text) if text.isdigit() else 0

    def _read(self, name: str) -> str:
        try:
            return read_file(self._files, self._folder / name, _SIZE_BYTES_MAX).decode().strip()
        except FileNotFoundError:
            return ""


async def _clear(monitor: Monitor) -> None:
    """Have no copying under way, also none that somebody began who is gone."""
    while jobs := await monitor.execute("query-jobs"):
        is_over = jobs[0]["status"] == "concluded"
        await monitor.execute("job-dismiss" if is_over else "job-cancel", {"id": _JOB})
        if not is_over:
            await trio.sleep(LOOK_S)
    nodes = await monitor.execute("query-named-block-nodes")
    if any(node["node-name"] == _TARGET for node in nodes):
        await monitor.execute("blockdev-del", {"node-name": _TARGET})


def _throttles(limits: Limits) -> tuple[list[str], str]:
    """Return the options of a filter for each limit, and the node on top of them.

    One filter takes no limit on the total together with one on reads or writes.
    """
    words, below = [], _NODE
    for name, rate in asdict(limits).items():
        if rate["per_s"]:
            way, unit = name.split("_")
            key = f"limits.{'bps' if unit == 'bytes' else unit}-{way}"
            bucket = f"{key}={rate['per_s']},{key}-max={max(rate.values())}"
            node = f"node-name={name},throttle-group={name},file={below},discard=unmap"
            words += ["--object", f"throttle-group,id={name},{bucket}"]
            words += ["--blockdev", f"driver=throttle,{node}"]
            below = name
    return words, below


def _comma(path: Path) -> str:
    """Return a path as QEMU's options take it."""
    return str(path).replace(",", ",,")
