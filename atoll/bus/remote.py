"""The bus as agents see it: through the control processes of this machine and of others."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from math import inf
from typing import Any

import trio

from atoll.bus.conversation import Answer, Conversation
from atoll.bus.credentials import Credential
from atoll.bus.handling import answer, handle, pack, read_answer
from atoll.bus.handshake import HANDSHAKE_S, greet
from atoll.bus.interface import CONCURRENCY, Body, CallTimeoutError, Handler, Message
from atoll.bus.wire import Wire
from atoll.failures import InvalidError, UnavailableError
from atoll.log import get_logger
from atoll.world import DiskError, Stream, World
from atoll.world.tls import TlsContext, secure

WARN_AFTER_S = 60.0
RECONNECT_S_MIN = 0.05
RECONNECT_S_MAX = 2.0
LEAVE_S_MAX = 5.0

log = get_logger()


@dataclass(frozen=True, slots=True)
class HubAddress:
    """The address of a control process.

    Attributes:
        address: "host:port", or the path of a Unix socket.
        tls: if given, connections use TLS.
    """

    address: str
    tls: TlsContext | None = None


@dataclass(slots=True, eq=False)
class _ActiveMessage:
    """A message that a handler is processing."""

    is_done: trio.Event = field(default_factory=trio.Event)
    reply: Body | None = None


class _Receiver:
    """Has a handler process its messages, whichever connection they arrive on."""

    def __init__(self, handler: Handler, concurrency: int, nursery: trio.Nursery) -> None:
        self._handler = handler
        self._room = trio.Semaphore(concurrency)
        self._nursery = nursery
        self._under_way: dict[str, _ActiveMessage] = {}

    async def do(self, message: Message, *, is_call: bool) -> Body | None:
        """Return when the message is processed. On cancel: the handler goes on.

        If the connection breaks and the message is delivered again meanwhile, it is not started a
        second time.
        """
        delivery = self._under_way.get(message.id)
        if delivery is None:
            delivery = self._under_way[message.id] = _ActiveMessage()
            self._nursery.start_soon(self._do, delivery, message, is_call)
        await delivery.is_done.wait()
        return delivery.reply

    async def _do(self, delivery: _ActiveMessage, message: Message, is_call: bool) -> None:
        async with self._room:
            if is_call:
                delivery.reply = await answer(self._handler, message)
            else:
                await handle(self._handler, message)
        del self._under_way[message.id]
        delivery.is_done.set()


class _Link:
    """The connection to one control process; it is renewed when it breaks."""

    def __init__(
        self,
        world: World,
        home: HubAddress,
        credential: Callable[[], Credential],
        answer: Answer,
        changed: Callable[[], None],
    ) -> None:
        self.home = home
        self.trouble = "not connected yet"
        self._world = world
        self._credential = credential
        self._answer = answer
        self._changed = changed
        self._conversation: Conversation | None = None
        self._came = trio.Event()

    @property
    def conversation(self) -> Conversation | None:
        """The current conversation, or None while there is no connection."""
        if self._conversation is None or self._conversation.ended.is_set():
            return None
        return self._conversation

    async def connected(self) -> Conversation:
        """Wait for the connection."""
        while (conversation := self.conversation) is None:
            await self._came.wait()
        return conversation

    async def run(self) -> None:
        """Keep connecting, for ever.

        A reason why connecting fails is logged once. It becomes a warning only when it lasts,
        because agents normally start before the control process, and see it restart.
        """
        delay_s = RECONNECT_S_MIN
        warn_at_s = trio.current_time() + WARN_AFTER_S
        while True:
            reason = ""
            try:
                stream, wire = await self._connect()
                try:
                    delay_s = RECONNECT_S_MIN
                    reason = await self._converse(wire)
                finally:
                    warn_at_s = trio.current_time() + WARN_AFTER_S
                    with trio.CancelScope(shield=True):
                        await stream.aclose()
            except (OSError, DiskError, ValueError) as error:
                reason = str(error) or type(error).__name__
            if trio.current_time() >= warn_at_s:
                log.warning("no connection to the bus", address=self.home.address, reason=reason)
                warn_at_s = inf
            elif reason != self.trouble:
                log.info("waiting for the bus", address=self.home.address, reason=reason)
            self.trouble = reason
            await trio.sleep(delay_s * (0.5 + self._world.random.random()))
            delay_s = min(2 * delay_s, RECONNECT_S_MAX)

    async def _connect(self) -> tuple[Stream, Wire]:
        """Connect and do the handshake.

        Raises:
            OSError: there is no control process, or one side refuses the other. DiskError,
                ValueError: the credential cannot be read.
        """
        credential = self._credential()
        with trio.move_on_after(HANDSHAKE_S):
            stream = await self._world.network.connect(self.home.address)
            try:
                if self.home.tls is not None:
                    stream = await secure(stream, self.home.tls)
                wire = Wire(stream)
                await greet(wire, credential, self._world.random)
            except BaseException:
                with trio.CancelScope(shield=True):
                    await stream.aclose()
                raise
            return stream, wire
        raise TimeoutError(f"no handshake within {HANDSHAKE_S:g} s")

    async def _converse(self, wire: Wire) -> str:
        """Exchange messages until the connection ends; return why it ended."""
        self._conversation = Conversation(wire, self._answer)
        self._came.set()
        self._came = trio.Event()
        self._changed()
        log.info("connected to the bus", address=self.home.address)
        return await self._conversation.run()


class RemoteBus:
    """Carries messages through control processes; see `atoll.bus.Bus`.

    Each control process has its own queues. A message is sent to one that is reachable; messages
    are received from all.

    Args:
        world: provides network and random numbers.
        homes: the addresses of the control processes.
        credential: called for each connection; returns the agent's credential.
        deadline_s: the longest that a cast or a notification waits for a connection.
    """

    def __init__(
        self,
        world: World,
        homes: Sequence[HubAddress],
        credential: Callable[[], Credential],
        deadline_s: float,
    ) -> None:
        self._world = world
        self._deadline_s = deadline_s
        self._receivers: dict[int, _Receiver] = {}
        self._number = 0
        self._change = trio.Event()
        self._links = [
            _Link(world, home, credential, self._answer, self._changed) for home in homes
        ]

    async def run(self) -> None:
        """Keep the connections open, for ever."""
        async with trio.open_nursery() as nursery:
            for link in self._links:
                nursery.start_soon(link.run)

    async def call(self, address: str, body: Body, *, deadline_s: float) -> Body:
        """Return the answer of the receiver that serves an address."""
        question = {"call": address, "deadline_s": float(deadline_s)}
        reply = await self._send(question, body, deadline_s)
        if reply is None:
            raise CallTimeoutError(
                f"{address} did not answer within {deadline_s:g} s{self._trouble()}."
            )
        return read_answer(reply)

    async def cast(self, address: str, body: Body) -> None:
        """Send a message to the receiver that serves an address."""
        await self._leave_message({"cast": address}, body)

    async def notify(self, topic: str, body: Body) -> None:
        """Notify every group that listens to a topic."""
        await self._leave_message({"notify": topic}, body)

    async def serve(
        self,
        address: str,
        handler: Handler,
        *,
        concurrency: int = CONCURRENCY,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Handle messages sent to an address, for ever."""
        await self._receive({"serve": address}, handler, concurrency, task_status)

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
        question = {"listen": pattern, "group": group}
        await self._receive(question, handler, concurrency, task_status)

    async def _receive(
        self,
        question: Body,
        handler: Handler,
        concurrency: int,
        task_status: trio.TaskStatus[None],
    ) -> None:
        self._number += 1
        number, is_there = self._number, trio.Event()
        question = {**question, "as": number, "concurrency": concurrency}
        try:
            async with trio.open_nursery() as nursery:
                self._receivers[number] = _Receiver(handler, concurrency, nursery)
                for link in self._links:
                    nursery.start_soon(_stay, link, question, number, is_there)
                await is_there.wait()
                task_status.started()
        finally:
            del self._receivers[number]

    async def _answer(self, question: Mapping[str, Any]) -> Body | None:
        """Process a message that a control process delivers to one of our receivers."""
        match question:
            case {
                "to": int(number),
                "id": str(id_),
                "subject": str(subject),
                "body": body,
                "is_call": bool(is_call),
            }:
                if number not in self._receivers:
                    await trio.sleep_forever()  # the receiver has left, and is about to say so
                message = Message(id_, subject, body)
                return await self._receivers[number].do(message, is_call=is_call)
        raise InvalidError("An agent does not know this question.")

    async def _leave_message(self, question: Body, body: Body) -> None:
        if await self._send(question, body, self._deadline_s) is None:
            (to,) = question.values()
            raise UnavailableError(f"The bus did not take a message for {to}{self._trouble()}.")

    async def _send(self, question: Body, body: Body, deadline_s: float) -> Body | None:
        """Send a message to a control process and return its answer; None if none answers in time.

        If the connection breaks, the message is sent again with the same id.
        """
        pack(body)  # raises here if the body is too large
        question = {**question, "id": self._world.random.randbytes(16).hex(), "body": body}
        with trio.move_on_after(deadline_s):
            while True:
                conversation = await self._reach()
                try:
                    return await conversation.ask(question)
                except ConnectionError:
                    continue
        return None

    async def _reach(self) -> Conversation:
        """Wait for a connection to any control process."""
        while True:
            for link in self._links:
                if link.conversation is not None:
                    return link.conversation
            await self._change.wait()

    def _changed(self) -> None:
        self._change.set()
        self._change = trio.Event()

    def _trouble(self) -> str:
        """Return why there is no connection, as the end of a sentence; empty if there is one."""
        if any(link.conversation for link in self._links):
            return ""
        reasons = [f"{link.home.address}: {link.trouble}" for link in self._links]
        return f"; the control process cannot be reached ({'; '.join(reasons)})"


async def _stay(link: _Link, question: Body, number: int, is_there: trio.Event) -> None:
    """Receive from one control process; subscribe again after each loss of the connection.

    On cancel: the control process is told to keep unfinished messages, if it can be told soon.
    """
    while True:
        conversation = await link.connected()
        try:
            await conversation.ask(question)
            is_there.set()
            await conversation.ended.wait()
        except ConnectionError:
            continue
        finally:
            with trio.move_on_after(LEAVE_S_MAX, shield=True), suppress(ConnectionError):
                await conversation.ask({"leave": number})
