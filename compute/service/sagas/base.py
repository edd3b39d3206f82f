"""Runs server sagas: in order for each server, and concurrently for different servers.

The queue, leases and steps come from `atoll.saga`. The saga log is in the compute service's tables
for three reasons. A saga starts and ends in the transaction that changes its server's state, so a
crash cannot leave a task state without a saga. A step may take as long as a guest needs. And each
step is an event in the server's action log, with its error message.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import NamedTuple

import trio
from sqlalchemy import select

from atoll.failures import ConflictError, Failure, TooManyError
from atoll.fairness.limiter import FairLimiter, urgently, working_for
from atoll.log import get_logger
from atoll.reconciler import Report
from atoll.saga import Facts, LeaseQueue, Leases, LeaseTimers, Progress, Saga, run_step
from atoll.saga.declaration import Course
from atoll.sql import DatabaseError
from atoll.sql.transaction import SYSTEM
from compute.facade import Compute
from compute.model.rows import SagaRow, ServerRow
from compute.service import actions, servers, states
from compute.service.actions import SAGAS
from compute.service.transaction import Transaction

STEP_DEADLINE_S = 4 * 3600.0
"""Long enough to copy a whole disk. Steps that wait for a guest have shorter deadlines."""
RESUME_INTERVAL_S = 5.0
LEASE_MS = 30_000
TRIES_MAX = 12
"""The attempts for an undo, or for a step that has no undo. Deletion is retried indefinitely."""
SERVERS_AT_ONCE = 256
TURNS, TURN_S = 12, 2.0
"""At most `TURNS` steps run at once, which bounds the database queue that API requests wait in.
A step that takes `TURN_S` outside of the databases is waiting for a host, and loses its turn.
"""

log = get_logger()


class DeletedError(ConflictError):
    """The server is being deleted. Nothing is undone, because deletion removes everything."""

    def __init__(self) -> None:
        super().__init__("The server was deleted meanwhile.")


@dataclass(frozen=True, slots=True)
class Job:
    """The context of a saga step. `server` is the server's row when the step began."""

    compute: Compute
    server: ServerRow

    @property
    def id(self) -> str:
        """The server's id."""
        return self.server["id"]

    async def write(self, change: Callable[[Transaction, ServerRow], object]) -> Job:
        """Call `change` with the server's current row in a transaction; return an updated job."""

        def run(tx: Transaction) -> ServerRow:
            change(tx, servers.find(tx, self.id))
            return servers.find(tx, self.id)

        return Job(self.compute, await self.compute.write(SYSTEM, run))


def _no_change(_tx: Transaction, _server: ServerRow, _facts: Facts) -> None:
    """Do nothing; the default for `succeed` and `fail`."""


async def nothing(_job: Job, _facts: Facts) -> None:
    """Do nothing; the undo of a step whose effects are harmless."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerSaga(Saga):
    """A saga whose steps receive a `Job`. The step that fails is also undone.

    Attributes:
        task: the server's `task_state` while the saga runs. Without one, other actions are allowed.
        succeed: runs in the transaction that ends a successful saga.
        fail: runs in the transaction that ends a failed saga.
    """

    task: str = ""
    succeed: Callable[[Transaction, ServerRow, Facts], None] = _no_change
    fail: Callable[[Transaction, ServerRow, Facts], None] = _no_change

    def start(
        self, tx: Transaction, server: ServerRow, action: str = "", /, **facts: object
    ) -> int:
        """Queue the saga to run after the transaction commits, and return its action's number."""
        number = actions.start(tx, server, action or self.name)
        row = {"server_id": server["id"], "name": self.name, "course": Course.ON.value}
        tx.insert(SAGAS, action=number, facts=facts, **row)
        if self.task not in ("", server["task_state"]):
            fault = server["fault"] if server["vm_state"] == states.ERROR else None
            servers.change(tx, server["id"], task_state=self.task, fault=fault)
        tx.started_sagas.add(server["id"])
        return number


async def wait_for_sagas(compute: Compute, server_id: str) -> None:
    """Wait until a server has no unfinished sagas. The caller must set a deadline."""
    await compute.until(lambda tx: not actions.has_saga(tx, server_id), about=server_id)


@dataclass(frozen=True, slots=True)
class _Outcome:
    """The result of one attempt at a step.

    Attributes:
        event: the step's name in the action log.
        facts: values that the step adds to the saga's state.
    """

    event: str
    began_ms: int
    facts: Facts
    error: Failure | None = None


class _Leased(NamedTuple):
    """A saga, its server, and the earliest time at which its lease may have started."""

    row: SagaRow
    server: ServerRow
    started_s: float


class Runner:
    """Runs the sagas that no other control process has leased."""

    def __init__(
        self, compute: Compute, sagas: Iterable[ServerSaga], holder: str, nursery: trio.Nursery
    ) -> None:
        """Create an idle runner. `holder` identifies this process, also across restarts."""
        self._compute = compute
        self._sagas = {saga.name: saga for saga in sagas}
        self._leases = Leases(SAGAS, holder, LEASE_MS)
        self._timers = LeaseTimers(LEASE_MS / 1000 if compute.database.is_shared else math.inf)
        self._nursery = nursery
        self._turns = FairLimiter(TURNS, lease_s=TURN_S)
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
        with urgently():
            await self._queue.resume(self._nursery)
        return {"servers": len(self._queue.running)}

    async def _poll(self) -> set[str]:
        ids = set(await self._compute.read(SYSTEM, Transaction.column, select(SAGAS.c.server_id)))
        if ids:
            started_s = trio.current_time()
            self._timers.extend(await self._compute.write(SYSTEM, self._renew), started_s)
        return ids

    def _renew(self, tx: Transaction) -> list[str]:
        """Renew this process's leases, and return the ids of their servers."""
        self._leases.renew(tx.connection)
        return tx.column(select(SAGAS.c.server_id).filter_by(holder=self._leases.holder))

    async def _take_first(self, server_id: str) -> _Leased | None:
        with await self._turns.acquire():
            return await self._lease(self._take, server_id)

    async def _advance(self, leased: _Leased) -> _Leased | None:
        row, server, started_s = leased
        with self._timers.limit(server["id"], started_s), working_for(server["project_id"]):
            with await self._turns.acquire():
                return await self._lease(self._save, row, await self._step(row, server))
        log.warning("the lease of a server's saga has expired", server_id=server["id"])
        return None

    async def _lease(
        self, function: Callable[..., tuple[SagaRow, ServerRow] | None], *arguments: object
    ) -> _Leased | None:
        started_s = trio.current_time()
        taken = await self._compute.write(SYSTEM, function, *arguments)
        return None if taken is None else _Leased(*taken, started_s)

    def _take(self, tx: Transaction, server_id: str) -> tuple[SagaRow, ServerRow] | None:
        """Lease a server's oldest saga, and return it with the server; None if that fails."""
        row = next(iter(tx.ordered(SAGAS, "action", server_id=server_id)), None)
        if row is None or not self._leases.acquire(tx.connection, SAGAS.c.action == row["action"]):
            return None
        return row, servers.find(tx, server_id)

    async def _step(self, row: SagaRow, server: ServerRow) -> _Outcome:
        """Run or undo one step."""
        saga, progress = self._sagas[row["name"]], Progress.from_row(row)
        event = ("undo_" if progress.course is Course.BACK else "") + progress.next_step(saga).name
        job, began_ms = Job(self._compute, server), self._compute.now_ms()
        try:
            added = await run_step(saga, progress, job, row["facts"], deadline_s=STEP_DEADLINE_S)
            return _Outcome(event, began_ms, added)
        except (DatabaseError, TooManyError):
            raise  # the step itself has not failed, and `resume` repeats it
        except Failure as failure:
            log.info("a step failed", server_id=server["id"], step=event, reason=str(failure))
            return _Outcome(event, began_ms, {}, failure)
        except Exception as error:
            log.error("a step of a server's saga failed", error, server_id=server["id"], step=event)
            return _Outcome(event, began_ms, {}, Failure())

    def _save(
        self, tx: Transaction, row: SagaRow, outcome: _Outcome
    ) -> tuple[SagaRow, ServerRow] | None:
        """Record a step's outcome, and return the saga to continue with now, if any."""
        saga, before = self._sagas[row["name"]], Progress.from_row(row)
        reason = _reason(tx, row, outcome)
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
        else:  # its lease has just been renewed
            return tx.where(SAGAS, action=row["action"])[0], servers.find(tx, row["server_id"])
        return self._take(tx, row["server_id"])


def _reason(tx: Transaction, row: SagaRow, outcome: _Outcome) -> str:
    """Return the fault message for a failed step, or an empty string if the step succeeded."""
    if outcome.error is None:
        return ""
    return str(outcome.error) or (
        f'Internal error or timeout in step "{outcome.event}". See the log for server '
        f"{row['server_id']}, request {actions.get(tx, row['action'])['request_id']}."
    )


def _end(tx: Transaction, saga: ServerSaga, row: SagaRow, facts: Facts, reason: str) -> None:
    server = servers.find(tx, row["server_id"])
    tx.delete(SAGAS, SAGAS.c.action == row["action"])
    tx.changed.add(server["id"])
    actions.end(tx, row["action"], reason)
    if saga.task:
        servers.set_task(tx, server["id"], "", fault=None)
    if reason:
        servers.set_fault(tx, server["id"], reason)
    (saga.fail if reason else saga.succeed)(tx, server, facts)
