"""Runs one stack action: plans steps, starts a task for each resource, and plans again."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import nullcontext, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

import trio

from atoll.failures import Failure, InvalidError
from atoll.fairness.limiter import urgently
from atoll.log import get_logger
from atoll.saga import Leases
from atoll.sql import DatabaseError
from atoll.sql.clock import now_ms
from orchestration.engine import completion, planner, visits
from orchestration.engine.constraints import check_custom_constraints
from orchestration.engine.health import survivors
from orchestration.engine.outputs import refresh
from orchestration.engine.planner import (
    UPDATES,
    VISITS,
    Action,
    Cleanup,
    StackResource,
    StackSnapshot,
    Status,
    Step,
    StepType,
)
from orchestration.engine.resource_action import LeaseLostError, ResourceWorker
from orchestration.errors import StackValidationFailed
from orchestration.facade import Orchestration
from orchestration.model import StackRow
from orchestration.model import stacks as table
from orchestration.resources.registry import type_of
from orchestration.service import resources, snapshots, stacks, tree
from orchestration.service.transaction import Transaction
from orchestration.template.design import StackDefinition
from orchestration.template.secrecy import mark_echoes, redact

HOLD_S: Final = 60.0
RENEW_S: Final = 10.0
GRACE_S: Final = 60.0
"""How long other resources may continue after one has failed."""
SNAPSHOT_DELETION_S: Final = 600.0

log = get_logger()


@dataclass(frozen=True, kw_only=True)
class _Progress:
    """A stack's state after planned steps were recorded.

    Attributes:
        started: the row ids of the resources that these steps started.
        is_late: whether the stack's timeout has passed.
    """

    snapshot: StackSnapshot
    started: frozenset[str]
    is_late: bool


class StackAction:
    """One action on a stack, such as its creation, an update or a rollback."""

    def __init__(
        self,
        orchestration: Orchestration,
        holder: str,
        stack: StackRow,
        definition: StackDefinition,
        wake_up: trio.Event,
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
        self._definition = definition
        self._worker = ResourceWorker(orchestration, holder, stack, definition.inputs)
        self._working: dict[str, trio.CancelScope] = {}
        self._compute = partial(orchestration.compute, stack["project_id"])
        self._has_checked_exports = self._is_healing = False
        self._urgent_at = trio.current_time() + RENEW_S
        self.wake_up = wake_up

    async def run(self) -> None:
        """Run the action until it completes or fails.

        Raises:
            LeaseLostError: the action was superseded, or another process took the stack over.
        """
        stop, failing_s, steps = await self._prepare(), 0.0, list[Step]()
        if stop:
            await self._orchestration.write(self._record_failure, stop)
            return
        plan = visits.plan if self._stack["action"] in VISITS else planner.plan
        async with trio.open_nursery() as nursery:
            while True:
                self.wake_up = trio.Event()
                working = frozenset(self._working)
                try:
                    progress = await self._commit_steps(steps, working, stop)
                except InvalidError as failure:  # its steps were rolled back
                    stop = str(failure)
                    progress = await self._commit_steps([], working, stop)
                if progress is None:
                    nursery.cancel_scope.cancel()
                    break
                snapshot, now_s = progress.snapshot, trio.current_time()
                for row in snapshot.rows:
                    if _is_open(snapshot, row) and row.id not in working:
                        self._working[row.id] = trio.CancelScope()
                        nursery.start_soon(self._perform, row, row.id in progress.started)
                # Planning evaluates the template, so it must not hold the database's write lock.
                # Its steps stay valid: meanwhile only resources that are in progress can change.
                steps = [] if stop else await self._compute(plan, snapshot)
                if not stop and (conflict := await self._export_conflict(snapshot)):
                    await self._orchestration.write(self._record_result, snapshot, None, conflict)
                    return
                if steps:
                    continue
                is_waiting = (snapshot.is_cleaning_nested or snapshot.is_paused) and not stop
                if not self._working and not snapshot.is_working and not is_waiting:
                    await self._end(snapshot, stop)
                    return
                if snapshot.failures and not failing_s:
                    failing_s = now_s
                if progress.is_late:
                    stop = f"Timed out: the stack did not complete within {self._minutes} min."
                elif failing_s and now_s - failing_s > GRACE_S:
                    stop = f"Stopped, because {snapshot.failures[0].name} failed."
                if stop:
                    for scope in self._working.values():
                        scope.cancel()
                with trio.move_on_after(RENEW_S):
                    await self.wake_up.wait()
        raise LeaseLostError

    @property
    def _minutes(self) -> int:
        return int(self._stack["timeout_min"])

    async def _perform(self, row: StackResource, is_new: bool) -> None:
        try:
            with self._working[row.id]:
                await self._worker.perform(row, is_new=is_new)
        except LeaseLostError:
            log.debug("lost the lease of a resource", resource=row.name)
        finally:
            del self._working[row.id]
            self.wake_up.set()

    async def _prepare(self) -> str:
        """Do what precedes the action's first step; return why the action fails, or ""."""
        stack, action = self._stack, self._stack["action"]
        if action in UPDATES:
            root = (await self._orchestration.read(tree.lineage, stack["id"]))[-1]
            self._is_healing = root["action"] == Action.UPDATE and root["cause"] != ""
            await self._keep_survivors()
        elif action == Action.CREATE and stack["parent_id"]:
            try:  # the request's validation could not know the attributes among the parameters
                await check_custom_constraints(self._definition, self._worker.client.find_id)
            except InvalidError as failure:
                return "" if self._definition.inputs.is_lenient else str(failure)
        elif action == Action.DELETE:
            for snapshot in await self._orchestration.read(snapshots.of_stack, stack["id"]):
                try:
                    with trio.fail_after(SNAPSHOT_DELETION_S):
                        await self._worker.delete_snapshot(snapshot)
                except DatabaseError:
                    raise
                except (Failure, trio.TooSlowError) as error:
                    return f"Snapshot {snapshot['id']} was not deleted: {str(error) or 'timed out'}"
        return ""

    def _record_failure(self, tx: Transaction, reason: str) -> None:
        stack = stacks.get(tx, self._stack["id"])
        if stack is not None and is_ours(stack, self._stack, self._holder):
            completion.fail(tx, stack, reason)

    async def _keep_survivors(self) -> None:
        """Record failed creations of healthy resources as failed updates, which are retried."""

        def record(tx: Transaction) -> None:
            stack = stacks.get(tx, self._stack["id"])
            if stack is not None and is_ours(stack, self._stack, self._holder):
                for id_ in kept:
                    resources.update_silently(tx, id_, {"action": Action.UPDATE})

        rows = await self._orchestration.read(resources.of_stack, self._stack["id"])
        earlier = [row for row in rows if row.revision != self._stack["revision"]]
        if kept := await survivors(earlier, self._worker.job):
            await self._orchestration.write(record)

    async def _commit_steps(
        self, steps: Sequence[Step], working: frozenset[str], stop: str
    ) -> _Progress | None:
        """Run `_record_steps` in the project's share, but first in line when the lease needs it."""
        if is_due := trio.current_time() >= self._urgent_at:
            self._urgent_at = trio.current_time() + RENEW_S
        with urgently() if is_due else nullcontext():
            return await self._orchestration.write(self._record_steps, steps, working, stop)

    def _record_steps(
        self, tx: Transaction, steps: Sequence[Step], working: frozenset[str], stop: str
    ) -> _Progress | None:
        """Renew the lease and record planned steps; return None if the stack was taken over.

        Args:
            working: ids of the resources that have a running task.
            stop: the reason to start nothing more, if there is one.
        """
        stack = stacks.get(tx, self._stack["id"])
        if stack is None or not is_ours(stack, self._stack, self._holder):
            return None
        stack_leases(self._holder).renew(tx.connection, table.c.id == stack["id"])
        snapshot = self._snapshot(tx, stack)
        before = frozenset(row.id for row in snapshot.rows if _is_open(snapshot, row))
        if stop:
            for id_ in before - working:
                resources.change(tx, id_, {"status": Status.FAILED, "reason": stop})
            snapshot = self._snapshot(tx, stack)
        elif steps:
            for step in steps:
                resources.apply(tx, stack, self._definition, step)
            if any(step.type in (StepType.CREATE, StepType.UPDATE) for step in steps):
                tree.check(tx, stack["id"])
            snapshot = self._snapshot(tx, stack)
        opened = frozenset(row.id for row in snapshot.rows if _is_open(snapshot, row))
        is_late = now_ms(tx.connection) > stack["deadline_ms"]
        return _Progress(snapshot=snapshot, started=opened - before, is_late=is_late)

    def _snapshot(self, tx: Transaction, stack: StackRow) -> StackSnapshot:
        inputs, rows = self._definition.inputs, resources.of_stack(tx, stack["id"])
        desired = {
            row.thing_id
            for row in rows
            if row.name in self._definition.resources and not row.is_former
        }
        children = stacks.children(tx, stack["id"])
        return StackSnapshot(
            definition=self._definition,
            revision=stack["revision"],
            action=stack["action"],
            hooks=stack["hooks"] or {},
            is_healing=self._is_healing,
            is_deferred=stack["cleanup"] == Cleanup.DEFERRED,
            nested={one["id"]: one for one in children if one["cleanup"] and one["id"] in desired},
            rows=rows,
            type_of=lambda type_: type_of(type_, inputs),
        )

    async def _export_conflict(self, snapshot: StackSnapshot) -> str:
        """Return why the new exports are not allowed, or "". Runs once, before any deletion."""
        if self._has_checked_exports or not planner.is_converged(snapshot):
            return ""
        self._has_checked_exports = True
        is_exporting = any(one.export for one in self._definition.outputs().values())
        if snapshot.is_working or not (is_exporting or self._stack["exports"]):
            return ""  # an earlier process began the deletions, or there is nothing to check
        outputs = await self._compute(completion.evaluate_outputs, await self._refreshed(snapshot))
        return await self._orchestration.read(
            completion.export_conflict, self._stack, self._definition, outputs
        )

    async def _end(self, snapshot: StackSnapshot, stop: str) -> None:
        """Record the action's success, with the stack's outputs, or its failure."""
        outputs = None
        if planner.is_complete(snapshot) and not snapshot.failures:
            snapshot = await self._refreshed(snapshot)
            outputs = await self._compute(completion.evaluate_outputs, snapshot)
        # Once the cleanup has begun, a rollback would create the deleted resources again, empty.
        is_final = self._stack["action"] == Action.UPDATE and planner.is_converged(snapshot)
        await self._orchestration.write(self._record_result, snapshot, outputs, stop, is_final)
        if self._stack["parent_id"]:  # a signal may have resized a group of an idle stack
            await refresh(self._orchestration, self._stack["parent_resource_id"])

    def _record_result(
        self,
        tx: Transaction,
        snapshot: StackSnapshot,
        outputs: completion.Outputs | None,
        stop: str,
        is_final: bool = False,
    ) -> None:
        stack = stacks.get(tx, self._stack["id"])
        if stack is None or not is_ours(stack, self._stack, self._holder):
            return
        if outputs is not None:
            completion.complete(tx, stack, snapshot, outputs)
        else:
            completion.fail(
                tx, stack, completion.reason_of(stack, snapshot, stop), is_final=is_final
            )

    async def _refreshed(self, snapshot: StackSnapshot) -> StackSnapshot:
        """Read the attributes of the resources that outputs refer to again.

        A later resource may have changed them, as a floating IP changes a server's addresses.
        """
        referenced = await self._compute(_referenced_by_outputs, snapshot.definition)
        rows = []
        for row in snapshot.rows:
            if row.name in referenced and not row.is_former:
                try:
                    attributes = await row.resource_type.show(self._worker.job(row))
                    marked = mark_echoes(dict(attributes), row.state.properties)
                    row = replace(row, state=replace(row.state, attributes=marked))
                except Failure as failure:
                    reason = redact(str(failure), row.state.properties)
                    log.info(
                        "cannot refresh a resource's attributes; outputs may be stale",
                        resource=row.name,
                        reason=reason,
                    )
            rows.append(row)
        return replace(snapshot, rows=rows)


def _referenced_by_outputs(definition: StackDefinition) -> set[str]:
    referenced: set[str] = set()
    for output in definition.outputs():
        with suppress(StackValidationFailed):  # the output will show its error
            referenced |= definition.referenced(output)
    return referenced


def _is_open(snapshot: StackSnapshot, row: StackResource) -> bool:
    return snapshot.is_current(row) and row.status == Status.IN_PROGRESS


def is_ours(stack: StackRow, begun: StackRow, holder: str) -> bool:
    """Return whether a process still holds a stack, for the same action."""
    is_same = stack["revision"] == begun["revision"] and stack["status"] == Status.IN_PROGRESS
    return bool(is_same and stack["holder"] == holder)


def stack_leases(holder: str) -> Leases:
    """Return a process's leases on stacks."""
    return Leases(table, holder, int(HOLD_S * 1000))
