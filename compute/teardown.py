"""What `atoll down` ends: guests outlive the cloud's processes. They start again with the cloud."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import trio

from atoll.supervisor.lock import stop_holder
from atoll.world import Stream, World
from compute.agent.paths import driver_of_guests, guests_folder, shutdown_socket, watchdog_lock
from compute.settings import SHUTDOWN_S_MAX, ComputeSettings

ANSWER_DEADLINE_S = SHUTDOWN_S_MAX + 60
WATCHDOG_DEADLINE_S = 10.0


@contextmanager
def shut_down_first(data: Path, world: World) -> Iterator[None]:
    """Have the agent, if it runs, shut its guests down and keep them off."""
    stream = trio.run(_ask_agent, data, world) if driver_of_guests(world.disk, data) else None
    try:
        yield
    finally:
        if stream is not None:
            trio.run(stream.aclose)


async def _ask_agent(data: Path, world: World) -> Stream | None:
    stream = None
    with suppress(OSError), trio.move_on_after(ANSWER_DEADLINE_S):  # `remove` ends what is left
        stream = await world.network.connect(str(shutdown_socket(data)))
        await stream.receive()
    return stream


def remove(data: Path, world: World) -> None:
    """End the guests that are left of a stopped cloud, and their watchdog.

    Raises:
        OperatorError: their driver cannot be used, or the watchdog does not end.
    """
    if name := driver_of_guests(world.disk, data):
        trio.run(_switch_off, name, guests_folder(data), world)
    stop_holder(watchdog_lock(data), WATCHDOG_DEADLINE_S)


async def _switch_off(name: str, folder: Path, world: World) -> None:
    from compute.agent.shutdown import shut_down  # a cloud without guests pays for no driver
    from compute.driver.loader import find_driver

    settings = ComputeSettings(accelerator="tcg")
    async with find_driver(name)(folder, settings, world) as driver:
        await shut_down(driver, settings.shutdown_s)
