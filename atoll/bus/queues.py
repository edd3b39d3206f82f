"""The queues of the bus, in the memory of the process that holds them.

kombu has an in-memory bus too, but it polls: each message would wait for the next poll, and polling
would cost CPU time while nothing happens.
"""

from __future__ import annotations

import json
import math
import re
from collections import deque
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

import trio

from atoll.bus.handling import pack
from atoll.bus.interface import Body, CallTimeoutError, Message
from atoll.failures import UnavailableError

WAITING_BYTES_MAX = 64 * 2**20
"""Limit for all messages together, including those being handled."""
SWEEP_INTERVAL_S = 60.0


@dataclass(slots=True, eq=False)
class QueuedMessage:
    """A message in a queue, or with a receiver.

    Attributes:
        subject: the address that it was sent to, or the topic.
        text: its encoded body.
        expires: when it need not be delivered any more, on trio's clock.
        is_call: whether its sender waits for an answer.
        answered: set when the answer has arrived.
        answer: the result of `atoll.bus.handling.answer`.
    """

    id: str
    subject: str
    text: bytes
    expires: float
    is_call: bool = False
    answered: trio.Event = field(default_factory=trio.Event)
    answer: Body = field(default_factory=dict)

    @property
    def message(self) -> Message:
        """The message as its handler receives it."""
        return Message(self.id, self.subject, json.loads(self.text))

    def settle(self, answer: Body) -> None:
        """Store the answer and wake the caller."""
        self.answer = answer
        self.answered.set()


Deliver = Callable[[QueuedMessage], Awaitable[None]]


class _Queue:
    """The messages for the receivers of one name."""

    def __init__(self) -> None:
        self.deliveries: deque[QueuedMessage] = deque()
        self.receivers = 0
        self.left_at = trio.current_time()
        self._waiting = trio.lowlevel.ParkingLot()

    def put(self, delivery: QueuedMessage) -> None:
        self.deliveries.append(delivery)
        self._waiting.unpark()

    def put_back(self, delivery: QueuedMessage) -> None:
        self.deliveries.appendleft(delivery)
        self._waiting.unpark()

    async def take(self) -> QueuedMessage:
        await trio.lowlevel.checkpoint()
        while not self.deliveries:
            await self._waiting.park()
        return self.deliveries.popleft()

    def forget_expired(self) -> int:
        """Drop expired messages; return their size in bytes."""
        now = trio.current_time()
        expired = sum(len(delivery.text) for delivery in self.deliveries if delivery.expires <= now)
        self.deliveries = deque(delivery for delivery in self.deliveries if delivery.expires > now)
        return expired


class Queues:
    """The queues of all addresses and groups, with one limit on their total size.

    Args:
        length_max: messages that may wait for one receiver.
        life_s: how long a message waits for an absent receiver, and how long a group is kept
            without listeners.
    """

    def __init__(self, length_max: int, life_s: float) -> None:
        self._length_max = length_max
        self._life_s = life_s
        self._queues: dict[str, _Queue] = {}
        self._groups: dict[str, dict[str, re.Pattern[str]]] = {}
        self._size_bytes = 0
        self._sweep_at = 0.0

    async def call(self, address: str, body: Body, id_: str, deadline_s: float) -> Body:
        """Return the encoded answer of an address's receiver; see `handling.read_answer`.

        Raises:
            CallTimeoutError: there was no answer in time.
            UnavailableError: the queues are full.
        """
        delivery = self._wrap(id_, address, pack(body), deadline_s, is_call=True)
        self._put(f"address {address}", delivery)
        try:
            with trio.move_on_after(deadline_s):
                await delivery.answered.wait()
                return delivery.answer
        finally:
            delivery.expires = -math.inf  # a receiver that gets it now need not start
        raise CallTimeoutError(f"{address} did not answer within {deadline_s:g} s.")

    def send(self, address: str, body: Body, id_: str) -> None:
        """Queue a message for the receiver of an address.

        Raises:
            TooLargeError: it is larger than the limit.
            UnavailableError: the queues are full.
        """
        self._put(f"address {address}", self._wrap(id_, address, pack(body), self._life_s))

    def notify(self, topic: str, body: Body, id_: str) -> None:
        """Queue a message for each group that listens to a topic.

        Raises:
            TooLargeError: it is larger than the limit.
            UnavailableError: the queue of a group is full; the other groups have the message.
        """
        text = pack(body)
        full: list[UnavailableError] = []
        for group, patterns in list(self._groups.items()):
            if any(pattern.fullmatch(topic) for pattern in patterns.values()):
                try:
                    self._put(f"group {group}", self._wrap(id_, topic, text, self._life_s))
                except UnavailableError as error:
                    full.append(error)
        if full:
            raise full[0]

    async def serve(
        self,
        address: str,
        deliver: Deliver,
        concurrency: int,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Deliver the messages for an address, for ever.

        On cancel: unfinished messages return to the queue.
        """
        await self._receive(f"address {address}", deliver, concurrency, task_status)

    async def listen(
        self,
        group: str,
        pattern: str,
        deliver: Deliver,
        concurrency: int,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Deliver notifications for a group, for ever; see `serve`."""
        self._groups.setdefault(group, {})[pattern] = topic_pattern(pattern)
        await self._receive(f"group {group}", deliver, concurrency, task_status)

    async def _receive(
        self, name: str, deliver: Deliver, concurrency: int, task_status: trio.TaskStatus[None]
    ) -> None:
        with self._receiver(name) as queue:
            task_status.started()
            async with trio.open_nursery() as nursery:
                for _ in range(concurrency):
                    nursery.start_soon(self._consume, queue, deliver)

    @contextmanager
    def _receiver(self, name: str) -> Iterator[_Queue]:
        """Register as a receiver, so that the queue is kept."""
        queue = self._queues.setdefault(name, _Queue())
        queue.receivers += 1
        try:
            yield queue
        finally:
            queue.receivers -= 1
            queue.left_at = trio.current_time()

    async def _consume(self, queue: _Queue, deliver: Deliver) -> None:
        while True:
            delivery = await queue.take()
            if delivery.expires > trio.current_time():
                try:
                    await deliver(delivery)
                except BaseException:  # cancelled, maybe in a group; handlers' errors end before
                    queue.put_back(delivery)
                    raise
            self._size_bytes -= len(delivery.text)

    def _wrap(
        self, id_: str, subject: str, text: bytes, life_s: float, *, is_call: bool = False
    ) -> QueuedMessage:
        return QueuedMessage(id_, subject, text, trio.current_time() + life_s, is_call)

    def _put(self, name: str, delivery: QueuedMessage) -> None:
        if trio.current_time() >= self._sweep_at:
            self._sweep()
        queue = self._queues.setdefault(name, _Queue())
        if len(queue.deliveries) >= self._length_max:
            self._size_bytes -= queue.forget_expired()
        if len(queue.deliveries) >= self._length_max:
            raise UnavailableError(f"Too many messages wait for {delivery.subject}.")
        if self._size_bytes + len(delivery.text) > WAITING_BYTES_MAX:
            raise UnavailableError("Too many bytes wait on the bus.")
        self._size_bytes += len(delivery.text)
        queue.put(delivery)

    def _sweep(self) -> None:
        """Drop expired messages, and queues that nobody uses."""
        now = trio.current_time()
        self._sweep_at = now + SWEEP_INTERVAL_S
        for name, queue in list(self._queues.items()):
            self._size_bytes -= queue.forget_expired()
            if queue.receivers or queue.deliveries:
                continue
            kind, _, group = name.partition(" ")
            if kind == "address":
                del self._queues[name]
            elif now - queue.left_at > self._life_s:
                del self._queues[name], self._groups[group]


def topic_pattern(pattern: str) -> re.Pattern[str]:
    """Return the regular expression of an AMQP pattern: `*` is one word, `#` any number."""
    text = re.escape(pattern).replace(r"\*", r"[^.]+")
    text = text.replace(r"\.\#", r"(\..+)?").replace(r"\#\.", r"(.+\.)?").replace(r"\#", ".*")
    return re.compile(text)
