"""The export of one disk for one attachment, by a `qemu-storage-daemon` process.

Each export has a folder with these files:

    disk     the disk's id
    order    the `Open` task as JSON; if missing, the export is writable and unlimited
    pid      written by the daemon
    qmp      the daemon's control socket

QEMU locks the exported file, so no second process can write to it.

The NBD sockets are in the folder `sockets`, named by attachment id. The compute agent passes each
guest a descriptor of that folder at boot, which also covers disks that are attached later. A guest
can open only the sockets that were granted to its user.
"""

from __future__ import annotations

import os
import signal
from dataclasses import asdict
from pathlib import Path
from urllib.parse import quote

import trio

from atoll import linux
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
"""A daemon that has not exited this long after SIGTERM is killed."""
POLL_S = 0.1
_SIZE_BYTES_MAX = 4096
_LISTENERS = 2  # NBD and QMP
_NODE, _TARGET, _JOB = "disk", "copy", "copy"


def sockets_folder(exports: Path) -> Path:
    """Return the folder of the NBD sockets, which is beside the folder of exports."""
    return exports.with_name("sockets")


class Export:
    """A handle for an export, which need not exist.

    Attributes:
        uri: the NBD URI for clients on this host.
    """

    def __init__(self, folder: Path, world: World) -> None:
        self.id = folder.name
        self._folder = folder
        self._socket = sockets_folder(folder.parent) / self.id
        self.uri = f"nbd+unix:///{self.id}?socket={quote(str(self._socket))}"
        self._files = world.disk

    def disk_id(self) -> str:
        """Return the id of the exported disk, or "" if the export does not exist."""
        return self._read("disk")

    def task(self) -> Open:
        """Return the task that the export was opened with."""
        if recorded := self._read("order"):
            return Open.model_validate_json(recorded)
        return Open(disk_id=self.disk_id(), export_id=self.id)

    def record(self, task: Open) -> None:
        """Store the disk and the options that `start` uses."""
        self._files.make_folder(self._folder)
        self._files.replace(self._folder / "order", task.model_dump_json().encode())
        self._files.replace(self._folder / "disk", task.disk_id.encode())

    def is_served(self) -> bool:
        """Return whether the daemon is running."""
        pid = self._pid()
        try:
            command = Path(f"/proc/{pid}/cmdline").read_bytes() if pid else b""
        except (FileNotFoundError, ProcessLookupError):
            return False
        return self.id.encode() in command  # otherwise the pid was reused

    def is_connected(self) -> bool:
        """Return whether the daemon has a client. QMP has no command for this."""
        if not self.is_served():
            return False
        descriptors = Path(f"/proc/{self._pid()}/fd").iterdir()
        return sum(str(one.readlink()).startswith("socket:") for one in descriptors) > _LISTENERS

    async def start(self, disk: Path) -> None:
        """Start the daemon if needed; raises DriverError. On cancel: it may be running."""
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
        """Stop the daemon; raises DriverError if it survives SIGKILL. On cancel: it may run on."""
        for number in (signal.SIGTERM, signal.SIGKILL):
            if self.is_served():
                await self._signal(number)
        if self.is_served():
            raise DriverError(f"The disk's export process {self._pid()} does not exit.")

    async def end(self) -> None:
        """Stop the daemon and delete the export's files; raises as `stop`."""
        await self.stop()
        self._files.unlink(self._socket)
        for name in self._files.entries(self._folder):
            self._files.unlink(self._folder / name)
        if self._folder.exists():
            self._folder.rmdir()

    async def copy(self, target: Path) -> None:
        """Copy the disk's current content to a file of the same size, while clients keep writing.

        After a cancellation or a QmpError, the file's content is undefined.
        """
        async with open_monitor(self._folder / "qmp") as monitor:
            await _clear(monitor)
            try:
                node = {"driver": "file", "node-name": _TARGET, "filename": str(target)}
                await monitor.execute("blockdev-add", {**node, "discard": "unmap"})
                job = {"job-id": _JOB, "device": _NODE, "target": _TARGET, "sync": "full"}
                await monitor.execute("blockdev-backup", {**job, "auto-dismiss": False})
                while (state := (await monitor.execute("query-jobs"))[0])["status"] != "concluded":
                    await trio.sleep(POLL_S)
            finally:
                with trio.CancelScope(shield=True, deadline=trio.current_time() + STOP_DEADLINE_S):
                    await _clear(monitor)
            if "error" in state:
                raise RefusedError(state["error"])

    def _command(self, disk: Path) -> list[str]:
        socket = Path(os.path.relpath(self._socket, self._folder))  # a socket's path must be short
        file, task = f"file.driver=file,file.filename={_comma(disk)}", self.task()
        throttles, top = _throttles(task.limits)
        export = f"type=nbd,id=disk,node-name={top},name={self.id}"
        export += f",writable={'off' if task.is_read_only else 'on'}"
        if disk.suffix == ".qcow2":
            # Its cluster tables are cached in the daemon. If that is killed, clients reconnect
            # without learning that their unflushed writes are gone.
            export += ",writethrough=on"
        return [
            *(PROGRAM, "--daemonize", "--pidfile", "pid"),
            *("--chardev", "socket,id=qmp,path=qmp,server=on,wait=off", "--monitor", "chardev=qmp"),
            *("--blockdev", f"driver={disk.suffix[1:]},node-name={_NODE},discard=unmap,{file}"),
            *throttles,
            *("--nbd-server", f"addr.type=unix,addr.path={socket},max-connections=0"),
            *("--export", export),
        ]

    async def _signal(self, number: signal.Signals) -> None:
        """Send a signal to the daemon, and wait up to `STOP_DEADLINE_S` for it to exit."""
        try:
            process = linux.pidfd_open(self._pid())
        except ProcessLookupError:
            return
        try:
            if self.is_served():
                linux.pidfd_send_signal(process, number)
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
    """Cancel any copy job, including one that a dead agent started."""
    while jobs := await monitor.execute("query-jobs"):
        is_over = jobs[0]["status"] == "concluded"
        await monitor.execute("job-dismiss" if is_over else "job-cancel", {"id": _JOB})
        if not is_over:
            await trio.sleep(POLL_S)
    nodes = await monitor.execute("query-named-block-nodes")
    if any(node["node-name"] == _TARGET for node in nodes):
        await monitor.execute("blockdev-del", {"node-name": _TARGET})


def _throttles(limits: Limits) -> tuple[list[str], str]:
    """Return the options for one throttle filter per limit, and the name of the topmost node.

    A single filter cannot limit both the total and reads or writes.
    """
    options, below = [], _NODE
    for name, rate in asdict(limits).items():
        if rate["per_s"]:
            way, unit = name.split("_")
            key = f"limits.{'bps' if unit == 'bytes' else unit}-{way}"
            bucket = f"{key}={rate['per_s']},{key}-max={max(rate.values())}"
            node = f"node-name={name},throttle-group={name},file={below},discard=unmap"
            options += ["--object", f"throttle-group,id={name},{bucket}"]
            options += ["--blockdev", f"driver=throttle,{node}"]
            below = name
    return options, below


def _comma(path: Path) -> str:
    """Escape a path for QEMU's option syntax."""
    return str(path).replace(",", ",,")
