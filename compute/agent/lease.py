"""A host's lease: while it is valid, control starts none of the host's guests elsewhere.

`compute.agent.watchdog` enforces it.
"""

from __future__ import annotations

import sys
from contextlib import suppress
from pathlib import Path

import trio

from atoll.agent import liveness
from atoll.log import get_logger
from atoll.supervisor.lock import holder
from atoll.world import World, wall_s
from compute.agent.paths import guests_folder, watchdog_lock
from compute.driver.qemu.process import launch

CHECK_INTERVAL_S = 5.0
LOG_SIZE_BYTES_MAX = 2**20

log = get_logger()


class Lease:
    """A host's lease, stored as a file's mtime. The wall clock also counts system suspends."""

    def __init__(self, data: Path, world: World) -> None:
        self._data = data.absolute()
        self._world = world
        self._file = guests_folder(data).with_name("lease")

    def renew(self) -> None:
        """Renew the lease; called after each response from the control process."""
        with suppress(OSError):  # the lease then expires, and the watchdog asks the store instead
            self._file.touch()

    def is_valid(self) -> bool:
        """Return whether the lease is unexpired."""
        try:
            age_s = wall_s(self._world.clock) - self._file.stat().st_mtime
        except OSError:
            return False
        return abs(age_s) < liveness.COMPUTE.lease_s

    async def enforce(self) -> None:
        """Keep a watchdog process running while there are guests. On cancel: it keeps running."""
        guests, lock = guests_folder(self._data), watchdog_lock(self._data)
        command = (
            *("setsid", "--fork", "prlimit", f"--fsize={LOG_SIZE_BYTES_MAX}"),
            *(sys.executable, "-P", "-m", "compute.agent.watchdog", str(self._data)),
        )
        while True:
            try:
                if holder(lock) is None and self._world.disk.entries(guests):
                    with lock.with_suffix(".log").open("wb") as output:
                        await launch(Path("/"), command, (), output.fileno())
            except OSError as error:
                log.error("guests have no watchdog", reason=str(error))
            await trio.sleep(CHECK_INTERVAL_S)
