"""What `atoll down` ends: guests outlive the cloud's processes. They start again with the cloud."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

import trio

from atoll.world import World
from compute.agent.place import driver_of_guests, guests_folder
from compute.driver.choosing import find_driver
from compute.driver.interface import Driver, DriverError, Phase
from compute.settings import ComputeSettings

SHUTDOWN_S = 30.0
_LOOK_S = 0.5


def remove(data: Path, world: World) -> None:
    """Have the guests of a cloud switch themselves off; those that do not in time lose power."""
    if name := driver_of_guests(world.disk, data):
        trio.run(_switch_off, name, guests_folder(data), world)


async def _switch_off(name: str, folder: Path, world: World) -> None:
    async with find_driver(name)(folder, ComputeSettings(accelerator="tcg"), world) as driver:
        with trio.move_on_after(SHUTDOWN_S):
            while await _press_power(driver):
                await trio.sleep(_LOOK_S)
        for id_, found in (await driver.find()).items():
            if found.phase is not Phase.SAVED:
                await driver.cut_power(id_)


async def _press_power(driver: Driver) -> bool:
    """Ask the guests that run to switch themselves off; return whether there are any."""
    running = [id_ for id_, found in (await driver.find()).items() if found.phase is Phase.RUNNING]
    for id_ in running:
        with suppress(DriverError):  # it has just ended, or loses its power later
            await driver.press_power(id_)
    return bool(running)
