"""Carries the events of watched buckets from the keepers to the workers that serve watchers.

A watcher renews a lease in the bucket's metadata, which makes writes produce events. Keepers append
these to the *feed*: objects in a system container, named by account and time, which soon expire.
Watchers list the recent ones. So a watch sees all nodes, and a bucket without one pays nothing.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, nullcontext, suppress
from functools import partial
from typing import Final

from atoll.world import wall_s
from storage.model.container import ContainerRecord
from storage.model.errors import ContainerMissingError
from storage.model.event import WATCHED, Event
from storage.model.listing import Query
from storage.model.reserved import EVENT_FEED, SYSTEM_ACCOUNT
from storage.model.timestamp import milliseconds
from storage.proxy.engine import Attributes, BytesBody, Engine
from storage.proxy.system_containers import ensure_container
from storage.s3.events.task import Task

LEASE_S: Final = 60
RETENTION_S: Final = 120
OVERLAP_S: Final = 5
"""How far readers look back, for entries of slow commits and of nodes whose clock is behind."""
_PAGE: Final = 1000
_EVENT: Final = "event"


class Feed:
    """The writing side of the feed.

    Args:
        request: registers a task's write with the epoch of the rings.
    """

    def __init__(
        self, engine: Engine, request: Callable[[], AbstractContextManager[None]] = nullcontext
    ) -> None:
        self._engine = engine
        self._request = request

    async def renew(self, bucket: ContainerRecord) -> None:
        """Have a bucket's events in the feed for at least half of `LEASE_S`."""
        now_s = int(wall_s(self._engine.world.clock))
        if _lease_end_s(bucket) < now_s + LEASE_S // 2:
            await self._set_lease(bucket, str(now_s + LEASE_S))

    async def route(self, event: Event) -> list[Task]:
        """Return the task for an event of a watched bucket; remove a lease that has expired."""
        bucket = await self._engine.recent_container(event.account, event.container)
        if bucket is None or not event.kind or not (end_s := _lease_end_s(bucket)):
            return []
        if end_s < wall_s(self._engine.world.clock):
            await self._set_lease(bucket, "")
            return []
        return [Task("watchers", partial(self._append, event))]

    async def _set_lease(self, bucket: ContainerRecord, value: str) -> None:
        with suppress(ContainerMissingError):
            await self._engine.update_container(bucket.account, bucket.name, {WATCHED: value})

    async def _append(self, event: Event, _holders: Mapping[int, int]) -> None:
        now_s = wall_s(self._engine.world.clock)
        system = {
            _EVENT: encode_event(event),
            "x-delete-at": str(int(now_s) + RETENTION_S),
        }
        name = f"{_position(event.account, now_s)}/{event.id.hex()}"
        attributes = Attributes("", {}, system)
        with self._request():
            container = await ensure_container(self._engine, SYSTEM_ACCOUNT, EVENT_FEED)
            await self._engine.put_object(container, name, attributes, BytesBody(), size_bytes=0)


class FeedReader:
    """Reads an account's events from now on. Each replica's keeper appends them; it gets one."""

    def __init__(self, engine: Engine, account: str) -> None:
        self._engine = engine
        self._account = account
        self._started_s = self._read_s = wall_s(engine.world.clock)
        self._seen: dict[str, float] = {}

    async def read(self) -> list[Event]:
        """Return the events since the last call. On cancel: some are lost."""
        now_s = wall_s(self._engine.world.clock)
        container = await self._engine.container(SYSTEM_ACCOUNT, EVENT_FEED)
        marker = _position(self._account, self._read_s - OVERLAP_S)
        events: list[Event] = []
        while container is not None:
            query = Query(_PAGE, marker, prefix=_prefix(self._account))
            page = await self._engine.list_objects(container, query)
            for entry in page:
                marker, event_id = entry.name, entry.name.rpartition("/")[2]
                is_new, self._seen[event_id] = event_id not in self._seen, now_s
                if is_new and (record := await self._engine.object(container, entry.name)):
                    events.append(decode_event(record.system[_EVENT]))
            if len(page) < _PAGE or marker > _position(self._account, now_s):
                break
        self._read_s = now_s
        self._seen = {key: at_s for key, at_s in self._seen.items() if at_s > now_s - LEASE_S}
        return [event for event in events if milliseconds(event.id) >= int(self._started_s * 1000)]


def _lease_end_s(bucket: ContainerRecord) -> int:
    return int(bucket.values.get(WATCHED) or 0)


def _prefix(account: str) -> str:
    return f"v1/{account}/"


def _position(account: str, at_s: float) -> str:
    return f"{_prefix(account)}{int(at_s * 1000):015d}"


def encode_event(event: Event) -> str:
    """Return an event as a value of system metadata."""
    return json.dumps(event, default=bytes.hex)


def decode_event(text: str) -> Event:
    """Reverse `encode_event`."""
    event_id, kind, account, container, container_id, *rest = json.loads(text)
    return Event(
        bytes.fromhex(event_id), kind, account, container, bytes.fromhex(container_id), *rest
    )
