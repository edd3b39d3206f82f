"""The bus within the process that holds the queues; it accesses them directly."""

from __future__ import annotations

import trio

from atoll.bus.handling import answer, handle, read_answer
from atoll.bus.interface import CONCURRENCY, Body, Handler
from atoll.bus.queues import QueuedMessage, Queues, topic_pattern
from atoll.bus.settings import MESSAGE_LIFE_S
from atoll.world import World

__all__ = ["MemoryBus", "topic_pattern"]


class MemoryBus:
    """Carries messages between tasks; see `atoll.bus.Bus`.

    Attributes:
        queues: where messages wait; they are lost when the process ends.
    """

    def __init__(
        self, world: World, queue_length_max: int, message_life_s: float = MESSAGE_LIFE_S
    ) -> None:
        """Start with empty queues."""
        self._world = world
        self.queues = Queues(queue_length_max, message_life_s)

    async def call(self, address: str, body: Body, *, deadline_s: float) -> Body:
        """Return the answer of the receiver that serves an address."""
        return read_answer(await self.queues.call(address, body, self._new_id(), deadline_s))

    async def cast(self, address: str, body: Body) -> None:
        """Send a message to the receiver that serves an address."""
        self.queues.send(address, body, self._new_id())
        await trio.lowlevel.checkpoint()

    async def notify(self, topic: str, body: Body) -> None:
        """Notify every group that listens to a topic."""
        self.queues.notify(topic, body, self._new_id())
        await trio.lowlevel.checkpoint()

    async def serve(
        self,
        address: str,
        handler: Handler,
        *,
        concurrency: int = CONCURRENCY,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Handle messages sent to an address, for ever."""
        await self.queues.serve(address, _Worker(handler).do, concurrency, task_status)

    async def listen(
        self,
        group: str,
        pattern: str,
        handler: Handler,
        *,
        concurrency: int = CONCURRENCY,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Handle notifications, for ever."""
        deliver = _Worker(handler).do
        await self.queues.listen(group, pattern, deliver, concurrency, task_status)

    def _new_id(self) -> str:
        return self._world.random.randbytes(16).hex()


class _Worker:
    """Passes queued messages to a handler."""

    def __init__(self, handler: Handler) -> None:
        self._handler = handler

    async def do(self, delivery: QueuedMessage) -> None:
        if delivery.is_call:
            delivery.settle(await answer(self._handler, delivery.message))
        else:
            await handle(self._handler, delivery.message)
