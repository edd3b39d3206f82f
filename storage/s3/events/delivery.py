"""Takes events from the devices' queues and runs the tasks that they cause.

An event is removed from the queues only when all of its tasks have been run or given up. If the
keeper dies before that, its successor starts with the event again. So each task runs at least
once, and in the order of the queue unless a keeper dies. Several devices hold the same event. It is
delivered once, unless a device was away at that time: it still has the event when it returns.

The first copy of an event can be read before a majority has its write. A task that copies the
object then finds nothing new. So such tasks run again for a copy that arrives later: the last copy
of an acknowledged write is stored only once reads find that write.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from itertools import chain, islice
from typing import NamedTuple, TypeVar

import trio

from atoll.cluster_time import ClusterTime
from atoll.log import get_logger
from atoll.ticking import rest
from atoll.together import together
from atoll.world import World
from storage.device.events import OwedEvent
from storage.duties.failures import isolate
from storage.model.event import Event
from storage.model.mutation import ClearEvents
from storage.model.timestamp import milliseconds
from storage.replica import reads
from storage.replica.interface import Replica, ReplicaFailedError
from storage.s3.events.task import (
    Router,
    Task,
    TaskFailedError,
    TaskHopelessError,
    isolate_task,
)
from storage.s3.events.track import Key, QueuedTask, Track
from storage.writer.client import COMMIT_DEADLINE_S, CommitUnknownError, DeviceUnavailableError

PAGE = 256
ROUTED_AT_ONCE = 16
"""Routing an event takes several round trips to other nodes."""
UNROUTED = "unrouted"
"""The name in `Delivery.status` for the events that have not reached a lane."""
UNROUTED_MAX = 100_000
SETTLED_KNOWN_MAX = 10_000
_NS_PER_MS = 1_000_000
log = get_logger(part="events")

T = TypeVar("T")
_EventKey = tuple[bytes, bytes]
_Copy = tuple[int, int, int]
"""A device, and an event's numbers in its queue and in its container."""
_Routes = dict[_EventKey, list[Task] | Exception]
"""The result of routing each event of a batch."""


class _Waiting(NamedTuple):
    """An event that is not routed yet."""

    event: Event
    copies: list[_Copy]


@dataclass(slots=True)
class _Held:
    """An event, the devices that hold it, and the number of its unfinished tasks."""

    entries: list[tuple[int, int]] = field(default_factory=list)
    container_numbers: dict[int, int] = field(default_factory=dict)
    tasks_left: int = 0


class Delivery:
    """Runs the tasks of the events that devices hold.

    Args:
        world: provides the clock.
        replicas: number → device.
        routers: return the tasks that an event causes.
        count: called with the name of an outcome and how often it occurred.
        age_s_max: older events are given up.
        backlog_max: limit for the tasks that wait in a lane; beyond it the oldest are given up.
        copying: further routers, whose tasks copy the object's present state and may be repeated.
        lasting: further routers of that kind, which get every event, however long they fail.
        request: registers work with the epoch of the rings. A running task registers its writes
            itself, so that a ring change does not wait for a slow destination.
        time: tells the age of an event; by default from this node's clock alone.
    """

    def __init__(
        self,
        world: World,
        replicas: Mapping[int, Replica],
        routers: Sequence[Router],
        count: Callable[[str, int], None],
        *,
        age_s_max: float,
        backlog_max: int,
        copying: Sequence[Router] = (),
        lasting: Sequence[Router] = (),
        request: Callable[[], AbstractContextManager[None]] = nullcontext,
        time: ClusterTime | None = None,
    ) -> None:
        self._time = time or ClusterTime(world.clock)
        self._clock = world.clock
        self._replicas = replicas
        self._copying = (*copying, *lasting)
        self._routers = (*routers, *self._copying)
        self._lasting = lasting
        self._request = request
        self._count = count
        self._age_s_max = age_s_max
        self._backlog_max = backlog_max
        self._after = dict.fromkeys(replicas, 0)
        self._damaged: set[tuple[int, int]] = set()
        self._held: dict[_EventKey, _Held] = {}
        self._known: OrderedDict[_EventKey, None] = OrderedDict()
        self._just_routed: set[_EventKey] = set()
        """The events that were routed since the devices' queues were last read."""
        self._settled: dict[int, list[int]] = {number: [] for number in replicas}
        self._unrouted: OrderedDict[Key, OrderedDict[_EventKey, _Waiting]] = OrderedDict()
        self._lanes: dict[str, dict[int, _Track]] = {}
        self._intake: dict[int, deque[Event]] = {}
        """For each device, the events that were read but not taken in yet."""

    def status(self) -> Mapping[str, object]:
        """Return for each lane the number of waiting tasks, and how long the oldest one waits."""
        queues = {
            name: (sum(map(len, tracks.values())), _oldest(tracks)[1].event)
            for name, tracks in self._lanes.items()
            if any(tracks.values())
        }
        waiting = (one.event for events in self._unrouted.values() for one in events.values())
        events = {_key(event): event for event in chain(waiting, *self._intake.values())}
        if events:  # even a copy of a routed event shows how far its device's queue is behind
            oldest = min(events.values(), key=lambda event: event.id)
            queues[UNROUTED] = sum(map(self._is_new, events)), oldest
        return {
            name: {"waiting": count, "lag_s": round(self._age_ms(oldest) / 1000, 1)}
            for name, (count, oldest) in queues.items()
        }

    async def run(self, interval_s: float) -> None:
        """Deliver events until cancelled. On cancel: unfinished events stay in the queues."""
        async with trio.open_nursery() as nursery:
            while True:
                for names in _batches(list(islice(self._unrouted, PAGE))):
                    firsts = [next(iter(self._unrouted[name].values())) for name in names]
                    routes = await self._route_ahead(first.event for first in firsts)
                    for name in names:
                        await self._route(name, routes, nursery)
                while await self.take_in(nursery):
                    await self.clear()
                await self.clear()
                await rest(interval_s)

    async def take_in(self, nursery: trio.Nursery) -> bool:
        """Add a page of events from each device to the lanes; return whether there may be more."""
        if sum(map(len, self._unrouted.values())) >= UNROUTED_MAX:
            return False  # further events wait on the devices
        is_more = False
        for device, sound in (await self._read_pages()).items():
            intake = self._intake[device]
            for batch in _batches(sound[:PAGE]):
                routes = await self._route_ahead(
                    event for _, event in batch if _object(event) not in self._unrouted
                )
                for owed, event in batch:
                    copy = device, owed.number, owed.container_number
                    await self._enqueue(event, copy, routes, nursery)
                    intake.popleft()
                    self._after[device] = owed.number
            is_more |= bool(intake)
        return is_more

    async def _read_pages(self) -> dict[int, list[tuple[OwedEvent, Event]]]:
        """Read all queues before any routing, so that one routing serves all copies in them."""
        self._just_routed.clear()
        pages: dict[int, list[tuple[OwedEvent, Event]]] = {}
        for device, replica in self._replicas.items():
            try:
                # The first event of the next page keeps the lag known until that page is read.
                page = await replica.read(reads.EVENTS, self._after[device], PAGE + 1)
            except ReplicaFailedError:
                self._intake.pop(device, None)
                continue  # other devices hold the same events
            for owed in page:
                if owed.event is None:
                    self._pass_over(device, owed.number)
            pages[device] = [(owed, owed.event) for owed in page if owed.event is not None]
            self._intake[device] = deque(event for _, event in pages[device])
        return pages

    async def _enqueue(
        self, event: Event, copy: _Copy, routes: _Routes, nursery: trio.Nursery
    ) -> None:
        """Route an event, unless that has just been done, or earlier events of its object wait."""
        key, name = _key(event), _object(event)
        if key in self._just_routed:
            self._add_copy(key, copy)
            return
        is_first = name not in self._unrouted
        waiting = self._unrouted.setdefault(name, OrderedDict())
        waiting.setdefault(key, _Waiting(event, [])).copies.append(copy)
        if is_first:
            await self._route(name, routes, nursery)

    def _is_new(self, key: _EventKey) -> bool:
        return key not in self._known and key not in self._held

    def _add_copy(self, key: _EventKey, copy: _Copy) -> None:
        device, number, container_number = copy
        if (held := self._held.get(key)) is None:
            self._settled[device].append(number)
        else:
            held.entries.append((device, number))
            held.container_numbers[device] = container_number

    async def _route_ahead(self, events: Iterable[Event]) -> _Routes:
        """Route events concurrently; the caller then adds them to the lanes in their order."""
        routes: _Routes = {}

        async def route(event: Event) -> None:
            routers = self._routers if self._is_new(_key(event)) else self._copying
            try:
                routes[_key(event)] = await self._tasks(event, routers)
            except Exception as error:  # `_route` raises it
                routes[_key(event)] = error

        async with together() as nursery:
            for event in events:
                if _key(event) not in self._just_routed:
                    nursery.start_soon(route, event)
        return routes

    async def _tasks(self, event: Event, routers: Sequence[Router]) -> list[Task]:
        with self._request():
            return [task for route in routers for task in await route(event)]

    async def _route(self, name: Key, routes: _Routes, nursery: trio.Nursery) -> None:
        """Add an object's events to the lanes. After a failure, the rest wait in their order."""
        waiting = self._unrouted[name]
        while waiting:
            key, first = next(iter(waiting.items()))
            event = first.event
            if key not in routes:
                following = islice(waiting.values(), ROUTED_AT_ONCE)
                routes |= await self._route_ahead(one.event for one in following)
            item = f"the events of {_path(event)}"
            with isolate(item) as attempt:
                if isinstance(routed := routes.pop(key), Exception):
                    raise routed
                await self._take(first, routed, nursery)
            if attempt.has_failed and self._is_too_old(event):
                with isolate(item) as attempt:
                    await self._take(first, await self._tasks(event, self._lasting), nursery)
                    self._count("events_dropped", 1)
                    log.error("event dropped", bucket=event.container, object=event.name)
            if attempt.has_failed:
                self._unrouted.move_to_end(name)
                return
            del waiting[key]
        del self._unrouted[name]

    def _pass_over(self, device: int, number: int) -> None:
        """Log once that an entry is damaged. Another device that has the event delivers it."""
        if (device, number) not in self._damaged:
            self._damaged.add((device, number))
            self._count("events_damaged", 1)
            log.error("event damaged", device=device, number=number)

    async def _take(self, waiting: _Waiting, tasks: list[Task], nursery: trio.Nursery) -> None:
        event, key = waiting.event, _key(waiting.event)
        self._just_routed.add(key)
        held = self._held.setdefault(key, _Held())
        held.tasks_left += len(tasks)
        for copy in waiting.copies:
            self._add_copy(key, copy)
        if not held.tasks_left:
            self._settle(key, held)
        for task in tasks:
            tracks = self._lanes.setdefault(task.lane, {})
            if task.track not in tracks:
                tracks[task.track] = _Track()
                nursery.start_soon(self._run_track, tracks[task.track])
            if sum(map(len, tracks.values())) >= self._backlog_max:
                await self._evict(*_oldest(tracks))
            tracks[task.track].add(QueuedTask(event, task))
            tracks[task.track].has_more.set()

    async def _run_track(self, track: _Track) -> None:
        while True:
            await trio.lowlevel.checkpoint()
            track.has_more = trio.Event()
            queued = track.next(trio.current_time())
            if queued is None:
                with trio.move_on_at(track.wakes_s):
                    await track.has_more.wait()
            elif self._is_too_old(queued.event) and await self._evict(track, queued):
                continue
            else:
                await self._try(track, queued)

    async def _try(self, track: _Track, queued: QueuedTask) -> None:
        try:
            with isolate_task(f"object {_path(queued.event)} for {queued.task.lane}"):
                await queued.task.run(self._held[_key(queued.event)].container_numbers)
        except TaskFailedError as error:
            failure = type(error)
            is_last = track.failed(queued, failure, trio.current_time())
            if failure is not TaskHopelessError:
                self._count("events_retried", 1)
            message = "event cannot be delivered" if is_last else "event will be tried again"
            log.warning(message, lane=queued.task.lane, reason=str(error))
            if is_last:
                await self._give_up(track, queued)
        else:
            if track.succeeded(queued, trio.current_time()):  # otherwise it was given up meanwhile
                self._finish(queued.event)
            self._count("events_delivered", 1)

    def _age_ms(self, event: Event) -> float:
        return self._clock.wall_ns() / _NS_PER_MS - milliseconds(event.id)

    def _is_too_old(self, event: Event) -> bool:
        return self._time.is_older(milliseconds(event.id) / 1000, self._age_s_max)

    async def _evict(self, track: _Track, queued: QueuedTask) -> bool:
        """Defer a task if it allows that, or give it up; return false if it has to stay."""
        if queued.task.defer is None:
            await self._give_up(track, queued)
            return True
        with isolate(f"the backlog of {queued.task.lane}") as attempt, self._request():
            await queued.task.defer()
            if track.remove(queued, trio.current_time()):
                self._count("events_deferred", 1)
                self._finish(queued.event)
        return not attempt.has_failed

    async def _give_up(self, track: _Track, queued: QueuedTask) -> None:
        track.remove(queued, trio.current_time())
        event, task = queued.event, queued.task
        self._count("events_dropped", 1)
        log.error("event dropped", lane=task.lane, bucket=event.container, object=event.name)
        if task.give_up is not None:
            with isolate(f"object {_path(event)} for {task.lane}"), self._request():
                await task.give_up()
        self._finish(event)

    def _finish(self, event: Event) -> None:
        key = _key(event)
        held = self._held[key]
        held.tasks_left -= 1
        if held.tasks_left == 0:
            self._settle(key, held)

    def _settle(self, key: _EventKey, held: _Held) -> None:
        del self._held[key]
        self._known[key] = None
        if len(self._known) > SETTLED_KNOWN_MAX:
            self._known.popitem(last=False)
        for device, number in held.entries:
            self._settled[device].append(number)

    async def clear(self) -> None:
        """Remove finished events from the queues.

        If that fails, they are removed later, or sent again.
        """
        for device, numbers in self._settled.items():
            while numbers:
                asked = tuple(numbers[:PAGE])
                try:
                    await self._replicas[device].commit([ClearEvents(asked)], COMMIT_DEADLINE_S)
                except (DeviceUnavailableError, CommitUnknownError):
                    break
                del numbers[: len(asked)]


class _Track(Track):
    """A track with the trio task that works through it."""

    def __init__(self) -> None:
        super().__init__()
        self.has_more = trio.Event()


def _oldest(tracks: Mapping[int, _Track]) -> tuple[_Track, QueuedTask]:
    """Return the task of a lane that has waited the longest, with its track."""
    found = [(track, track.oldest) for track in tracks.values() if track]
    return min(found, key=lambda one: one[1].event.id)


def _batches(items: list[T]) -> Iterator[list[T]]:
    return (items[at : at + ROUTED_AT_ONCE] for at in range(0, len(items), ROUTED_AT_ONCE))


def _object(event: Event) -> Key:
    return event.container_id, event.name


def _path(event: Event) -> str:
    return f"{event.account}/{event.container}/{event.name}"


def _key(event: Event) -> _EventKey:
    """Return a key that identifies an event."""
    return event.container_id, event.id
