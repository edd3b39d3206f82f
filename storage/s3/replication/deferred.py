"""Changes that a destination still lacks when their events leave the devices' queues.

Each is an empty object of the system, named by destination and time, so it survives what other
objects survive. It only names a version: what is sent follows from that version's present state.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager, nullcontext, suppress
from typing import Final
from urllib.parse import quote, unquote

import trio

from atoll.together import together
from storage.model.container import ContainerRecord
from storage.model.errors import ObjectMissingError
from storage.model.event import Event
from storage.model.listing import Query
from storage.model.reserved import DEFERRED_REPLICATION, SYSTEM_ACCOUNT
from storage.model.timestamp import milliseconds
from storage.proxy.engine import Attributes, BytesBody, Engine
from storage.proxy.system_containers import ensure_container
from storage.s3.events.feed import decode_event, encode_event
from storage.s3.events.task import TaskBlockedError, TaskFailedError, isolate_task

PAGE: Final = 64
_EVENT: Final = "event"

Replay = Callable[[Event, str], Awaitable[None]]
"""Sends a change to a destination; raises TaskFailedError if it is still due."""


class DeferredChanges:
    """The deferred changes of all destinations.

    Args:
        request: registers work with the epoch of the rings.
    """

    def __init__(
        self, engine: Engine, request: Callable[[], AbstractContextManager[None]] = nullcontext
    ) -> None:
        self._engine = engine
        self._request = request

    async def add(self, event: Event, arn: str) -> None:
        """Record a change; idempotent."""
        container = await ensure_container(self._engine, SYSTEM_ACCOUNT, DEFERRED_REPLICATION)
        name = _prefix(arn) + event.id.hex() + event.container_id.hex()
        attributes = Attributes("", {}, {_EVENT: encode_event(event)})
        await self._engine.put_object(container, name, attributes, BytesBody(), size_bytes=0)

    async def survey(self) -> tuple[int, dict[str, float]]:
        """Return the number of changes, and the time of each destination's oldest one."""
        engine, oldest_s = self._engine, dict[str, float]()
        with self._request():
            if (container := await self._container()) is None:
                return 0, {}
            for prefix, _ in await engine.list_objects(container, Query(delimiter="/")):
                for name, _ in await engine.list_objects(container, Query(1, prefix=prefix)):
                    event_id = bytes.fromhex(name.removeprefix(prefix))
                    oldest_s[unquote(prefix[:-1])] = milliseconds(event_id) / 1000
            return (await engine.counters(container)).objects if oldest_s else 0, oldest_s

    async def send(self, arn: str, replay: Replay) -> None:
        """Try each change of a destination once, unless it is unreachable."""
        query = Query(PAGE, prefix=_prefix(arn))
        with suppress(TaskBlockedError):
            while (container := await self._container()) is not None:
                with self._request():
                    if not (page := await self._engine.list_objects(container, query)):
                        return
                    async with together() as nursery:
                        for entry in page:
                            nursery.start_soon(self._send, container, entry.name, arn, replay)
                query = query._replace(marker=page[-1].name)

    async def _send(self, container: ContainerRecord, name: str, arn: str, replay: Replay) -> None:
        if (record := await self._engine.object(container, name)) is None:
            return
        event = decode_event(record.system[_EVENT])
        try:
            with isolate_task(f"object {event.account}/{event.container}/{event.name} for {arn}"):
                await replay(event, arn)
        except TaskBlockedError:
            raise
        except TaskFailedError:
            await trio.sleep(1)  # slows the pass down while the destination refuses everything
            return
        with suppress(ObjectMissingError):
            await self._engine.delete_object(container, name, is_exact=False)

    async def _container(self) -> ContainerRecord | None:
        return await self._engine.container(SYSTEM_ACCOUNT, DEFERRED_REPLICATION)


def _prefix(arn: str) -> str:
    return quote(arn, safe="") + "/"
