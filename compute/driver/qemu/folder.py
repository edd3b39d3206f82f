"""The folder of one guest.

    spec.json     the configuration that QEMU was started with, written before the start
    grants.json   the exports that the guest's user may open
    pid           QEMU's process id; QEMU itself holds a lock on this file
    qmp, qmp2     QMP sockets: one for the agent, one for operators
    serial        the serial console's socket
    console.log   the latest console output; console.log.1 has the output before that
    agent         the guest agent's socket
    drive.iso     the config drive
    saved         the guest's memory, while it is suspended
    uefi.nvram    its UEFI variables; tpm.nvram has the state of its TPM
    tpm.pid       the process id of its TPM, locked likewise
    log           QEMU's own output

The folder belongs to the agent. QEMU cannot enter it, and inherits open descriptors instead.
"""

from __future__ import annotations

import fcntl
import json
import os
from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Annotated, Literal, TypeAlias

import trio
from pydantic import Field, TypeAdapter

from atoll.world import Disk as FileSystem
from atoll.world import FileTooLargeError, read_file
from compute.driver.interface import Found, Phase
from compute.driver.qemu.devices import explain
from compute.driver.qemu.grants import GuestGrants
from compute.driver.streams import FRAME_SIZE_BYTES_MAX
from compute.protocol.desired_state import CloudId, Guest
from compute.protocol.hardware import Hardware

SOCKETS = ("qmp", "qmp2", "serial", "agent")
DRIVE, SAVED, TPM_PID = "drive.iso", "saved", "tpm.pid"
CONSOLE_SIZE_BYTES_MAX = 512 * 1024
"""The size limit of each of a guest's two console logs."""
LOG_TAIL_SIZE_BYTES = 4096
_SPEC_SIZE_BYTES_MAX = 256 * 1024
Accelerator: TypeAlias = Literal["kvm", "tcg"]
_OWN = os.O_CLOEXEC | os.O_NOFOLLOW


@dataclass(frozen=True, slots=True, kw_only=True)
class Spec:
    """The configuration that a guest's process was started with.

    Attributes:
        cloud: the id of the cloud that started it.
        guest: the desired state at that time, except for the exports of swapped disks.
        machine: QEMU's versioned machine type, which saved state depends on.
        cpu: the CPU model that the guest sees.
        user: the index of its user in `GuestUsers`.
        folders: the inherited descriptor of each folder that may contain its disks' sockets.
        vcpus_max: the limit for live resize; 0 if the guest does not support that.
        memory_mib_max: likewise.
        dimms_mib: memory that was hot-plugged before a migration or suspend.
        slots: the addresses of its disks and ports; see `slots`. Earlier releases set them only
            for a migration or suspend.
        queues: how many queues each virtio disk, SCSI controller or multiqueue interface has.
    """

    cloud: CloudId
    guest: Guest
    machine: Annotated[str, Field(pattern=r"^[\w.-]+$")]
    cpu: str
    accelerator: Accelerator
    user: Annotated[int, Field(ge=0)]
    folders: dict[str, int]
    vcpus_max: int = 0
    memory_mib_max: int = 0
    dimms_mib: tuple[int, ...] = ()
    slots: dict[str, int] = field(default_factory=dict)
    queues: Annotated[int, Field(ge=1)] = 1
    version: Literal[1] = 1

    @property
    def hardware(self) -> Hardware:
        """The guest's hardware, with the machine type, CPU and slots of its start."""
        desired = self.guest.hardware or Hardware()
        return replace(desired, machine=self.machine, cpu=self.cpu, slots=self.slots)

    def with_swaps(self, desired: Guest) -> Spec:
        """Return the spec with the exports that committed volume swaps have given its disks."""
        if desired.starts != self.guest.starts or desired.migration:
            return self  # those exports may be for another process
        uris = {disk.id: disk.uri for disk in desired.disks}
        disks = tuple(replace(disk, uri=uris.get(disk.id, disk.uri)) for disk in self.guest.disks)
        return replace(self, guest=replace(self.guest, disks=disks))

    def found(self, phase: Phase, reason: str = "") -> Found:
        """Return a guest's observed state: a phase, with the cloud, start count and migration."""
        migration = self.guest.migration
        return Found(
            phase=phase,
            reason=reason,
            cloud=self.cloud,
            starts=self.guest.starts,
            migration_id=migration.id if migration else "",
        )


SPEC = TypeAdapter(Spec)


class AlreadyRunningError(Exception):
    """The guest's process is running."""


class GuestFolder:
    """The folder of one guest.

    Attributes:
        path: where it is.
        grants: the exports that the guest's user may open.
    """

    def __init__(self, files: FileSystem, path: Path) -> None:
        """Wrap a folder, which need not exist."""
        self.path = path
        self.grants = GuestGrants(files, path)
        self._files = files

    def make(self) -> None:
        """Create the folder, unless it exists."""
        self._files.make_folder(self.path)

    def write(self, spec: Spec) -> None:
        """Store the spec durably."""
        self._files.replace(self.path / "spec.json", SPEC.dump_json(spec, indent=1))

    def read(self) -> Spec | None:
        """Return the stored spec, or None if it is missing or damaged."""
        try:
            data = read_file(self._files, self.path / "spec.json", _SPEC_SIZE_BYTES_MAX)
            return SPEC.validate_python(json.loads(data))
        except (FileNotFoundError, FileTooLargeError, ValueError):
            return None

    def found(self, phase: Phase, reason: str = "") -> Found:
        """Return the guest's observed state: a phase, with details from its stored spec."""
        spec = self.read()
        return spec.found(phase, reason) if spec else Found(phase=phase, reason=reason)

    def is_saved(self) -> bool:
        """Return whether the folder contains the memory of a suspended guest."""
        return (self.path / SAVED).exists()

    def drop_saved(self) -> None:
        """Delete saved memory durably. Once the guest runs, it no longer matches the disks."""
        if self.is_saved():
            self._files.unlink(self.path / SAVED)
            self._files.sync_folder(self.path)

    def read_drive(self) -> bytes:
        """Return the config drive that the guest was started with, if any."""
        return self.tail(DRIVE, FRAME_SIZE_BYTES_MAX)

    def inherit_console(self, written: bytes) -> None:
        """Store the console log from another host, unless the guest already has one here."""
        if written and not self.read_console(1):
            self._files.replace(self.path / "console.log.1", written)

    def is_running(self, name: str = "pid") -> bool:
        """Return whether the process of a pid file is running; by default QEMU."""
        try:
            os.close(self.lock(name))
        except FileNotFoundError:
            return False
        except AlreadyRunningError:
            return True
        return False

    def pid(self, name: str = "pid") -> int | None:
        """Return the pid in a pid file, or None if there is none. The process may have exited."""
        try:
            text = read_file(self._files, self.path / name, 20)
        except FileNotFoundError:
            return None
        return int(text) if text.strip().isdigit() else None

    def processes(self) -> list[int]:
        """Return the pids of the guest's running processes; some drivers use several."""
        names = (name for name in self._files.entries(self.path) if name.endswith("pid"))
        mark = self.path.name.encode()  # another process may have reused the pid
        return [pid for pid in map(self.pid, names) if pid and mark in _read_proc(pid, "cmdline")]

    def is_frozen(self) -> bool:
        """Return whether a signal has stopped any of the guest's processes."""
        return any(b") T " in _read_proc(pid, "stat") for pid in self.processes())

    @asynccontextmanager
    async def open_for_start(self, drive: bytes) -> AsyncIterator[dict[str, int]]:
        """Yield the descriptors for a new QEMU process, by file name. "pid" carries the lock.

        The sockets accept no connections until QEMU listens on them.

        Args:
            drive: the image of the guest's config drive, if it has one.

        Raises:
            AlreadyRunningError: the guest's process is running.
        """
        with ExitStack() as stack:
            fds = {"pid": self.lock("pid", os.O_CREAT)}
            stack.callback(os.close, fds["pid"])
            for name, flags in (("console.log", os.O_APPEND), ("log", os.O_TRUNC)):
                fds[name] = os.open(
                    self.path / name, os.O_CREAT | os.O_WRONLY | flags | _OWN, 0o600
                )
                stack.callback(os.close, fds[name])
            self._files.unlink(self.path / DRIVE)
            if drive:
                self._files.replace(self.path / DRIVE, drive)
                fds[DRIVE] = os.open(self.path / DRIVE, os.O_RDONLY | _OWN)
                stack.callback(os.close, fds[DRIVE])
            folder = stack.enter_context(_open_directory(self.path))
            for name in SOCKETS:
                self._files.unlink(self.path / name)
                socket = stack.enter_context(trio.socket.socket(trio.socket.AF_UNIX))
                await socket.bind(f"/proc/self/fd/{folder}/{name}")
                fds[name] = socket.fileno()
            yield fds

    async def connect(self, name: str) -> trio.socket.SocketType:
        """Return a connection to one of the guest's sockets.

        Raises:
            OSError: nobody listens there.
        """
        socket = trio.socket.socket(trio.socket.AF_UNIX)
        try:
            with _open_directory(self.path) as folder:  # gives a path that fits a socket address
                await socket.connect(f"/proc/self/fd/{folder}/{name}")
        except BaseException:
            socket.close()
            raise
        return socket

    def last_output_line(self) -> str:
        """Return the last line of QEMU's output, or "" if there is none."""
        lines = self.tail("log", LOG_TAIL_SIZE_BYTES).decode(errors="replace").splitlines()
        spec = self.read()
        return explain(lines[-1], spec.folders if spec else {}) if lines else ""

    def read_console(self, size_bytes_max: int) -> bytes:
        """Return the tail of the guest's console log."""
        last = self.tail("console.log", size_bytes_max)
        return self.tail("console.log.1", size_bytes_max - len(last)) + last

    def trim_console(self) -> None:
        """Rotate the console log if it is too large. Output written during the rotation is lost."""
        path = self.path / "console.log"
        try:
            if path.stat().st_size <= CONSOLE_SIZE_BYTES_MAX:
                return
        except FileNotFoundError:
            return
        self._files.replace(
            self.path / "console.log.1", self.tail("console.log", CONSOLE_SIZE_BYTES_MAX)
        )
        os.truncate(path, 0)  # QEMU opened it for appending

    def remove(self) -> None:
        """Delete the folder. The guest's process must have exited."""
        for name in self._files.entries(self.path):
            self._files.unlink(self.path / name)
        if self.path.exists():
            self.path.rmdir()

    def lock(self, name: str, flags: int = 0) -> int:
        """Lock a pid file and return its descriptor. A child that inherits it keeps the lock."""
        fd = os.open(self.path / name, os.O_RDONLY | flags | _OWN, 0o600)
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            os.close(fd)
            raise AlreadyRunningError from error
        return fd

    def tail(self, name: str, size_bytes_max: int) -> bytes:
        """Return the tail of a file in the folder; empty if the file is missing."""
        try:
            file = self._files.open(self.path / name)
        except FileNotFoundError:
            return b""
        try:
            size_bytes = file.size()
            data = bytearray(min(size_bytes, max(0, size_bytes_max)))
            return bytes(data[: file.read_into(data, size_bytes - len(data))])
        finally:
            file.close()


def _read_proc(pid: int, name: str) -> bytes:
    """Return the contents of /proc/PID/NAME; empty if the process has exited."""
    try:
        return Path(f"/proc/{pid}/{name}").read_bytes()
    except (FileNotFoundError, ProcessLookupError):
        return b""


@contextmanager
def open_folders(paths: Iterable[Path]) -> Iterator[dict[str, int]]:
    """Yield an `O_PATH` descriptor for each folder, by path, for a guest to inherit.

    Raises:
        OSError: a folder does not exist.
    """
    with ExitStack() as stack:
        yield {str(path): stack.enter_context(_open_directory(path)) for path in sorted(set(paths))}


@contextmanager
def _open_directory(path: Path) -> Iterator[int]:
    fd = os.open(path, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        yield fd
    finally:
        os.close(fd)
