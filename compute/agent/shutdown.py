"""Shuts a host's guests down while their disks are still served.

`atoll down` asks the agent for that by connecting to a socket. The agent answers when they are off,
and starts none until the connection ends. Control still wants them, and gives the host no others.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, suppress

import trio

from atoll.log import get_logger
from atoll.world import Stream
from compute.driver.interface import Driver, DriverError, Phase

ARE_OFF = b"atoll-shutdown-1\n"
_LOOK_S = 0.5

log = get_logger()


async def answer(
    resting: Callable[[], AbstractAsyncContextManager[None]],
    driver: Driver,
    grace_s: float,
    stream: Stream,
) -> None:
    """Keep all guests off for as long as a connection lasts. On cancel: they start again."""
    async with resting():
        await shut_down(driver, grace_s)
        with suppress(OSError):
            await stream.send(ARE_OFF)
            await stream.receive()


async def shut_down(driver: Driver, grace_s: float) -> None:
    """Have all guests switch themselves off, or lose power. On cancel: some may be left.

    Raises:
        DriverError: one does not end.
    """
    with trio.move_on_after(grace_s):
        while await _press_power(driver):
            await trio.sleep(_LOOK_S)
    for id_, found in (await driver.find()).items():
        if found.phase not in (Phase.SAVED, Phase.DEAD):
            log.warning("a guest loses its power", guest=id_, phase=found.phase.value)
            await driver.cut_power(id_)


async def _press_power(driver: Driver) -> bool:
    """Ask the guests that run to switch themselves off; return whether any may still do so."""
    phases = {id_: found.phase for id_, found in (await driver.find()).items()}
    for id_, phase in phases.items():
        with suppress(DriverError):  # it has just ended, or loses its power later
            if phase is Phase.RUNNING:
                await driver.press_power(id_)
            elif phase is Phase.HALTED:  # or the next agent would report that as its own will
                await driver.cut_power(id_)
    return not {Phase.RUNNING, Phase.SILENT}.isdisjoint(phases.values())
