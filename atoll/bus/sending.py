"""Sends messages to the broker, one after the other, and waits for each confirmation."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

import trio
from amqp.exceptions import MessageNacked
from kombu import Exchange, Queue

from atoll.bus.link import Link, LostError, declare
from atoll.failures import UnavailableError
from atoll.log import get_logger

WAITING_MAX = 10_000
DECLARED_MAX = 10_000
RECONNECT_DELAY_S = 0.2

log = get_logger()


@dataclass(slots=True, eq=False, kw_only=True)
class OutgoingMessage:
    """A message on its way to the broker.

    Attributes:
        where: the queue for it, or the exchange that distributes it; created if missing.
        key: name of the queue, or the topic.
        body: the encoded body.
        properties: its AMQP properties.
        deadline: time after which it must not be sent any more, on trio's clock.
    """

    where: Queue | Exchange
    key: str
    body: Mapping[str, Any]
    properties: Mapping[str, Any]
    deadline: float
    is_settled: trio.Event = field(default_factory=trio.Event)
    is_taken: bool = False


class Sender:
    """Sends messages. A caller waits no longer than its own deadline, whatever the broker does."""

    def __init__(self, link: Link) -> None:
        """Use a separate connection for sending."""
        self._link = link
        self._put, self._take = trio.open_memory_channel[OutgoingMessage](WAITING_MAX)
        self._channel: Any = None
        self._declared: set[str] = set()

    async def send(self, outgoing: OutgoingMessage) -> None:
        """Return when the broker has the message. On cancel: it may still be sent.

        Raises:
            UnavailableError: the broker refuses it, or does not confirm it in time.
        """
        with trio.move_on_at(outgoing.deadline):
            await self._put.send(outgoing)
            await outgoing.is_settled.wait()
        if not outgoing.is_taken:
            raise UnavailableError(f"The message broker did not take a message for {outgoing.key}.")

    async def run(self) -> None:
        """Send for ever."""
        async for outgoing in self._take:
            while not outgoing.is_settled.is_set() and trio.current_time() < outgoing.deadline:
                try:
                    outgoing.is_taken = await self._link.run(self._publish, outgoing)
                    outgoing.is_settled.set()
                except LostError as error:
                    log.warning("cannot reach the message broker", reason=str(error))
                    await trio.sleep(RECONNECT_DELAY_S)

    def _publish(self, connection: Any, outgoing: OutgoingMessage) -> bool:
        """Return whether the broker accepted the message.

        It refuses messages if its queue is full.
        """
        channel = connection.default_channel
        if channel is not self._channel or len(self._declared) == DECLARED_MAX:
            self._channel, self._declared = channel, set()
        if outgoing.where.name not in self._declared:
            declare(connection, outgoing.where)
            self._declared.add(outgoing.where.name)
        try:
            connection.Producer(channel).publish(
                json.dumps(outgoing.body),
                exchange="" if isinstance(outgoing.where, Queue) else outgoing.where.name,
                routing_key=outgoing.key,
                content_type="application/json",
                content_encoding="utf-8",
                **outgoing.properties,
            )
        except MessageNacked:
            return False
        return True
