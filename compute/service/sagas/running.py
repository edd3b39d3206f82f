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
from atoll.log import get_logger
from atoll.reconciler import Report
from atoll.saga import Facts, LeaseQueue, Leases, Progress, Saga, run_step
from atoll.saga.declaration import Course
from atoll.sql import DatabaseError
from compute.service import actions, servers, states
from compute.service.actions import SAGAS
from compute.service.compute import Compute
from compute.service.work import ITSELF, Ref, Work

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
    server: Ref

    @property
    def id(self) -> str:
        """Of the server."""
        return str(self.server["id"])

    async def write(self, change: Callable[[Work, Ref], object]) -> Job:
        """Change the server as it is now; return the job with the server as it is then."""

        def work(transaction: Work) -> Ref:
            change(transaction, servers.find(transaction, self.id))
            return servers.find(transaction, self.id)

        return Job(self.compute, await self.compute.write(ITSELF, work))


def _leave(_work: Work, _server: Ref, _facts: Facts) -> None:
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
    succeed: Callable[[Work, Ref, Facts], None] = _leave
    fail: Callable[[Work, Ref, Facts], None] = _leave

    def begin(self, work: Work, server: Ref, action: str = "", /, **facts: object) -> int:
        """Have the saga run once this transaction is committed; return its action's number."""
        number = actions.note(work, server, action or self.name)
        row = {"server_id": server["id"], "name": self.name, "course": Course.ON.value}
        work.insert(SAGAS, action=number, facts=facts, **row)
        if self.task not in ("", server["task_state"]):
            fault = server["fault"] if server["vm_state"] == states.ERROR else None
            servers.change(work, server["id"], task_state=self.task, fault=fault)
        work.begun.add(server["id"])
        return number


async def wait_for_sagas(compute: Compute, server_id: str) -> None:
    """Wait until a server's sagas are over; cancel it at a deadline."""
    await compute.until(lambda work: not actions.has_saga(work, server_id), about=server_id)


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
        ids = set(await self._compute.read(ITSELF, Work.column, select(SAGAS.c.server_id)))
        if ids:
            await self._compute.write(ITSELF, lambda work: self._leases.renew(work.connection))
        return ids

    async def _take_first(self, server_id: str) -> tuple[Ref, Ref] | None:
        async with self._turn():
            return await self._compute.write(ITSELF, self._take, server_id)

    async def _advance(self, taken: tuple[Ref, Ref]) -> tuple[Ref, Ref] | None:
        row, server = taken
        async with self._turn():
            outcome = await self._step(row, server)
            return await self._compute.write(ITSELF, self._save, row, outcome)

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

    def _take(self, work: Work, server_id: str) -> tuple[Ref, Ref] | None:
        """Return the oldest saga of a server and the server, unless another process holds it."""
        row = work.row(select(SAGAS).filter_by(server_id=server_id).order_by(SAGAS.c.action))
        if row is None:
            return None
        is_ours = row["holder"] == self._leases.holder
        if not (is_ours or self._leases.acquire(work.connection, SAGAS.c.action == row["action"])):
            return None
        return row, servers.find(work, server_id)

    async def _step(self, row: Ref, server: Ref) -> _Outcome:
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

    def _save(self, work: Work, row: Ref, outcome: _Outcome) -> tuple[Ref, Ref] | None:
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
        if not self._leases.renew(work.connection, SAGAS.c.action == row["action"], **values):
            return None
        actions.add_event(work, row["action"], outcome.event, outcome.began_ms, reason)
        if after.is_over or isinstance(outcome.error, DeletedError):
            _end(work, saga, row, facts, facts.get("cause", reason))
        elif tries >= TRIES_MAX and saga.task != states.DELETING:
            _end(work, saga, row, facts, reason)
            if saga.task and (server := servers.find(work, row["server_id"]))["host"]:
                servers.blame(work, server["id"], reason, states.TRANSIENT, vm_state=states.ERROR)
        elif is_stuck:
            servers.blame(work, row["server_id"], reason, states.TRANSIENT)
            return None
        return self._take(work, row["server_id"])


def _end(work: Work, saga: ServerSaga, row: Ref, facts: Facts, reason: str) -> None:
    server = servers.find(work, row["server_id"])
    work.delete(SAGAS, SAGAS.c.action == row["action"])
    work.changed.add(server["id"])
    actions.end(work, row["action"], reason)
    if saga.task:
        servers.set_task(work, server["id"], "", fault=None)
    if reason:
        servers.blame(work, server["id"], reason)
    (saga.fail if reason else saga.succeed)(work, server, facts)
