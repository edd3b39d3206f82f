"""Fences guests: freezes those that may be started on another host, so that none runs twice.

A guest runs while its host has a *lease*, which each response from control renews. Without a lease
it runs as long as the store confirms that its root disk is attached to this host; evacuation ends
that attachment first. So neither a dead control process nor a dead agent stops a guest.

The watchdog is a separate process that, like the guests, outlives the cloud's processes. It uses
signals, because QEMU's monitor hangs when a disk does. It never destroys a guest.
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
"""Half the fencing time: an attachment may end just after a check, and the next may time out."""

log = get_logger()


async def watch(data: Path, world: World) -> None:
    """Check the guests until there are none and the lease has expired.

    On cancel: frozen guests stay frozen.
    """
    lease, guests = Lease(data, world), guests_folder(data)
    while (ids := world.disk.entries(guests)) or lease.is_valid():
        async with trio.open_nursery() as nursery:
            for id_ in ids:
                nursery.start_soon(_guard, GuestFolder(world.disk, guests / id_), lease, world)
            await trio.sleep(ROUND_S)


async def _guard(folder: GuestFolder, lease: Lease, world: World) -> None:
    """Freeze or thaw a guest. A renewed lease alone never thaws: it may come with a tombstone."""
    was_frozen = folder.is_frozen()
    if (lease.is_valid() and not was_frozen) or not folder.processes():
        return
    if (spec := folder.read()) and spec.guest.disks:
        reason = await _check_disk(spec.guest.disks[0].uri, world)
    else:
        reason = "" if lease.is_valid() else "its root disk is unknown"
    for pid in folder.processes():
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGSTOP if reason else signal.SIGCONT)
    if reason and not was_frozen:
        log.warning("a guest is frozen", guest=folder.path.name, reason=reason)
    elif was_frozen and not reason:
        log.info("a guest is thawed", guest=folder.path.name)


async def _check_disk(uri: str, world: World) -> str:
    """Return why a disk may belong to another host, or "". Opening it consults a quorum."""
    with trio.move_on_after(ROUND_S):
        try:
            async with open_export(world.network, uri):
                return ""
        except (ExportError, OSError) as error:
            return f"its root disk is refused: {error}"
    return "the store does not answer"


def main(data: Path) -> None:
    """Run the watchdog for a data folder, unless one is already running."""
    world = real_world()
    configure(LogSettings(), "watchdog", world.clock)
    with suppress(HeldError):
        lock = Lock(watchdog_lock(data))
        trio.run(watch, data, world)
        lock.release()


if __name__ == "__main__":
    main(Path(sys.argv[1]))
