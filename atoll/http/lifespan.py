"""The ASGI lifespan protocol, for applications with start-up code (such as Starlette's).

An application that does not support it fails on the first message, or returns. It is then served
without a lifespan (https://asgi.readthedocs.io/en/latest/specs/lifespan.html).
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import trio

from atoll.http.asgi import App, Message
from atoll.http.errors import ApplicationError


@asynccontextmanager
async def lifespan(app: App) -> AsyncIterator[dict[str, Any] | None]:
    """Run the application's start-up, and its shutdown at the end.

    Yields:
        The state that its requests get; None if it does not support the lifespan protocol.

    Raises:
        ApplicationError: the application reports that its start-up or shutdown failed.
    """
    life = _Lifespan()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(life.run, app)
        await life.pass_through("startup")
        if not life.failure:
            yield life.state if life.supported else None
            await life.pass_through("shutdown")
        nursery.cancel_scope.cancel()
    if life.failure:
        raise ApplicationError(life.failure)


class _Lifespan:
    """The application's side of the protocol: start-up and shutdown, announced and answered."""

    def __init__(self) -> None:
        self.supported = False
        self.failure = ""
        self.state: dict[str, Any] = {}
        self._announce, self._announced = trio.open_memory_channel[Message](1)
        self._passed = {"startup": trio.Event(), "shutdown": trio.Event()}

    async def run(self, app: App) -> None:
        scope = {"type": "lifespan", "asgi": {"version": "3.0"}, "state": self.state}
        try:
            await app(scope, self._announced.receive, self._answer)
        except Exception:
            if self.supported:
                raise
        finally:
            for phase in self._passed.values():
                phase.set()

    async def pass_through(self, phase: str) -> None:
        """Announce a phase; wait until the application has completed it or has returned."""
        if not self._passed[phase].is_set():
            await self._announce.send({"type": f"lifespan.{phase}"})
            await self._passed[phase].wait()

    async def _answer(self, message: Message) -> None:
        _, phase, result = message["type"].split(".")
        if phase not in self._passed:
            raise ApplicationError(f"{message['type']!r} is not a message of a lifespan")
        self.supported = True
        if result == "failed":
            self.failure = f"{phase} failed: {message.get('message', '')}"
        self._passed[phase].set()
