"""Runs one stack action: plans steps, starts a task for each resource, and plans again."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

import trio

from atoll.failures import Failure, InvalidError
from atoll.log import get_logger
from atoll.saga import Leases
from atoll.sql.clock import now_ms
from orchestration.engine import completion, planner
from orchestration.engine.health import survivors
from orchestration.engine.planner import Action, Board, Do, Row, Status, Step
from orchestration.engine.resource_action import LostError, Maker
from orchestration.errors import StackValidationFailed
from orchestration.facade import Orchestration
from orchestration.model import StackRow
from orchestration.model import stacks as table
from orchestration.resources.registry import kind_of
from orchestration.service import resources, stacks, tree
from orchestration.service.transaction import Transaction
from orchestration.template.design import Design
from orchestration.template.secrecy import mark_echoes, redact

HOLD_S: Final = 60.0
RENEW_S: Final = 10.0
GRACE_S: Final = 60.0
"""How long other resources may continue after one has failed."""

log = get_logger()


@dataclass(frozen=True, kw_only=True)
class _Look:
    """A stack's state after planned steps were recorded.

    Attributes:
        started: the row ids of the resources that these steps started.
        is_late: whether the stack's timeout has passed.
    """

    board: Board
    fresh: frozenset[str]
    is_late: bool


class Act:
    """One create, update, delete, rollback, check or adoption of a stack."""

    def __init__(
        self,
        orchestration: Orchestration,
        holder: str,
        stack: StackRow,
        design: Design,
        news: trio.Event,
    ) -> None:
        """Prepare the action.

        Args:
            holder: identifies this process in the lease.
            stack: the stack's row when the action started.
            wake_up: set when the stack has changed and must be planned again.
        """
        self._orchestration = orchestration
        self._holder = holder
        self._stack = stack
        self._design = design
        self._maker = Maker(orchestration, holder, stack, design.given)
        self._working: dict[str, trio.CancelScope] = {}
        self._compute = partial(orchestration.compute, stack["project_id"])
        self.news = news

    async def run(self) -> None:
        """Run the action until it completes or fails.

        Raises:
            LeaseLostError: the action was superseded, or another process took the stack over.
        """
        if self._stack["action"] == Action.UPDATE:
            await self._keep_survivors()
        stop, failing_s, steps = "", 0.0, list[Step]()
        async with trio.open_nursery() as nursery:
            while True:
                self.news = trio.Event()
                working = frozenset(self._working)
                try:
                    look = await self._orchestration.write(self._look, steps, working, stop)
                except InvalidError as failure:  # its steps were rolled back
                    stop = str(failure)
                    look = await self._orchestration.write(self._look, [], working, stop)
                if look is None:
                    nursery.cancel_scope.cancel()
                    break
                board, now_s = look.board, trio.current_time()
                for row in board.rows:
                    if _is_open(board, row) and row.id not in working:
                        self._working[row.id] = trio.CancelScope()
                        nursery.start_soon(self._make, row, row.id in look.fresh)
                # Planning evaluates the template, so it must not hold the database's write lock.
                # Its steps stay valid: meanwhile only resources that are in progress can change.
                steps = [] if stop else await self._compute(planner.decide, board)
                if steps:
                    continue
                if not self._working and not board.is_working:
                    await self._end(board, stop)
                    return
                if board.failures and not failing_s:
                    failing_s = now_s
                if look.is_late:
                    stop = f"Timed out: the stack did not complete within {self._minutes} min."
                elif failing_s and now_s - failing_s > GRACE_S:
                    stop = f"Stopped, because {board.failures[0].name} failed."
                if stop:
                    for scope in self._working.values():
                        scope.cancel()
                with trio.move_on_after(RENEW_S):
                    await self.news.wait()
        raise LostError

    @property
    def _minutes(self) -> int:
        return int(self._stack["timeout_min"])

    async def _make(self, row: Row, is_new: bool) -> None:
        try:
            with self._working[row.id]:
                await self._maker.work_on(row, is_new=is_new)
        except LostError:
            log.debug("a resource is left to others", resource=row.name)
        finally:
            del self._working[row.id]
            self.news.set()

    async def _keep_survivors(self) -> None:
        """Record failed creations of healthy resources as failed updates, which are retried."""

        def record(tx: Transaction) -> None:
            stack = stacks.get(tx, self._stack["id"])
            if stack is not None and is_ours(stack, self._stack, self._holder):
                for id_ in kept:
                    resources.update_silently(tx, id_, {"action": Action.UPDATE})

        rows = await self._orchestration.read(resources.of_stack, self._stack["id"])
        earlier = [row for row in rows if row.revision != self._stack["revision"]]
        if kept := await survivors(earlier, self._maker.job):
            await self._orchestration.write(record)

    def _look(
        self, tx: Transaction, steps: Sequence[Step], working: frozenset[str], stop: str
    ) -> _Look | None:
        """Renew the lease and record planned steps; return None if the stack was taken over.

        Args:
            working: ids of the resources that have a running task.
            stop: the reason to start nothing more, if there is one.
        """
        stack = stacks.get(tx, self._stack["id"])
        if stack is None or not is_ours(stack, self._stack, self._holder):
            return None
        stack_leases(self._holder).renew(tx.connection, table.c.id == stack["id"])
        board = self._board(tx, stack)
        before = frozenset(row.id for row in board.rows if _is_open(board, row))
        if stop:
            for id_ in before - working:
                resources.change(tx, id_, {"status": Status.FAILED, "reason": stop})
            board = self._board(tx, stack)
        elif steps:
            for step in steps:
                resources.apply(tx, stack, self._design, step)
            if any(step.do in (Do.CREATE, Do.UPDATE) for step in steps):
                tree.check(tx, stack["id"])
            board = self._board(tx, stack)
        opened = frozenset(row.id for row in board.rows if _is_open(board, row))
        is_late = now_ms(tx.connection) > stack["deadline_ms"]
        return _Look(board=board, fresh=opened - before, is_late=is_late)

    def _board(self, tx: Transaction, stack: StackRow) -> Board:
        given = self._design.given
        return Board(
            design=self._design,
            revision=stack["revision"],
            is_check=stack["action"] == Action.CHECK,
            is_rollback=stack["action"] == Action.ROLLBACK,
            rows=resources.of_stack(tx, stack["id"]),
            kind_of=lambda type_: kind_of(type_, given),
        )

    async def _end(self, board: Board, stop: str) -> None:
        """Record the action's success, with the stack's outputs, or its failure."""
        outputs = None
        if planner.is_over(board) and not board.failures:
            board = await self._refreshed(board)
            outputs = await self._compute(completion.evaluate_outputs, board)
        await self._orchestration.write(self._settle, board, outputs, stop)

    def _settle(
        self, tx: Transaction, board: Board, outputs: completion.Outputs | None, stop: str
    ) -> None:
        stack = stacks.get(tx, self._stack["id"])
        if stack is None or not is_ours(stack, self._stack, self._holder):
            return
        if outputs is not None:
            completion.complete(tx, stack, board, outputs)
        else:
            completion.fail(tx, stack, completion.reason_of(stack, board, stop))

    async def _refreshed(self, board: Board) -> Board:
        """Read the attributes of the resources that outputs refer to again.

        A later resource may have changed them, as a floating IP changes a server's addresses.
        """
        asked = await self._compute(_asked_by_outputs, board.design)
        rows = []
        for row in board.rows:
            if row.name in asked and not row.is_former:
                try:
                    attributes = await row.kind.show(self._maker.job(row))
                    marked = mark_echoes(dict(attributes), row.state.properties)
                    row = replace(row, state=replace(row.state, attributes=marked))
                except Failure as failure:
                    reason = redact(str(failure), row.state.properties)
                    log.info("an output may be old", resource=row.name, reason=reason)
            rows.append(row)
        return replace(board, rows=rows)


def _asked_by_outputs(design: Design) -> set[str]:
    asked: set[str] = set()
    for output in design.outputs():
        with suppress(StackValidationFailed):  # the output will show its error
            asked |= design.asked(output)
    return asked


def _is_open(board: Board, row: Row) -> bool:
    return board.is_now(row) and row.status == Status.IN_PROGRESS


def is_ours(stack: StackRow, begun: StackRow, holder: str) -> bool:
    """Return whether a process still holds a stack, for the same action."""
    is_same = stack["revision"] == begun["revision"] and stack["status"] == Status.IN_PROGRESS
    return bool(is_same and stack["holder"] == holder)


def stack_leases(holder: str) -> Leases:
    """Return a process's leases on stacks."""
    return Leases(table, holder, int(HOLD_S * 1000))
