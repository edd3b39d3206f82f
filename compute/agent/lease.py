"""The time for which control starts none of a host's guests elsewhere; see `watchdog`."""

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
    """The lease of one host: the age of a file, by the clock that also counts suspends."""

    def __init__(self, data: Path, world: World) -> None:
        self._data = data.absolute()
        self._world = world
        self._file = guests_folder(data).with_name("lease")

    def renew(self) -> None:
        """Note that control has just answered."""
        with suppress(OSError):  # then it runs out, and the store vouches for the guests
            self._file.touch()

    def is_valid(self) -> bool:
        """Return whether it has not run out."""
        try:
            age_s = wall_s(self._world.clock) - self._file.stat().st_mtime
        except OSError:
            return False
        return abs(age_s) < liveness.COMPUTE.lease_s

    async def enforce(self) -> None:
        """Have a watchdog whenever there are guests, for ever. On cancel: it goes on."""
        guests, lock = guests_folder(self._data), watchdog_lock(self._data)
        command = (
            *("setsid", "--fork", "prlimit", f"--fsize={LOG_SIZE_BYTES_MAX}"),
            *(sys.executable, "-P", "-m", "compute.agent.watchdog", str(self._data)),
        )
        while True:
            try:
                if holder(lock) is None and self._world.disk.entries(guests):
                    with lock.with_suffix(".log").open("wb") as said:
                        await launch(Path("/"), command, (), said.fileno())
            except OSError as error:
                log.error("guests have no watchdog", reason=str(error))
            await trio.sleep(CHECK_INTERVAL_S)
