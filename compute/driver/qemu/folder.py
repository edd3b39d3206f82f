"""The folder of one guest: what it was started with, its sockets, its process and its console.

    spec.json     what QEMU was started with, written before the start
    grants.json   the exports that its user may open
    pid           QEMU's process; locked for as long as it lives, whoever lives besides
    qmp, qmp2     its monitor: for the agent, and for people
    serial        its serial console
    console.log   what the guest wrote there last; console.log.1 is what it wrote before
    agent         the channel to the agent inside the guest
    drive.iso     its config drive
    saved         its memory, while it is suspended
    log           what QEMU itself said

QEMU inherits all of them opened and cannot reach the folder: it belongs to the agent.
"""

from __future__ import annotations

import fcntl
import json
import os
from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Annotated, Literal, TypeAlias

import trio
from pydantic import Field, TypeAdapter

from atoll.world import Disk as FileSystem
from atoll.world import read_file
from compute.driver.interface import Found, Phase
from compute.driver.qemu.devices import explain
from compute.driver.qemu.grants import GuestGrants
from compute.driver.streams import FRAME_SIZE_BYTES_MAX
from compute.protocol.desired_state import CloudId, Guest

SOCKETS = ("qmp", "qmp2", "serial", "agent")
DRIVE, SAVED = "drive.iso", "saved"
CONSOLE_SIZE_BYTES_MAX = 512 * 1024
"""Of each of the two files that a guest's console has."""
WORDS_SIZE_BYTES_MAX = 4096
_SPEC_SIZE_BYTES_MAX = 256 * 1024
Accelerator: TypeAlias = Literal["kvm", "tcg"]
_OWN = os.O_CLOEXEC | os.O_NOFOLLOW


@dataclass(frozen=True, slots=True, kw_only=True)
class Spec:
    """What a guest was started with.

    Attributes:
        cloud: that started it.
        guest: as it was wanted then.
        machine: the versioned type of QEMU's machine, which saved state depends on.
        cpu: the model that the guest sees.
        accelerator: "kvm" or "tcg".
        user: number of the user that it runs as.
        folders: where its disks are served, each with the descriptor by which it gets there.
        vcpus_max: that a guest which grows has room for.
        memory_mib_max: likewise.
        dimms_mib: memory that it was given in an earlier process.
        slots: where it had its disks and ports there, on its PCI bus; see `devices.slot_key`.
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
    version: Literal[1] = 1

    def found(self, phase: Phase, reason: str = "") -> Found:
        """Return what is known of the guest without asking it."""
        migration = self.guest.migration
        return Found(
            phase=phase,
            reason=reason,
            cloud=self.cloud,
            starts=self.guest.starts,
            migration_id=migration.id if migration else "",
        )


SPEC = TypeAdapter(Spec)


class HeldError(Exception):
    """The guest's process lives."""


class GuestFolder:
    """The folder of one guest.

    Attributes:
        path: where it is.
        grants: the exports that the guest's user may open.
    """

    def __init__(self, files: FileSystem, path: Path) -> None:
        """Take a folder that may not be there."""
        self.path = path
        self.grants = GuestGrants(files, path)
        self._files = files

    def make(self) -> None:
        """Have the folder."""
        self._files.make_folder(self.path)

    def write(self, spec: Spec) -> None:
        """Keep what the guest is about to be started with, durably."""
        self._files.replace(self.path / "spec.json", SPEC.dump_json(spec, indent=1))

    def read(self) -> Spec | None:
        """Return what the guest was started with, or None where nobody can tell."""
        try:
            data = read_file(self._files, self.path / "spec.json", _SPEC_SIZE_BYTES_MAX)
            return SPEC.validate_python(json.loads(data))
        except (FileNotFoundError, ValueError):
            return None

    def found(self, phase: Phase, reason: str = "") -> Found:
        """Return what is known of the guest by its folder alone."""
        spec = self.read()
        return spec.found(phase, reason) if spec else Found(phase=phase, reason=reason)

    def is_saved(self) -> bool:
        """Return whether the guest's memory is kept here."""
        return (self.path / SAVED).exists()

    def drop_saved(self) -> None:
        """Forget the guest's memory, durably: once it runs, that no longer fits its disks."""
        if self.is_saved():
            self._files.unlink(self.path / SAVED)
            self._files.sync_folder(self.path)

    def read_drive(self) -> bytes:
        """Return the config drive that the guest was started with, if any."""
        return self.tail(DRIVE, FRAME_SIZE_BYTES_MAX)

    def inherit_console(self, written: bytes) -> None:
        """Begin the console with what the guest wrote elsewhere, unless it has one here."""
        if written and not self.read_console(1):
            self._files.replace(self.path / "console.log.1", written)

    def is_held(self) -> bool:
        """Return whether the guest's process lives."""
        try:
            os.close(self._hold())
        except FileNotFoundError:
            return False
        except HeldError:
            return True
        return False

    def pid(self, name: str = "pid") -> int | None:
        """Return the guest's process, which may have ended; None where there never was one."""
        try:
            text = read_file(self._files, self.path / name, 20)
        except FileNotFoundError:
            return None
        return int(text) if text.strip().isdigit() else None

    def processes(self) -> list[int]:
        """Return all living processes that serve the guest; some drivers have several."""
        names = (name for name in self._files.entries(self.path) if name.endswith("pid"))
        mark = self.path.name.encode()  # a number may have gone to another process
        return [pid for pid in map(self.pid, names) if pid and mark in _shown(pid, "cmdline")]

    def is_frozen(self) -> bool:
        """Return whether a signal has stopped one of them."""
        return any(b") T " in _shown(pid, "stat") for pid in self.processes())

    @asynccontextmanager
    async def open_for_start(self, drive: bytes) -> AsyncIterator[dict[str, int]]:
        """Have descriptors for a new process, by name; the lock goes with "pid".

        Nobody can connect to the sockets before QEMU itself listens.

        Args:
            drive: the image of the guest's config drive, if it has one.

        Raises:
            HeldError: the guest's process lives.
        """
        with ExitStack() as stack:
            fds = {"pid": self._hold(os.O_CREAT)}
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
            folder = stack.enter_context(_way_to(self.path))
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
            with _way_to(self.path) as folder:  # which is short enough for a socket's address
                await socket.connect(f"/proc/self/fd/{folder}/{name}")
        except BaseException:
            socket.close()
            raise
        return socket

    def last_words(self) -> str:
        """Return the last line that QEMU said; none if it ended without a word."""
        lines = self.tail("log", WORDS_SIZE_BYTES_MAX).decode(errors="replace").splitlines()
        spec = self.read()
        return explain(lines[-1], spec.folders if spec else {}) if lines else ""

    def read_console(self, size_bytes_max: int) -> bytes:
        """Return the end of what the guest wrote to its console."""
        last = self.tail("console.log", size_bytes_max)
        return self.tail("console.log.1", size_bytes_max - len(last)) + last

    def trim_console(self) -> None:
        """Keep the console's files to their size; what is written at this very moment is lost."""
        path = self.path / "console.log"
        try:
            if path.stat().st_size <= CONSOLE_SIZE_BYTES_MAX:
                return
        except FileNotFoundError:
            return
        self._files.replace(
            self.path / "console.log.1", self.tail("console.log", CONSOLE_SIZE_BYTES_MAX)
        )
        os.truncate(path, 0)  # QEMU goes on at its end, wherever that is

    def remove(self) -> None:
        """Remove the folder, whose process has ended."""
        for name in self._files.entries(self.path):
            self._files.unlink(self.path / name)
        if self.path.exists():
            self.path.rmdir()

    def _hold(self, flags: int = 0) -> int:
        """Return the locked file of the process; the lock is kept by whoever inherits it."""
        fd = os.open(self.path / "pid", os.O_RDONLY | flags | _OWN, 0o600)
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            os.close(fd)
            raise HeldError from error
        return fd

    def tail(self, name: str, size_bytes_max: int) -> bytes:
        """Return the end of one of the files; none where it is missing."""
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


def _shown(pid: int, name: str) -> bytes:
    """Return what the kernel shows of a process; nothing of one that has ended."""
    try:
        return Path(f"/proc/{pid}/{name}").read_bytes()
    except (FileNotFoundError, ProcessLookupError):
        return b""


@contextmanager
def open_folders(paths: Iterable[Path]) -> Iterator[dict[str, int]]:
    """Have a descriptor for each of some folders, through which a guest gets there.

    Raises:
        OSError: there is none.
    """
    with ExitStack() as stack:
        yield {str(path): stack.enter_context(_way_to(path)) for path in sorted(set(paths))}


@contextmanager
def _way_to(path: Path) -> Iterator[int]:
    fd = os.open(path, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        yield fd
    finally:
        os.close(fd)
