"""Lets agents in other processes, on this machine and on others, use the queues of this process."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import trio

from atoll.bus.conversation import Conversation
from atoll.bus.entrance import BusPeer, Entrance
from atoll.bus.grant import Grant
from atoll.bus.handshake import welcome
from atoll.bus.interface import Body
from atoll.bus.queues import QueuedMessage, Queues
from atoll.bus.wire import LINE_SIZE_BYTES_MAX, Wire
from atoll.crypto.cluster_secret import Secret
from atoll.failures import Failure, InvalidError
from atoll.log import get_logger
from atoll.world import Listener, World
from atoll.world.tls import TlsContext

CONCURRENCY_MAX = 1024
RECEIVERS_MAX = 1024
RETRY_DELAY_S = 1.0

log = get_logger()


class Hub:
    """Serves agents.

    Args:
        world: provides random numbers.
        queues: the queues of the bus.
        secret: the cluster's secret, from which credentials are derived.
        agents: role → addresses of the services that it may call.
    """

    def __init__(
        self, world: World, queues: Queues, secret: Secret, agents: Mapping[str, Sequence[str]]
    ) -> None:
        self._queues = queues
        self._agents = agents
        self._entrance = Entrance(world, secret, agents, self.converse)

    async def serve(
        self,
        listener: Listener,
        *,
        tls: TlsContext | None = None,
        uids: Collection[int] | None = None,
    ) -> None:
        """Serve the agents that connect, for ever; see `Entrance.serve`."""
        await self._entrance.serve(listener, tls=tls, uids=uids)

    async def converse(self, peer: BusPeer) -> None:
        """Welcome an agent, and serve it until its connection ends."""
        wire, who = peer.wire, peer.credential
        await welcome(wire)
        wire.size_bytes_max = LINE_SIZE_BYTES_MAX
        grant = Grant(who.role, who.host, self._agents[who.role])
        log.info("agent connected", role=who.role, host=who.host)
        async with trio.open_nursery() as nursery:
            agent = _Agent(self._queues, grant, nursery)
            reason = await agent.converse(wire)
            nursery.cancel_scope.cancel()  # unfinished messages return to their queues
        log.info("agent disconnected", role=who.role, host=who.host, reason=reason)


@dataclass(slots=True, eq=False)
class _Receiver:
    """A receiver in the agent: something that it serves or listens to."""

    scope: trio.CancelScope = field(default_factory=trio.CancelScope)
    left: trio.Event = field(default_factory=trio.Event)


class _Agent:
    """The agent at the other end of a connection."""

    def __init__(self, queues: Queues, grant: Grant, nursery: trio.Nursery) -> None:
        self._queues = queues
        self._grant = grant
        self._nursery = nursery
        self._receivers: dict[int, _Receiver] = {}

    async def converse(self, wire: Wire) -> str:
        self._conversation = Conversation(wire, self._answer)
        return await self._conversation.run()

    async def _answer(self, question: Mapping[str, Any]) -> Body | None:
        """Answer a request of the agent.

        Raises:
            Failure: the agent may not do this, or it cannot be done.
        """
        match question:
            case {"call": str(to), "id": str(id_), "body": body, "deadline_s": float(deadline_s)}:
                self._grant.check_send(to)
                return await self._queues.call(to, body, id_, deadline_s)
            case {"cast": str(to), "id": str(id_), "body": body}:
                self._grant.check_send(to)
                self._queues.send(to, body, id_)
            case {"notify": str(topic), "id": str(id_), "body": body}:
                self._grant.check_notify(topic)
                self._queues.notify(topic, body, id_)
            case {"serve": str(address), "as": int(number), "concurrency": int(concurrency)}:
                self._grant.check_own(address)
                await self._receive(number, concurrency, self._queues.serve, address)
            case {
                "listen": str(pattern),
                "group": str(group),
                "as": int(number),
                "concurrency": int(concurrency),
            }:
                self._grant.check_own(group)
                self._grant.check_listen(pattern)
                await self._receive(number, concurrency, self._queues.listen, group, pattern)
            case {"leave": int(number)}:
                await self._leave(number)
            case _:
                raise InvalidError("The bus does not know this question.")
        return None

    async def _receive(
        self, number: int, concurrency: int, take: Callable[..., Awaitable[None]], *names: str
    ) -> None:
        """Start to deliver messages to a receiver."""
        if number in self._receivers:
            raise InvalidError(f"Receiver {number} is there already.")
        if len(self._receivers) >= RECEIVERS_MAX or not 0 < concurrency <= CONCURRENCY_MAX:
            raise InvalidError(
                f"An agent has at most {RECEIVERS_MAX} receivers, each for 1 to {CONCURRENCY_MAX} "
                "messages at once."
            )
        receiver = self._receivers[number] = _Receiver()
        deliver = partial(self._deliver, number)
        consume = partial(take, *names, deliver, concurrency)
        await self._nursery.start(self._stay, number, receiver, consume)

    async def _stay(
        self,
        number: int,
        receiver: _Receiver,
        consume: Callable[..., Awaitable[None]],
        task_status: trio.TaskStatus[None],
    ) -> None:
        try:
            with receiver.scope:
                await consume(task_status=task_status)
        finally:
            del self._receivers[number]
            receiver.left.set()

    async def _leave(self, number: int) -> None:
        """Stop a receiver; return when its unfinished messages are back in their queue."""
        receiver = self._receivers.get(number)
        if receiver is not None:
            receiver.scope.cancel()
            await receiver.left.wait()

    async def _deliver(self, number: int, delivery: QueuedMessage) -> None:
        """Return when the agent has processed a message.

        On cancel: the agent may still process it.
        """
        message = delivery.message
        question = {
            "to": number,
            "id": message.id,
            "subject": message.subject,
            "body": message.body,
            "is_call": delivery.is_call,
        }
        while True:
            try:
                reply = await self._conversation.ask(question)
                break
            except ConnectionError:
                await trio.sleep_forever()  # until all tasks of the agent are cancelled
            except Failure as refusal:
                log.warning(
                    "an agent refused a message; will retry",
                    subject=message.subject,
                    reason=str(refusal),
                )
                await trio.sleep(RETRY_DELAY_S)
        if delivery.is_call:
            delivery.settle(reply)
