"""Stores what the keeper has seen of the clocks, so that a restart does not forget a jump.

The file is written only when a clock was set, and is ignored after a reboot.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Final

from atoll.cluster_time import ClockHistory, ClusterTime
from atoll.log import get_logger
from atoll.ticking import rest
from atoll.world import DiskError, FileTooLargeError, World, moment, read_file

FORMAT_VERSION: Final = 1
RETRY_S: Final = 60.0
_SIZE_BYTES_MAX: Final = 4096
log = get_logger()


def read_history(world: World, path: Path) -> ClockHistory | None:
    """Return the stored history; None if it is missing, damaged or from an earlier boot."""
    try:
        stored = json.loads(read_file(world.disk, path, _SIZE_BYTES_MAX))
        if (stored["format_version"], stored["boot"]) != (FORMAT_VERSION, moment(world.clock).boot):
            return None
        former = tuple((float(offset_s), float(end_s)) for offset_s, end_s in stored["former"])
        history = ClockHistory(float(stored["since_s"]), float(stored["offset_s"]), former)
    except (FileNotFoundError, DiskError, FileTooLargeError, ValueError, KeyError, TypeError):
        return None
    # Without a boot id, only times in the future reveal a reboot.
    latest_s = max([history.since_s, *(end_s for _, end_s in former)])
    return history if latest_s <= world.clock.monotonic_s() else None


async def keep_history(world: World, path: Path, time: ClusterTime, interval_s: float) -> None:
    """Store the history whenever it has changed, until cancelled."""
    stored = read_history(world, path)
    while True:
        if (history := time.observe()) != stored:
            header = {"format_version": FORMAT_VERSION, "boot": moment(world.clock).boot}
            content = json.dumps(header | history._asdict()).encode()
            try:
                await world.threads.run(world.disk.replace, path, content)
                stored = history
            except DiskError as error:
                log.warning("cannot store the history of the clocks; will retry", reason=str(error))
                await rest(RETRY_S)
        await rest(interval_s)
