"""Stops guests for `atoll down`.

Guests otherwise outlive the cloud's processes. They are started again with the cloud.
"""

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
    """Make a running agent shut down its guests, and keep them off until the block ends."""
    stream = (
        trio.run(_request_shutdown, data, world) if driver_of_guests(world.disk, data) else None
    )
    try:
        yield
    finally:
        if stream is not None:
            trio.run(stream.aclose)


async def _request_shutdown(data: Path, world: World) -> Stream | None:
    stream = None
    with suppress(OSError), trio.move_on_after(ANSWER_DEADLINE_S):  # `remove` stops the rest
        stream = await world.network.connect(str(shutdown_socket(data)))
        await stream.receive()
    return stream


def remove(data: Path, world: World) -> None:
    """Stop the remaining guests of a stopped cloud, and their watchdog.

    Raises:
        OperatorError: the driver cannot be loaded, or the watchdog does not exit.
    """
    if name := driver_of_guests(world.disk, data):
        trio.run(_switch_off, name, guests_folder(data), world)
    stop_holder(watchdog_lock(data), WATCHDOG_DEADLINE_S)


async def _switch_off(name: str, folder: Path, world: World) -> None:
    from compute.agent.shutdown import shut_down  # slow to import, and often not needed
    from compute.driver.loader import find_driver

    settings = ComputeSettings(accelerator="tcg")
    async with find_driver(name)(folder, settings, world) as driver:
        await shut_down(driver, settings.shutdown_s)
