"""Shuts down a host's guests while their disks are still available.

`atoll down` requests this by connecting to a socket. The agent replies once the guests are off, and
starts none until the connection closes. Their desired state does not change, and control schedules
no new guests on the host.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, suppress

import trio

from atoll.log import get_logger
from atoll.world import Stream
from compute.driver.interface import Driver, DriverError, Phase

ARE_OFF = b"atoll-shutdown-1\n"
_POLL_S = 0.5

log = get_logger()


async def handle(
    paused: Callable[[], AbstractAsyncContextManager[None]],
    driver: Driver,
    grace_s: float,
    stream: Stream,
) -> None:
    """Keep all guests off while the connection lasts. On cancel: the agent restarts them."""
    async with paused():
        await shut_down(driver, grace_s)
        with suppress(OSError):
            await stream.send(ARE_OFF)
            await stream.receive()


async def shut_down(driver: Driver, grace_s: float) -> None:
    """Shut down all guests, by force after `grace_s`. On cancel: some may still run.

    Raises:
        DriverError: a guest cannot be destroyed.
    """
    with trio.move_on_after(grace_s):
        while await _press_power(driver):
            await trio.sleep(_POLL_S)
    for id_, observed in (await driver.find()).items():
        if observed.phase not in (Phase.SAVED, Phase.DEAD):
            log.warning("forcing a guest off", guest=id_, phase=observed.phase.value)
            await driver.cut_power(id_)


async def _press_power(driver: Driver) -> bool:
    """Press each running guest's power button; return whether any may still shut down."""
    phases = {id_: observed.phase for id_, observed in (await driver.find()).items()}
    for id_, phase in phases.items():
        with suppress(DriverError):  # it has just exited, or will be destroyed later
            if phase is Phase.RUNNING:
                await driver.press_power(id_)
            elif phase is Phase.HALTED:  # else the next agent reports a shutdown by the user
                await driver.cut_power(id_)
    return not {Phase.RUNNING, Phase.SILENT}.isdisjoint(phases.values())
