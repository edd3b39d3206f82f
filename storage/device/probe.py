"""Reads every entry of an index in a separate process, which may crash.

LMDB trusts its pages. A damaged page can make it abort, and with it the process that reads. So the
audit first reads the index in this process. If a signal of that kind kills it, the whole index is
failed, and no other process has to crash. A process that was killed by such a signal anyway also
runs this one when it starts again.
"""

from __future__ import annotations

import signal
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from subprocess import DEVNULL

import trio

from atoll.log import get_logger
from atoll.roles import RoleContext
from atoll.world import real_world
from storage.data_folder import StorageFolder
from storage.device.folder import DeviceFolder
from storage.model.index import TABLES, Index

ENTRIES_A_SNAPSHOT = 20_000
PATIENCE_S = 10.0
"""How long a process waits for this before it opens its devices again; the audit waits longer."""
Probe = Callable[[Path], Awaitable[str | None]]
log = get_logger()
_DEADLY = frozenset((signal.SIGABRT, signal.SIGSEGV, signal.SIGBUS, signal.SIGFPE, signal.SIGILL))


async def probe(device: Path) -> str | None:
    """Read a device's index in another process; return the signal if a damaged index killed it.

    On cancel: the process is ended.

    Args:
        device: folder of the device.

    Raises:
        OSError: the process cannot be started.
    """
    command = [sys.executable, "-P", "-m", "storage.device.probe", str(device)]
    try:
        done = await trio.run_process(
            command, check=False, stdin=b"", stdout=DEVNULL, stderr=DEVNULL
        )
    except RuntimeError as error:  # trio starts a process from a thread, which has the same limit
        raise OSError(str(error)) from error
    number = -done.returncode
    return signal.Signals(number).name if number in _DEADLY else None


async def fail_deadly(context: RoleContext) -> None:
    """If an index may have killed this process's predecessor, fail devices whose index kills."""
    if -context.last_exit_code not in _DEADLY:
        return
    devices, disk = StorageFolder(context.data).devices, context.world.disk
    for name in disk.entries(devices):
        with trio.move_on_after(PATIENCE_S):
            killer = await probe(devices / name)
            if killer is not None:
                reason = f"reading the index crashed the process ({killer})"
                log.error("device failed", device=name, reason=reason)
                DeviceFolder(disk, devices / name).fail(reason)


def walk(index: Index) -> None:
    """Read every entry, in several snapshots."""
    for table in TABLES:
        last, taken = b"", ENTRIES_A_SNAPSHOT
        while taken == ENTRIES_A_SNAPSHOT:
            taken = 0
            with index.snapshot() as snapshot:
                for key, _ in snapshot.scan(table, last):
                    taken += 1
                    if taken == ENTRIES_A_SNAPSHOT:
                        last = key  # the next snapshot begins with this key
                        break


def main(folder: DeviceFolder) -> None:
    """Read the whole index of a device."""
    description = folder.read()
    if description is not None:
        walk(folder.open_index(description))


if __name__ == "__main__":
    main(DeviceFolder(real_world().disk, Path(sys.argv[1])))
