"""Handles requests from `compute.service.agent_rpc`, and serves the guests' consoles."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import aclosing, suppress
from dataclasses import asdict

import trio

from atoll.bus import Body, Message
from atoll.failures import ConflictError, InvalidError, NotFoundError
from atoll.world import Stream
from compute.agent.listener import TICKET_SIZE_BYTES, Door
from compute.driver.interface import Console, Driver, DriverError
from compute.driver.streams import splice

CONSOLE_SIZE_BYTES_MAX = 256 * 1024
SESSIONS_MAX = {Console.VNC: 4, Console.SERIAL: 1}
"""At one guest. One more ends the oldest, whose user may be long gone."""


class Answers:
    """Answers for the guests of one host."""

    def __init__(
        self, driver: Driver, door: Door | None, has: Callable[[str], bool], nursery: trio.Nursery
    ) -> None:
        """Have no console open.

        Args:
            driver: runs the guests.
            door: where consoles are served, if anywhere.
            has: tells whether a guest is here.
            nursery: that sessions at consoles run in.
        """
        self._driver = driver
        self._door = door
        self._has = has
        self._nursery = nursery
        self._sessions: dict[trio.CancelScope, tuple[str, Console]] = {}

    async def answer(self, message: Message) -> Body:
        """Return the answer to a question; raises as `compute.service.agent_rpc` says."""
        try:
            return await self._answer(message.body)
        except DriverError as error:
            raise ConflictError(f"Instance {error.guest_id} cannot do that: {error}.") from error

    async def _answer(self, question: Body) -> Body:
        driver = self._driver
        match question:
            case {"console": str(id_), "size_bytes": int(size_bytes)}:
                size_bytes = min(size_bytes, CONSOLE_SIZE_BYTES_MAX)
                written = await driver.read_console(self._known(id_), size_bytes)
                return {"text": written.decode(errors="replace")}
            case {"diagnose": str(id_)}:
                return asdict(await driver.diagnose(self._known(id_)))
            case {"set_password": str(id_), "user": str(user), "password": str(password)}:
                await driver.set_password(self._known(id_), user, password)
                return {}
            case {"interrupt": str(id_)}:
                await driver.interrupt(self._known(id_))
                return {}
            case {"console_ticket": str(id_), "kind": str(kind)} if self._door:
                return await self._offer(self._door, self._known(id_), Console(kind))
        raise InvalidError(f"This host does not know the question {', '.join(question)}.")

    def _known(self, guest_id: str) -> str:
        if not self._has(guest_id):
            raise NotFoundError("guest", guest_id)
        return guest_id

    async def _offer(self, door: Door, guest_id: str, console: Console) -> Body:
        stream = await self._driver.open_console(guest_id, console)
        session = trio.CancelScope()
        self._sessions[session] = guest_id, console
        there = [one for one, at in self._sessions.items() if at == (guest_id, console)]
        for old in there[: -SESSIONS_MAX[console]]:
            old.cancel()
        ticket = door.world.random.randbytes(TICKET_SIZE_BYTES).hex()
        self._nursery.start_soon(self._serve, door, ticket, stream, session)
        return {"address": door.address, "ticket": ticket}

    async def _serve(
        self, door: Door, ticket: str, console: Stream, session: trio.CancelScope
    ) -> None:
        with session, suppress(OSError):  # nobody came
            async with aclosing(console), door.admit(ticket) as stream:
                await splice(console, stream)
        del self._sessions[session]
