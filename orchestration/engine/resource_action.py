"""Performs an action on one resource, and records the result.

A creation has these steps:

1. Store the properties, with names resolved to ids.
2. Create the physical resource. After a crash, first search for it by its mark.
3. Store its id.
4. Poll until it is ready; the stack's timeout cancels this.
5. Store its attributes and the status COMPLETE.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import Any, Concatenate, Final, ParamSpec, TypeVar

import trio

from atoll.failures import ConflictError, Failure, InvalidError, UnavailableError, wire_name_of
from atoll.log import get_logger
from atoll.sql import DatabaseError
from orchestration.engine.client import ServiceClient
from orchestration.engine.job import ResourceJob, job_for
from orchestration.engine.nested import NestedStacks
from orchestration.engine.planner import Action, ResourceState, StackResource, Status, before_update
from orchestration.engine.policies import RETAIN
from orchestration.engine.store import StoreClient
from orchestration.errors import StackValidationFailed
from orchestration.facade import Orchestration
from orchestration.model import SnapshotRow, StackRow
from orchestration.resources.heat import signals_in
from orchestration.resources.nested import MEMBER_FAILED, NestedStack
from orchestration.resources.properties import with_ids
from orchestration.resources.resource_type import Job, RefusedError, ResourceType
from orchestration.resources.unmarked import NamedResource
from orchestration.service import hooks, resources, snapshots, stacks
from orchestration.service.transaction import Transaction
from orchestration.template.design import StackInputs
from orchestration.template.rules import applies
from orchestration.template.secrecy import redact
from orchestration.template.values import has_secret

RETRY_S: Final = 60.0
"""How long a request is retried while a service is unavailable."""
POLL_S, POLL_S_MAX = 0.1, 2.0
"""The first and the longest interval between two polls of a resource."""
_RETRYABLE: Final = frozenset((429, 503))
_INVALID, _CONFLICT, _GONE, _THROTTLED = 400, 409, 404, 429
_COPIED_IN: Final = "final_snapshot_revision"
"""Memory key: the deletion that has copied the data. It may change after that deletion fails."""

P = ParamSpec("P")
T = TypeVar("T")

log = get_logger()


class LeaseLostError(Exception):
    """This process has lost the stack's lease, or a newer action has superseded this one."""


class ResourceWorker:
    """Performs the resource operations of one stack action."""

    def __init__(
        self, orchestration: Orchestration, holder: str, stack: StackRow, inputs: StackInputs
    ) -> None:
        """Bind to the stack's row as it was when the action started."""
        self._orchestration = orchestration
        self._holder = holder
        self._stack = stack
        self._stack_inputs = inputs
        clients = orchestration.clients
        rights = stacks.rights_of(stack)
        region = (inputs.aws or {}).get("region", "")
        self.client = ServiceClient(clients.identity, clients.operations, rights, region=region)
        self._store = StoreClient(
            orchestration.world,
            orchestration.config,
            clients.store_url,
            clients.region,
            self.client,
        )

    def job(self, row: StackResource) -> ResourceJob:
        """Return the job for a resource."""
        return job_for(
            self._orchestration, self._stack, self._stack_inputs, row, self.client, self._store
        )

    async def perform(self, row: StackResource, *, is_new: bool) -> None:
        """Perform the row's action, and record whether it succeeded.

        On cancel: the next attempt resumes from the stored state.

        Args:
            row: a resource with the status IN_PROGRESS.
            is_new: whether this is the first attempt.

        Raises:
            LeaseLostError: the action was superseded.
            DatabaseError: the result could not be recorded.
        """
        verbs = {
            Action.CREATE: self._create,
            Action.UPDATE: self._update,
            Action.DELETE: self._delete,
            Action.CHECK: self._check,
            Action.SUSPEND: self._switch,
            Action.RESUME: self._switch,
            Action.SNAPSHOT: self._snapshot,
        }
        try:
            await verbs[Action(row.action)](row.resource_type, row, is_new)
        except Failure as failure:
            await self._fail(row, f"{_error_name(failure)}: resources.{row.name}: {failure}")
        except (LeaseLostError, DatabaseError):  # the resource itself has not failed
            raise
        except Exception as error:  # resource types may come from plug-ins
            properties = dict(row.state.properties)
            # Any exception in the chain may quote a secret.
            chain = None if has_secret(properties) else error
            reason = redact(f"{wire_name_of(error)}: {error}", properties)
            log.error("a resource failed", chain, type=row.type, resource=row.name, reason=reason)
            reason = f"{wire_name_of(error)}: resources.{row.name}: {error}"
            await self._fail(row, f"{reason} (see the cloud's log for details)")

    async def _create(self, resource_type: ResourceType, row: StackResource, is_new: bool) -> None:
        job = self.job(row)
        if row.state.is_external:
            await self._complete(resource_type, job, row)
            return
        if row.state.resolved is None:
            job.properties = await self._resolve(resource_type, row.state.properties)
            await self._save(row, {}, resolved=job.properties)
            is_new = True
        if row.state.restored is not None:  # later updates compare with the template's properties
            job.properties = resource_type.restore(job.properties, row.state.restored)
        if not job.id:
            job.id = await self._find_importable(resource_type, job, row)
            if job.id:  # `settle` applies only some of the template's properties
                await self._retry(lambda: resource_type.update(job), _RETRYABLE)
            else:
                job.id = await self._create_once(resource_type, job, is_new=is_new)
            await self._save(row, {"thing_id": job.id})
        elif self._stack["action"] == Action.ADOPT and isinstance(resource_type, NestedStack):
            await self._children(row).adopt(job.id)
        await self._complete(resource_type, job, row)

    async def _find_importable(
        self, resource_type: ResourceType, job: Job, row: StackResource
    ) -> str:
        """Return the id for `ImportExistingResources`. Only what no rollback deletes qualifies."""
        is_allowed = (self._stack_inputs.aws or {}).get("imports_existing")
        is_retained = row.state.deletion_policy == RETAIN
        if not (is_allowed and is_retained and isinstance(resource_type, NamedResource)):
            return ""
        id_ = await self._retry(lambda: resource_type.existing(job), _RETRYABLE)
        read = self._orchestration.read
        if id_ and (owner := await read(resources.owner_of, job.project_id, row.type, id_)):
            raise ConflictError(f"{id_} already exists in stack {owner}, which could delete it.")
        return id_

    async def _create_once(
        self, resource_type: ResourceType, job: ResourceJob, *, is_new: bool
    ) -> str:
        """Create the physical resource and return its id. A retry first searches for it."""
        is_first = is_new

        async def make() -> str:
            nonlocal is_first
            existing_id = "" if is_first else await resource_type.find(job)
            is_first = False
            return existing_id or await resource_type.create(job)

        return await self._retry(make, _RETRYABLE)

    async def _update(self, resource_type: ResourceType, row: StackResource, _is_new: bool) -> None:
        job = self.job(row)
        job.properties = await self._resolve(resource_type, row.state.properties)
        job.former = before_update(row)
        await self._save(row, {}, resolved=job.properties, former=job.former)
        await self._retry(lambda: resource_type.update(job), _RETRYABLE)
        await self._complete(resource_type, job, row)

    async def _check(self, resource_type: ResourceType, row: StackResource, _is_new: bool) -> None:
        if self._stack["action"] == Action.CHECK:  # a rollback also checks what it restores
            job = self.job(row)
            if not job.id:
                raise ConflictError("The resource was never created.")
            await self._retry(lambda: resource_type.check_health(job), _RETRYABLE)
            if isinstance(resource_type, NestedStack):
                await job.note(**{MEMBER_FAILED: False})
                await self._visit_nested(resource_type, job, row)
        else:
            restored = self.job(row)
            await self._poll_until(lambda: resource_type.reinstate(restored), _RETRYABLE)
        attributes = await self._retry(lambda: resource_type.show(self.job(row)), _RETRYABLE)
        await self._end(row, attributes=dict(attributes))

    async def _switch(self, resource_type: ResourceType, row: StackResource, _is_new: bool) -> None:
        """Suspend or resume a resource."""
        job = self.job(row)
        if isinstance(resource_type, NestedStack):
            await self._visit_nested(resource_type, job, row)
        elif not row.state.is_external:
            switch = resource_type.suspend if row.action == Action.SUSPEND else resource_type.resume
            await self._poll_until(lambda: switch(job), _RETRYABLE)
        await self._end(row)

    async def _snapshot(
        self, resource_type: ResourceType, row: StackResource, _is_new: bool
    ) -> None:
        job, write = self.job(row), self._orchestration.write
        if isinstance(resource_type, NestedStack):
            await self._visit_nested(resource_type, job, row)
        elif resource_type.can_snapshot and not row.state.is_external:
            # The name is stored first, so that the copy is deleted even if it never completes.
            name = await write(snapshots.record_part, self._stack["id"], row, None)
            data = await self._copy(resource_type, job, name)
            await write(snapshots.record_part, self._stack["id"], row, data)
        await self._end(row)

    async def _copy(self, resource_type: ResourceType, job: Job, name: str) -> Mapping[str, Any]:
        data: Mapping[str, Any] | None = None

        async def is_copied() -> bool:
            nonlocal data
            data = await resource_type.snapshot(job, name)
            return data is not None

        await self._poll_until(is_copied, _RETRYABLE)
        return dict(data or {})

    def _children(self, row: StackResource) -> NestedStacks:
        return NestedStacks(self._orchestration, self._stack, row.id, self.client.rights)

    async def _visit_nested(
        self, resource_type: NestedStack, job: ResourceJob, row: StackResource
    ) -> None:
        """Perform the row's action on its nested stack, once that has finished any other."""
        children = self._children(row)
        await self._poll_until(lambda: children.visit(job.id, Action(row.action)), _RETRYABLE)
        await self._poll_until(lambda: resource_type.is_checked(job), _RETRYABLE)

    async def delete_snapshot(self, snapshot: SnapshotRow) -> None:
        """Delete a snapshot's copies, and then its row.

        On cancel: some copies remain, and the next attempt deletes them.

        Raises:
            Failure: a service refused to delete a copy.
        """
        parts = await self._orchestration.read(snapshots.parts_of, snapshot)
        for path, part in parts.items():
            row = StackResource(
                id=part["row_id"],
                name=path.rpartition("/")[2],
                type=part["kind"],
                thing_id=part["physical_id"],
                state=ResourceState(resolved=part["properties"]),
            )
            delete = partial(row.resource_type.delete_snapshot, self.job(row), part["name"])
            with _unless_gone():
                await self._poll_until(delete, {*_RETRYABLE, _CONFLICT})
        await self._orchestration.write(snapshots.forget, snapshot["id"])

    async def _delete(self, resource_type: ResourceType, row: StackResource, _is_new: bool) -> None:
        job = self.job(row)
        await self._pause(row, "pre-delete")
        if not job.id and row.state.resolved is not None:
            job.id = await self._find_leftover(resource_type, job)
        # A resource that was never complete has no attributes, and no data worth copying.
        is_precious = row.keeps_snapshot and resource_type.can_snapshot and row.state.attributes
        is_copied = job.memory.get(_COPIED_IN) == row.revision
        if is_precious and not is_copied and await self._exists(row, job):
            await self._copy(resource_type, job, f"{job.full_name}-{row.revision}-final")
            await job.note(**{_COPIED_IN: row.revision})
        with _unless_gone():
            if job.id:
                await self._poll_until(lambda: resource_type.delete(job), {*_RETRYABLE, _CONFLICT})
        await self._pause(row, "post-delete")
        await self._end(row)

    async def _exists(self, row: StackResource, job: Job) -> bool:
        with _unless_gone():
            await self._retry(lambda: row.resource_type.show(job), _RETRYABLE)
            return True
        return False

    async def _pause(self, row: StackResource, hook: str) -> None:
        """If the resource has a hook, wait until the user clears it."""
        stack_id, state = self._stack["id"], self._orchestration
        is_set = applies(self._stack_inputs.rules, row.name, hook)
        if is_set and self._stack["action"] != Action.ROLLBACK:
            await self._write(hooks.pause, stack_id, row.name, row.type, hook)
            await self._poll_until(
                partial(state.read, hooks.is_cleared, stack_id, row.name, hook), ()
            )

    async def _find_leftover(self, resource_type: ResourceType, job: ResourceJob) -> str:
        """Return the id of what a failed creation left; invalid properties created nothing."""
        # Never guess here that a resource without a record is ours; see `Unmarked.find`.
        job = replace(job, given=replace(job.given, is_lenient=False))
        try:
            return await self._retry(lambda: resource_type.find(job), _RETRYABLE)
        except InvalidError:
            return ""
        except RefusedError as error:
            if error.status not in (_INVALID, _GONE):
                raise
            return ""

    async def _complete(
        self, resource_type: ResourceType, job: ResourceJob, row: StackResource
    ) -> None:
        if not row.state.is_external:
            await self._poll_until(lambda: resource_type.settle(job), _RETRYABLE)
        if row.awaits_signals and self._stack["action"] != Action.ADOPT:
            await self._poll_until(partial(self._is_signalled, job, row), _RETRYABLE)
        attributes = await self._retry(lambda: resource_type.show(job), _RETRYABLE)
        await self._pause(row, f"post-{row.action.lower()}")
        await self._end(row, attributes=dict(attributes), former={})

    async def _is_signalled(self, job: ResourceJob, row: StackResource) -> bool:
        """Return whether the signals satisfy the creation policy; raise if they no longer can."""
        policy = row.state.creation_policy
        signals = signals_in(await self._orchestration.read(resources.memory_of, row.id))
        failed = [id_ for id_, signal in signals.items() if signal["status"] == "FAILURE"]
        if len(failed) > policy["count"] - policy["successes"]:
            raise ConflictError(f"Received FAILURE signal with UniqueId {failed[0]}")
        missing, is_late = (
            policy["successes"] - len(signals) + len(failed),
            job.age_s() > policy["timeout_s"],
        )
        if missing > 0 and is_late:
            raise ConflictError(
                f"Failed to receive {missing} resource signal(s) within the specified duration"
            )
        return missing <= 0 and (is_late or len(signals) >= policy["count"])

    async def _resolve(
        self, resource_type: ResourceType, properties: Mapping[str, Any]
    ) -> dict[str, Any]:
        schema = resource_type.schema(self._stack_inputs)
        return await self._retry(
            lambda: with_ids(schema, properties, self.client.find_id), _RETRYABLE
        )

    async def _poll_until(self, is_done: Callable[[], Awaitable[bool]], retryable: Any) -> None:
        """Poll, with back-off, until a function returns true."""
        pause_s = POLL_S
        while not await self._retry(is_done, retryable):
            await trio.sleep(pause_s)
            pause_s = min(pause_s * 1.5, POLL_S_MAX)

    async def _retry(self, function: Callable[[], Awaitable[T]], retryable: Any) -> T:
        """Call a function, retrying with back-off on the given HTTP statuses.

        Raises:
            Failure: the service rejected the request, or was unavailable for `RETRY_S`.
        """
        until_s, pause_s = trio.current_time() + RETRY_S, POLL_S
        while True:
            try:
                return await function()
            except (RefusedError, UnavailableError) as error:
                is_later = isinstance(error, UnavailableError) or error.status in retryable
                if isinstance(error, RefusedError) and error.status == _THROTTLED:
                    until_s = trio.current_time() + RETRY_S  # only the stack's timeout ends this
                elif not is_later or trio.current_time() > until_s:
                    raise
            await trio.sleep(pause_s)
            pause_s = min(pause_s * 1.5, POLL_S_MAX)

    async def _save(self, row: StackResource, changes: Mapping[str, Any], **state: Any) -> None:
        await self._write(resources.update_silently, row.id, changes, **state)

    async def _end(self, row: StackResource, **state: Any) -> None:
        """Record that the resource's action is complete."""

        def run(transaction: Transaction) -> None:
            done = {"status": Status.COMPLETE, "reason": ""}
            resources.change(transaction, row.id, done, **state)
            if row.action == Action.DELETE:
                resources.forget(transaction, row.id)

        await self._write(run)

    async def _fail(self, row: StackResource, reason: str) -> None:
        await self._write(resources.change, row.id, {"status": Status.FAILED, "reason": reason})

    async def _write(
        self,
        function: Callable[Concatenate[Transaction, P], None],
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> None:
        """Commit a change, if this process still holds the stack's lease for the same action.

        Raises:
            LeaseLostError: the lease was lost, or the action was superseded.
        """

        def run(tx: Transaction) -> None:
            if not stacks.is_held(tx, self._stack, self._holder):
                raise LeaseLostError
            function(tx, *args, **kwargs)

        await self._orchestration.write(run)


@contextmanager
def _unless_gone() -> Iterator[None]:
    """Leave the block without an error if a service answers 404."""
    try:
        yield
    except RefusedError as error:
        if error.status != _GONE:
            raise


def _error_name(failure: Failure) -> str:
    """Return the name that Heat uses for an error in a status reason."""
    if isinstance(failure, RefusedError):
        return _WORDS.get(failure.status, "Error")
    return "Property error" if isinstance(failure, StackValidationFailed) else wire_name_of(failure)


_WORDS: Final = {
    400: "BadRequest",
    401: "Unauthorized",
    403: "Forbidden",
    404: "NotFound",
    409: "Conflict",
    413: "OverLimit",
    503: "ServiceUnavailable",
}
