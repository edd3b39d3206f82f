"""Freezes guests that may be started on another host, so that none answers twice.

A guest runs while its host has a *lease*, which each answer of control renews. Without one it runs
for as long as the store confirms that its root disk is attached here; evacuation ends that
attachment first. So neither a dead control process nor a dead agent stops a guest.

The watchdog is a process of its own that outlives the cloud's, as guests do. It uses signals,
because a monitor hangs with its disk. It never ends a guest.
"""

from __future__ import annotations

import os
import signal
import sys
from contextlib import suppress
from pathlib import Path

import trio

from atoll.config import LogSettings
from atoll.log import configure, get_logger
from atoll.supervisor.lock import HeldError, Lock
from atoll.world import World, real_world
from compute.agent.lease import Lease
from compute.agent.paths import guests_folder, watchdog_lock
from compute.driver.qemu.folder import GuestFolder
from compute.protocol.desired_state import FENCE_S
from storage.volume.nbd.client import ExportError, open_export

ROUND_S = FENCE_S / 2
"""An attachment may end just after one round has seen it, and the next one waits in vain."""

log = get_logger()


async def watch(data: Path, world: World) -> None:
    """Guard a host until it has neither guests nor a lease. On cancel: frozen guests stay so."""
    lease, guests = Lease(data, world), guests_folder(data)
    while (ids := world.disk.entries(guests)) or lease.is_valid():
        async with trio.open_nursery() as nursery:
            for id_ in ids:
                nursery.start_soon(_guard, GuestFolder(world.disk, guests / id_), lease, world)
            await trio.sleep(ROUND_S)


async def _guard(folder: GuestFolder, lease: Lease, world: World) -> None:
    """Freeze or thaw a guest. A new lease thaws none: it may have come with a tombstone."""
    was_frozen = folder.is_frozen()
    if (lease.is_valid() and not was_frozen) or not folder.processes():
        return
    if (spec := folder.read()) and spec.guest.disks:
        doubt = await _doubt(spec.guest.disks[0].uri, world)
    else:
        doubt = "" if lease.is_valid() else "nobody knows its root disk"
    for pid in folder.processes():
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGSTOP if doubt else signal.SIGCONT)
    if doubt and not was_frozen:
        log.warning("a guest is frozen", guest=folder.path.name, reason=doubt)
    elif was_frozen and not doubt:
        log.info("a guest goes on", guest=folder.path.name)


async def _doubt(uri: str, world: World) -> str:
    """Return why a disk may be another host's, or nothing. Opening it asks a majority."""
    with trio.move_on_after(ROUND_S):
        try:
            async with open_export(world.network, uri):
                return ""
        except (ExportError, OSError) as error:
            return f"its root disk is refused: {error}"
    return "the store does not answer"


def main(data: Path) -> None:
    """Be the watchdog of the host in a data folder, unless it has one."""
    world = real_world()
    configure(LogSettings(), "watchdog", world.clock)
    with suppress(HeldError):
        lock = Lock(watchdog_lock(data))
        trio.run(watch, data, world)
        lock.release()


if __name__ == "__main__":
    main(Path(sys.argv[1]))
