"""The sync loop of an agent."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from typing import NoReturn

import trio

from atoll.bus import Body, Bus, Message


def wake_up(agents: Iterable[str]) -> Body:
    """Return the body of the notification that wakes the named agents."""
    return {"hosts": sorted(agents)}


class SyncLoop:
    """Runs an agent's sync whenever it is due, or earlier when the agent is woken.

    A wake-up that arrives during a sync causes one more, so that no change is missed.
    """

    def __init__(self, bus: Bus, name: str, *, group: str, topic: str) -> None:
        """Prepare the loop of the agent `name`, which listens to `topic` in its own `group`."""
        self._bus = bus
        self._name = name
        self._group = group
        self._topic = topic
        self._woken = trio.Event()

    def wake(self) -> None:
        """Sync as soon as possible."""
        self._woken.set()

    async def listen(self, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Wake the loop for each notification that names this agent, until cancelled."""

        async def handle(message: Message) -> None:
            if self._name in message.body.get("hosts", ()):
                self.wake()

        await self._bus.listen(self._group, self._topic, handle, task_status=task_status)

    async def run(
        self,
        sync: Callable[[bool], Awaitable[float]],
        *,
        local_change: Callable[[], Awaitable[None]] = trio.sleep_forever,
        debounce_s: float = 0.0,
    ) -> NoReturn:
        """Sync now, and then repeatedly until cancelled.

        Args:
            sync: receives whether the loop was woken; returns the seconds until the next sync.
            local_change: awaited between syncs; wakes the loop by returning.
            debounce_s: delay after a wake-up, so that one sync handles a burst of changes.
        """

        async def watch() -> None:
            await local_change()
            self.wake()

        while True:
            was_woken, self._woken = self._woken.is_set(), trio.Event()
            delay_s = await sync(was_woken)
            with trio.move_on_after(delay_s) as idle:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(watch)
                    await self._woken.wait()
                    await trio.sleep(debounce_s)
                    idle.cancel()
