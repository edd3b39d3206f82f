"""What `atoll down` ends: guests outlive the cloud's processes. They start again with the cloud."""

from __future__ import annotations

from pathlib import Path

import trio

from atoll.world import World
from compute.agent.place import guests_folder
from compute.driver.interface import Driver, Phase
from compute.driver.qemu.folder import GuestFolder

SHUTDOWN_S = 30.0
_LOOK_S = 0.5


def remove(data: Path, world: World) -> None:
    """Have the guests of a cloud switch themselves off; those that do not in time lose power."""
    folder = guests_folder(data)
    guests = (GuestFolder(world.disk, folder / name) for name in world.disk.entries(folder))
    if any(guest.is_held() for guest in guests):
        trio.run(_switch_off, folder, world)


async def _switch_off(folder: Path, world: World) -> None:
    from compute.driver.qemu import open_qemu  # which costs what few have to pay
    from compute.settings import ComputeSettings

    async with open_qemu(folder, ComputeSettings(accelerator="tcg"), world) as driver:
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
        await driver.press_power(id_)
    return bool(running)
