"""Runs the sagas of servers: those of one server in their order, those of others side by side.

Queue, leases and steps are those of `atoll.saga`. The log is here, beside the servers, for three
reasons. A saga begins and ends in the transaction that changes its server's state, so no crash
leaves a state without somebody to end it. A step may take as long as a guest does. And each step
is an event that the server's user sees, with the reason if it failed.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass

import trio
from sqlalchemy import select

from atoll.failures import ConflictError, Failure
from atoll.json_types import Json
from atoll.log import get_logger
from atoll.reconciler import Report
from atoll.saga import Facts, LeaseQueue, Leases, Progress, Saga, run_step
from atoll.saga.declaration import Course
from atoll.sql import DatabaseError
from atoll.sql.transaction import SYSTEM
from compute.facade import Compute
from compute.service import actions, servers, states
from compute.service.actions import SAGAS
from compute.service.transaction import Transaction

STEP_DEADLINE_S = 4 * 3600.0
"""For copies of whole disks. What waits for a guest has a shorter deadline of its own."""
RESUME_INTERVAL_S = 5.0
LEASE_MS = 30_000
TRIES_MAX = 12
"""Of a step that cannot be undone, or of an undo. Only deleting goes on for ever."""
SERVERS_AT_ONCE = 256
TURNS, TURN_S = 12, 2.0
"""So many steps work at once, and requests queue for the database behind no more than these. A step
that outlasts its turn is waiting for a host, and goes on without one."""
UNEXPLAINED = "The cloud took too long, or made a mistake; its log has more."

log = get_logger()


class DeletedError(ConflictError):
    """The server is being deleted. That removes whatever a saga has made, so nothing is undone."""

    def __init__(self) -> None:
        super().__init__("The server was deleted meanwhile.")


@dataclass(frozen=True, slots=True)
class Job:
    """What a step works with.

    Attributes:
        compute: all servers.
        server: its own, as it was when the step began.
    """

    compute: Compute
    server: Json

    @property
    def id(self) -> str:
        """Of the server."""
        return str(self.server["id"])

    async def write(self, change: Callable[[Transaction, Json], object]) -> Job:
        """Change the server as it is now; return the job with the server as it is then."""

        def run(transaction: Transaction) -> Json:
            change(transaction, servers.find(transaction, self.id))
            return servers.find(transaction, self.id)

        return Job(self.compute, await self.compute.write(SYSTEM, run))


def _leave(_work: Transaction, _server: Json, _facts: Facts) -> None:
    """Leave a server as the steps did."""


async def nothing(_job: Job, _facts: Facts) -> None:
    """Undo a step that leaves nothing which is in the way."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerSaga(Saga):
    """A saga whose steps get a `Job`. A step that fails is undone too.

    Attributes:
        task: the server's `task_state` meanwhile; without one, other actions may be asked for.
        succeed: changes the tables in the transaction that ends it well.
        fail: likewise, if it ends otherwise.
    """

    task: str = ""
    succeed: Callable[[Transaction, Json, Facts], None] = _leave
    fail: Callable[[Transaction, Json, Facts], None] = _leave

    def begin(self, tx: Transaction, server: Json, action: str = "", /, **facts: object) -> int:
        """Have the saga run once this transaction is committed; return its action's number."""
        number = actions.start(tx, server, action or self.name)
        row = {"server_id": server["id"], "name": self.name, "course": Course.ON.value}
        tx.insert(SAGAS, action=number, facts=facts, **row)
        if self.task not in ("", server["task_state"]):
            fault = server["fault"] if server["vm_state"] == states.ERROR else None
            servers.change(tx, server["id"], task_state=self.task, fault=fault)
        tx.begun.add(server["id"])
        return number


async def wait_for_sagas(compute: Compute, server_id: str) -> None:
    """Wait until a server's sagas are over; cancel it at a deadline."""
    await compute.until(lambda tx: not actions.has_saga(tx, server_id), about=server_id)


@dataclass(frozen=True, slots=True)
class _Outcome:
    """How a step went.

    Attributes:
        event: its name for the user.
        began_ms: since 1970.
        facts: that it adds.
        error: why it failed.
    """

    event: str
    began_ms: int
    facts: Facts
    error: Failure | None = None


class Runner:
    """Carries out the sagas that no other control process holds."""

    def __init__(
        self, compute: Compute, sagas: Iterable[ServerSaga], holder: str, nursery: trio.Nursery
    ) -> None:
        """Run nothing yet; `holder` names this process, and is the same after a restart."""
        self._compute = compute
        self._sagas = {saga.name: saga for saga in sagas}
        self._leases = Leases(SAGAS, holder, LEASE_MS)
        self._nursery = nursery
        self._turns = trio.Semaphore(TURNS)
        self._queue = LeaseQueue(
            "server saga",
            poll=self._poll,
            take=self._take_first,
            advance=self._advance,
            concurrency=SERVERS_AT_ONCE,
        )

    def start(self, server_id: str) -> None:
        """Run the sagas of a server in the background."""
        self._queue.start(server_id, self._nursery)

    async def resume(self) -> Report:
        """Renew the leases of the sagas that run here, and start those that are waiting."""
        await self._queue.resume(self._nursery)
        return {"servers": len(self._queue.running)}

    async def _poll(self) -> set[str]:
        ids = set(await self._compute.read(SYSTEM, Transaction.column, select(SAGAS.c.server_id)))
        if ids:
            await self._compute.write(SYSTEM, lambda tx: self._leases.renew(tx.connection))
        return ids

    async def _take_first(self, server_id: str) -> tuple[Json, Json] | None:
        async with self._turn():
            return await self._compute.write(SYSTEM, self._take, server_id)

    async def _advance(self, taken: tuple[Json, Json]) -> tuple[Json, Json] | None:
        row, server = taken
        async with self._turn():
            outcome = await self._step(row, server)
            return await self._compute.write(SYSTEM, self._save, row, outcome)

    @asynccontextmanager
    async def _turn(self) -> AsyncIterator[None]:
        async def pass_on() -> None:
            with trio.move_on_after(TURN_S):
                await is_over.wait()
            self._turns.release()

        is_over = trio.Event()
        await self._turns.acquire()
        self._nursery.start_soon(pass_on)
        try:
            yield
        finally:
            is_over.set()

    def _take(self, tx: Transaction, server_id: str) -> tuple[Json, Json] | None:
        """Return the oldest saga of a server and the server, unless another process holds it."""
        row = tx.row(select(SAGAS).filter_by(server_id=server_id).order_by(SAGAS.c.action))
        if row is None:
            return None
        is_ours = row["holder"] == self._leases.holder
        if not (is_ours or self._leases.acquire(tx.connection, SAGAS.c.action == row["action"])):
            return None
        return row, servers.find(tx, server_id)

    async def _step(self, row: Json, server: Json) -> _Outcome:
        """Do or undo one step."""
        saga, progress = self._sagas[row["name"]], Progress.from_row(row)
        event = ("undo_" if progress.course is Course.BACK else "") + progress.next_step(saga).name
        job, began_ms = Job(self._compute, server), self._compute.now_ms()
        try:
            added = await run_step(saga, progress, job, row["facts"], deadline_s=STEP_DEADLINE_S)
            return _Outcome(event, began_ms, added)
        except Failure as failure:
            log.info("a step failed", server_id=server["id"], step=event, reason=str(failure))
            return _Outcome(event, began_ms, {}, failure)
        except DatabaseError:
            raise  # it is not the step that failed
        except Exception as error:
            log.error("a step of a server's saga failed", error, server_id=server["id"], step=event)
            return _Outcome(event, began_ms, {}, Failure(UNEXPLAINED))

    def _save(self, tx: Transaction, row: Json, outcome: _Outcome) -> tuple[Json, Json] | None:
        """Note how a step went; return what is to be done next, if anything is now."""
        saga, before = self._sagas[row["name"]], Progress.from_row(row)
        reason = str(outcome.error) or UNEXPLAINED if outcome.error else ""
        after = before.failed(saga) if reason else before.succeeded(saga)
        is_stuck = after == before
        facts = {
            **row["facts"],
            **outcome.facts,
            **({"cause": reason} if reason and not is_stuck else {}),
        }
        tries = row["tries"] + 1 if is_stuck else 0
        values = {"facts": facts, "tries": tries, **after.columns()}
        if not self._leases.renew(tx.connection, SAGAS.c.action == row["action"], **values):
            return None
        actions.add_event(tx, row["action"], outcome.event, outcome.began_ms, reason)
        if after.is_over or isinstance(outcome.error, DeletedError):
            _end(tx, saga, row, facts, facts.get("cause", reason))
        elif tries >= TRIES_MAX and saga.task != states.DELETING:
            _end(tx, saga, row, facts, reason)
            if saga.task and (server := servers.find(tx, row["server_id"]))["host"]:
                servers.set_fault(tx, server["id"], reason, states.TRANSIENT, vm_state=states.ERROR)
        elif is_stuck:
            servers.set_fault(tx, row["server_id"], reason, states.TRANSIENT)
            return None
        return self._take(tx, row["server_id"])


def _end(tx: Transaction, saga: ServerSaga, row: Json, facts: Facts, reason: str) -> None:
    server = servers.find(tx, row["server_id"])
    tx.delete(SAGAS, SAGAS.c.action == row["action"])
    tx.changed.add(server["id"])
    actions.end(tx, row["action"], reason)
    if saga.task:
        servers.set_task(tx, server["id"], "", fault=None)
    if reason:
        servers.set_fault(tx, server["id"], reason)
    (saga.fail if reason else saga.succeed)(tx, server, facts)
