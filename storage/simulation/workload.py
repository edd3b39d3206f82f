"""The workload of clients: random operations on a few names, each reported to the checker."""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from typing import TypeVar

import trio

from atoll.world import Random
from storage.model.container import ContainerRecord
from storage.model.errors import (
    BodyIncompleteError,
    ContainerMissingError,
    ContainerNotEmptyError,
    ObjectMissingError,
    OutcomeUnknownError,
    PayloadLostError,
    PreconditionFailedError,
    StoreFullError,
    UnavailableError,
)
from storage.model.listing import Query
from storage.model.object import ObjectRecord
from storage.model.row import STORAGE_CLASS
from storage.proxy.engine import Attributes, Deletion
from storage.proxy.store import Store
from storage.simulation.checker import EMPTY, SPARE, Checker, Name, etag_of, payload_bytes
from storage.simulation.cluster import COLD_CLASS, Cluster, Shape
from storage.simulation.doors.exchange import ACCOUNT, Match
from storage.simulation.linearizability import Operation
from storage.simulation.machine import ENGINE, S3, SWIFT
from storage.simulation.models import NO_CONTAINER, NOT_EMPTY, REFUSED, Swap, Value
from storage.simulation.process import OperationCutError
from storage.simulation.versioned import VersionedWork

NAMES = ("a", "b/x", "b/y", "n" * 600)
CLIENTS = 10
CLIENTS_MAX = 40
STEPS_OF_A_CLIENT = 25
NOTE = "note"
WRITES = frozenset(("put", "create", "swap", "amend", "delete"))
RACE = ("get", "swap", "swap", "create", "delete")
RACES = 0.3
"""The share of runs that are races: all clients make conditional writes to one name, without
pauses."""
PAUSES_S_MAX = (0.01, 0.1, 1.0)
RETRY_S_MAX = 1.0
FRESH_RECORDS = 0.3
LOOKS_MAX = 10
LOOK_INTERVAL_S_MAX = 0.5
# Sizes in bytes: inline, one block, several blocks.
SIZES = (0, 16, 900, 1024, 1025, 20_000, 65_536, 65_537, 150_000)
CODED_SIZE_BYTES = 20_000
CODED_CLUSTER_SHARE = 0.8
"""Replaces `CODED_SHARE` with several machines, where fragments can meet a wrong clock."""
CODED_SHARE = 0.5
"""The share of erasure coded runs that write many fragments; other short runs may write none."""
SPARE_NAME = (SPARE, "o")
SPARE_SIZE_BYTES = 40
# These errors mean that the operation certainly changed nothing.
_REFUSED = (UnavailableError, StoreFullError, ConnectionRefusedError, BodyIncompleteError)
_UNKNOWN = (OutcomeUnknownError, OperationCutError)

T = TypeVar("T")


class _Body:
    """A body that arrives in pieces, with pauses, and may end early."""

    def __init__(self, random: Random, data: bytes, *, breaks: bool) -> None:
        self._random = random
        self._data = data
        self._breaks = breaks
        self._at = 0
        self.size_bytes = len(data)

    async def receive(self) -> bytes:
        await trio.sleep(self._random.random() * 0.02)
        piece = self._data[self._at : self._at + 1 + self._random.randrange(70_000)]
        self._at += len(piece)
        if not piece and self._breaks:
            raise BodyIncompleteError("the connection broke")
        return piece


@dataclass(frozen=True, slots=True)
class Mixture:
    """What the clients of one run do.

    Attributes:
        operations: the operations to choose from; common ones appear several times.
        names: the names that they work on.
        is_owned: whether only one client writes to each name.
        sizes: the sizes of payloads, in bytes.
        pause_s_max: the longest pause between two operations; shorter ones cause more conflicts.
        period_s: if not 0, clients begin their operations together, once in each such period.
    """

    operations: tuple[str, ...]
    names: tuple[Name, ...]
    is_owned: bool
    sizes: tuple[int, ...]
    pause_s_max: float
    period_s: float = 0.0


def draw_mixture(random: Random, shape: Shape) -> Mixture:
    """Draw a workload for a run."""
    is_owned = random.random() < 0.4
    weights = {
        "put": 4,
        "get": 4,
        "head": 1,
        "delete": 4,
        "create": 2,
        "swap": 4,
        "amend": 2,
        "list": 2,
        "describe": 1,
        "count": 1,
        "spare": 3,
        "version": 5,
    }
    operations = tuple(
        kind for kind, weight in weights.items() for _ in range(random.randrange(weight + 1))
    )
    containers = sorted(shape.containers, reverse=random.random() < 0.7)  # the coded one is last
    names = tuple(
        (container, name)
        for container in containers[: 1 + random.randrange(len(containers))]
        for name in NAMES[: 1 + random.randrange(len(NAMES))]
    )
    sizes = tuple(SIZES[random.randrange(len(SIZES))] for _ in range(3))
    pause_s_max = PAUSES_S_MAX[random.randrange(len(PAUSES_S_MAX))]
    operations = (*operations, "put", "get")
    coded_share = CODED_SHARE if shape.nodes == 1 else CODED_CLUSTER_SHARE
    if shape.coded is not None and random.random() < coded_share:
        names = tuple((max(containers), name) for name in NAMES)
        operations += ("put",) * (len(operations) // 4)
        return Mixture(operations, names, is_owned, (CODED_SIZE_BYTES, sizes[0]), pause_s_max)
    if random.random() < RACES:
        return Mixture(
            RACE, names[:1], is_owned=False, sizes=sizes[:1], pause_s_max=PAUSES_S_MAX[0]
        )
    return Mixture(operations, names, is_owned, sizes, pause_s_max)


def count_clients(mixture: Mixture, steps: int) -> int:
    """Return how many clients share the work of a run.

    At any time, many clients wait for a node that is away, and the other clients cost the same with
    or without them. So long runs have more clients. In races the number is small: with so many
    writes to one name, no checker could find an order.
    """
    if mixture.operations == RACE:
        return CLIENTS
    return max(CLIENTS, min(steps // STEPS_OF_A_CLIENT, CLIENTS_MAX))


class Client:
    """A client: it does one operation after another, at any worker that is available.

    Args:
        number: distinguishes it from the others.
        cluster: the cluster that it uses.
        checker: is told of every operation.
        mixture: what it does.
        note: writes to the trace.

    Attributes:
        versioned: its operations on versions.
        outcomes: how often each operation had each outcome.
    """

    def __init__(
        self,
        number: int,
        cluster: Cluster,
        checker: Checker,
        random: Random,
        mixture: Mixture,
        note: Callable[[str, str], None],
    ) -> None:
        self._number = number
        self._cluster = cluster
        self._checker = checker
        self._random = random
        self._mixture = mixture
        self._note = note
        self._puts = 0
        self._voice = (ENGINE, SWIFT, S3)[number % 3]
        self._containers: dict[str, ContainerRecord] = {}
        self._last_seen: dict[Name, str] = {}
        self.versioned = VersionedWork(
            self, checker, random, f"v{number}", lambda data: _Body(random, data, breaks=False)
        )
        self.outcomes: Counter[str] = Counter()

    async def run(self, steps: int, ends_at: float) -> None:
        """Work until this client has made this many steps, or the time has come."""
        began_at = trio.current_time()
        while self.outcomes.total() < steps and trio.current_time() < ends_at:
            if period_s := self._mixture.period_s:
                await trio.sleep((began_at - trio.current_time()) % period_s)
            await trio.sleep(self._random.random() * self._mixture.pause_s_max)
            operations, names = self._mixture.operations, self._mixture.names
            kind = operations[self._random.randrange(len(operations))]
            at = self._random.randrange(len(names))
            name = names[at]
            if self._mixture.is_owned and at % CLIENTS != self._number and kind in WRITES:
                kind = "get"
            outcome = await self._do(kind, name)
            if outcome == ConnectionRefusedError.__name__:
                await trio.sleep(self._random.random() * RETRY_S_MAX)
            self.outcomes[f"{kind}: {outcome}"] += 1
            self._note(f"client {self._number}", f"{kind} {name[0]}/{name[1][:3]}: {outcome}")

    async def look_around(self) -> None:
        """Read a name, as soon as any worker answers."""
        names = self._mixture.names
        name = names[self._random.randrange(len(names))]
        for _ in range(LOOKS_MAX):
            if await self.read(name, with_payload=False) in ("done", "missing"):
                return
            await trio.sleep(self._random.random() * LOOK_INTERVAL_S_MAX)

    async def _do(self, kind: str, name: Name) -> str:
        """Do one operation; return its outcome in one word."""
        try:
            if kind in ("put", "create", "swap"):
                return await self._write(kind, name)
            if kind == "amend":
                return await self._amend(name)
            if kind == "delete":
                return await self._delete(name)
            if kind in ("get", "head"):
                return await self.read(name, with_payload=kind == "get")
            if kind == "list":
                return await self.list(name[0])
            return await self._other(kind, name)
        except _REFUSED as error:
            return type(error).__name__
        except _UNKNOWN as error:
            return type(error).__name__

    async def call(self, work: Callable[[Store], Awaitable[T]], voice: int = ENGINE) -> T:
        """Ask a worker, through its engine or a front door; the client may give up early.

        Raises:
            OperationCutError: the client gave up, or the worker died.
        """
        workers = self._cluster.workers
        worker = workers[self._random.randrange(len(workers))]
        patience_s = float("inf")
        if self._cluster.faults.happens("client hangs up", 0.1):
            patience_s = self._random.random() * 0.1
        with trio.move_on_after(patience_s):
            return await worker.request(work, voice)
        raise OperationCutError("the client hung up")

    async def change(
        self,
        name: Name,
        operation: Operation,
        work: Callable[[Store], Awaitable[T]],
        voice: int = ENGINE,
    ) -> T:
        """Make a change; if its outcome is unknown, it stays open in the history."""
        try:
            return await self.call(work, voice)
        except _REFUSED:
            self._checker.forget(name, operation)
            raise

    async def _any_container(self, store: Store, name: str) -> ContainerRecord:
        """Return a container's record; with shards often an old one, as a slow request has it."""
        shape = self._cluster.shape  # a move waits until no request has an old record
        if not (shape.has_shards and isinstance(store, Store)) or shape.has_moves:
            return await _container(store, name)
        if name not in self._containers or self._random.random() < FRESH_RECORDS:
            self._containers[name] = await _container(store, name)
        return self._containers[name]

    # Objects

    async def _write(self, kind: str, name: Name) -> str:
        size = self._mixture.sizes[self._random.randrange(len(self._mixture.sizes))]
        self._puts += 1
        payload = f"{self._number}.{self._puts}-{size}" if size else EMPTY
        value = Value(payload, f"put {self._number}.{self._puts}")
        body = _Body(self._random, payload_bytes(payload), breaks=self._random.random() < 0.05)
        argument: Value | Swap = value
        if kind == "swap":
            is_deletion = self._random.random() < 0.2
            argument = Swap(self._last_seen.get(name), None if is_deletion else value)
        condition = _condition(kind, argument)
        is_cold = self._cluster.shape.has_tiers and self._puts % 3 == 0
        system = {STORAGE_CLASS: COLD_CLASS} if is_cold else {}

        async def write(store: Store) -> None:
            container = await self._any_container(store, name[0])
            if isinstance(argument, Swap) and argument.value is None:
                await store.delete_object(container, name[1], condition)
                return
            attributes = Attributes("text/plain", {NOTE: value.note}, system)
            await store.put_object(container, name[1], attributes, body, condition=condition)

        operation = self._checker.begin(name, kind, argument)
        try:
            await self.change(name, operation, write, self._voice)
        except (PreconditionFailedError, ObjectMissingError):
            self._checker.end(operation, REFUSED)
            return REFUSED
        self._checker.end(operation, "done")
        self._last_seen[name] = payload
        return "done"

    async def _amend(self, name: Name) -> str:
        self._puts += 1
        note = f"amended {self._number}.{self._puts}"

        async def amend(store: Store) -> ObjectRecord:
            container = await self._any_container(store, name[0])
            return await store.amend_object(
                container, name[1], lambda _: Attributes("text/html", {NOTE: note}, {})
            )

        operation = self._checker.begin(name, "amend", note)
        try:
            record = await self.change(name, operation, amend)
        except ObjectMissingError:
            self._checker.end(operation, None)
            return "missing"
        self._checker.end(operation, self._checker.payload_of(record.etag))
        return "done"

    async def _delete(self, name: Name) -> str:
        """Delete an object as Swift does, or as S3 does, whose response does not depend on it."""
        is_exact = self._random.random() < 0.5

        async def delete(store: Store) -> Deletion:
            container = await self._any_container(store, name[0])
            return await store.delete_object(container, name[1], is_exact=is_exact)

        operation = self._checker.begin(name, "delete" if is_exact else "discard")
        try:
            record = (await self.change(name, operation, delete)).removed
        except ObjectMissingError:
            self._checker.end(operation, None)
            return "missing"
        result = record and self._checker.payload_of(record.etag) if is_exact else "done"
        self._checker.end(operation, result)
        return "done"

    async def read(self, name: Name, *, with_payload: bool) -> str:
        """Read an object, or a part of it."""

        async def read(store: Store) -> ObjectRecord | None:
            container = await _container(store, name[0])
            record = await store.object(container, name[1])
            if record is not None and with_payload:
                await self._read_payload(store, container, record)
            return record

        operation = self._checker.begin(name, "read")
        try:
            record = await self.call(read, self._voice)
        except (*_REFUSED, *_UNKNOWN, PayloadLostError, ObjectMissingError) as error:
            self._checker.forget(name, operation)
            return type(error).__name__
        if record is None:
            self._checker.end(operation, None)
            return "missing"
        payload = self._last_seen[name] = self._checker.payload_of(record.etag)
        self._checker.end(operation, Value(payload, record.metadata[NOTE]))
        return "done"

    async def _read_payload(
        self, store: Store, container: ContainerRecord, record: ObjectRecord
    ) -> None:
        payload = self._checker.payload_of(record.etag)
        start, stop = 0, record.size_bytes
        if stop and self._random.random() < 0.3:
            start = self._random.randrange(stop)
            stop = start + 1 + self._random.randrange(stop - start)
        at = start
        async with store.open(container, record) as opened:
            if opened.whole is not None:
                self._checker.check_bytes(payload, 0, opened.whole)
                at = stop
            else:
                async for chunk in opened.read(start, stop):
                    self._checker.check_bytes(payload, at, bytes(chunk))
                    at += len(chunk)
        if at != stop:
            raise UnavailableError("a payload ended early")

    # Collections

    async def list(self, container: str) -> str:
        """List a container, page by page."""
        started = self._checker.moment()

        async def page(store: Store, marker: str) -> dict[str, str]:
            found = await self._any_container(store, container)
            entries = await store.list_objects(found, Query(limit=3, marker=marker))
            return {one.name: one.row.etag for one in entries if one.row is not None}

        etags: dict[str, str] = {}
        marker = ""
        while True:
            ask = partial(page, marker=marker)
            more = await self.call(ask, self._voice)
            etags |= more
            if len(more) < 3:
                break
            marker = max(more, key=str.encode)
        self._checker.listed(container, started, etags)
        return "done"

    async def _other(self, kind: str, name: Name) -> str:
        container = name[0]
        if kind == "version":
            return await self.versioned.use()
        if kind == "describe":
            values = {"x-container-meta-by": f"{self._number}.{self._random.randrange(99)}"}
            await self.call(lambda store: store.update_container(ACCOUNT, container, values))
        elif kind == "count":
            await self.call(lambda store: store.account(ACCOUNT))
        else:
            return await self.use_spare(
                ("make", "drop", "put", "delete", "read")[self._random.randrange(5)]
            )
        return "done"

    # A container that is created and deleted again, with one object

    async def use_spare(self, kind: str) -> str:
        """Create, delete or read the container, or put, delete or read its object."""
        self._puts += 1
        payload = f"{self._number}.{self._puts}-{SPARE_SIZE_BYTES}"
        value = Value(payload, "") if kind == "put" else None
        operation = self._checker.begin(SPARE_NAME, kind, value)
        try:
            result = await self.change(
                SPARE_NAME, operation, lambda store: self._ask_spare(store, kind, payload)
            )
        except ContainerMissingError:
            result = NO_CONTAINER
        except ContainerNotEmptyError:
            result = NOT_EMPTY
        except ObjectMissingError:
            result = None
        self._checker.end(operation, result)
        return f"{kind} {'done' if result and '-' in result else result}"

    async def _ask_spare(self, store: Store, kind: str, payload: str) -> str | None:
        if kind == "make":
            await store.create_container(ACCOUNT, SPARE, {})
            return "done"
        if kind == "drop":
            await store.delete_container(ACCOUNT, SPARE)
            return "done"
        container = await _container(store, SPARE)
        name = SPARE_NAME[1]
        record: ObjectRecord | None
        if kind == "put":
            body = _Body(self._random, payload_bytes(payload), breaks=False)
            attributes = Attributes("text/plain", {}, {})
            record = await store.put_object(container, name, attributes, body)
        elif kind == "delete":
            record = (await store.delete_object(container, name)).removed
        else:
            record = await store.object(container, name)
        return None if record is None else self._checker.payload_of(record.etag)


def _condition(kind: str, argument: Value | Swap) -> Match | None:
    """Return the condition of a write, for If-None-Match or If-Match."""
    if kind == "create":
        return Match(is_absent=True)
    if not isinstance(argument, Swap):
        return None
    return Match("" if argument.expected is None else etag_of(argument.expected))


async def _container(store: Store, name: str) -> ContainerRecord:
    found = await store.container(ACCOUNT, name)
    if found is None:
        raise ContainerMissingError(name)
    return found
