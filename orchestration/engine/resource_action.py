"""Creates, updates, checks or deletes one resource, and records the result.

A creation has these steps:

1. Store the properties, with names resolved to ids.
2. Create the physical resource. After a crash, first search for it by its mark.
3. Store its id.
4. Poll until it is ready; the stack's timeout cancels this.
5. Store its attributes and the status COMPLETE.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from typing import Any, Final, TypeVar

import trio

from atoll.failures import Failure, InvalidError, UnavailableError, wire_name_of
from atoll.log import get_logger
from atoll.sql import DatabaseError
from orchestration.engine.client import ServiceClient
from orchestration.engine.job import ResourceJob, job_for
from orchestration.engine.planner import Action, StackResource, Status, before_update
from orchestration.engine.store import StoreClient
from orchestration.errors import StackValidationFailed
from orchestration.facade import Orchestration
from orchestration.model import StackRow
from orchestration.resources.nested import MEMBER_FAILED, NestedStack
from orchestration.resources.properties import with_ids
from orchestration.resources.resource_type import RefusedError, ResourceType
from orchestration.service import resources, stacks
from orchestration.service.transaction import Transaction
from orchestration.template.design import StackInputs
from orchestration.template.secrecy import redact
from orchestration.template.values import has_secret

RETRY_S: Final = 60.0
"""How long a request is retried while a service is unavailable."""
POLL_S, POLL_S_MAX = 0.1, 2.0
"""The first and the longest interval between two polls of a resource."""
_RETRYABLE: Final = frozenset((429, 503))
_INVALID, _CONFLICT, _GONE = 400, 409, 404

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
        self.client = ServiceClient(clients.identity, clients.operations, rights)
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
        if row.state.resolved is None:
            job.properties = await self._resolve(resource_type, row.state.properties)
            await self._save(row, {}, resolved=job.properties)
            is_new = True
        if not job.id:
            job.id = await self._create_once(resource_type, job, is_new=is_new)
            await self._save(row, {"thing_id": job.id})
        await self._complete(resource_type, job, row)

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
            await self._retry(lambda: resource_type.check_health(job), _RETRYABLE)
            if isinstance(resource_type, NestedStack):
                await job.note(**{MEMBER_FAILED: False})
                await job.children.check(job.id)
                await self._poll_until(lambda: resource_type.is_checked(job), _RETRYABLE)
        attributes = await self._retry(lambda: resource_type.show(self.job(row)), _RETRYABLE)
        await self._end(row, attributes=dict(attributes))

    async def _delete(self, resource_type: ResourceType, row: StackResource, _is_new: bool) -> None:
        job = self.job(row)
        if not job.id and row.state.resolved is not None:
            job.id = await self._find_leftover(resource_type, job)
        try:
            if job.id:
                await self._poll_until(lambda: resource_type.delete(job), {*_RETRYABLE, _CONFLICT})
        except RefusedError as error:
            if error.status != _GONE:
                raise
        await self._end(row)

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
        await self._poll_until(lambda: resource_type.settle(job), _RETRYABLE)
        attributes = await self._retry(lambda: resource_type.show(job), _RETRYABLE)
        await self._end(row, attributes=dict(attributes), former={})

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
                if not is_later or trio.current_time() > until_s:
                    raise
            await trio.sleep(pause_s)
            pause_s = min(pause_s * 1.5, POLL_S_MAX)

    async def _save(self, row: StackResource, changes: Mapping[str, Any], **state: Any) -> None:
        def run(transaction: Transaction) -> None:
            self._check_lease(transaction)
            resources.update_silently(transaction, row.id, changes, **state)

        await self._orchestration.write(run)

    async def _end(self, row: StackResource, **state: Any) -> None:
        """Record that the resource's action is complete."""

        def run(transaction: Transaction) -> None:
            self._check_lease(transaction)
            done = {"status": Status.COMPLETE, "reason": ""}
            resources.change(transaction, row.id, done, **state)
            if row.action == Action.DELETE:
                resources.forget(transaction, row.id)

        await self._orchestration.write(run)

    async def _fail(self, row: StackResource, reason: str) -> None:
        def run(transaction: Transaction) -> None:
            self._check_lease(transaction)
            failed = {"status": Status.FAILED, "reason": reason}
            resources.change(transaction, row.id, failed)

        await self._orchestration.write(run)

    def _check_lease(self, tx: Transaction) -> None:
        """Check that this process still holds the stack's lease, for the same action.

        Raises:
            LeaseLostError: the lease was lost, or the action was superseded.
        """
        stack = stacks.get(tx, self._stack["id"])
        if stack is None or (stack["holder"], stack["revision"]) != (
            self._holder,
            self._stack["revision"],
        ):
            raise LeaseLostError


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
