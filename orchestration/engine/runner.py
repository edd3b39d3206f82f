"""Runs the actions of all stacks that are in progress, each in one process at a time.

A process holds a stack by a lease in the database. If it dies, another resumes from the stored
state. Starting a new action on a stack supersedes the previous one.
"""

from __future__ import annotations

from typing import Final

import trio
from sqlalchemy import select

from atoll.failures import Failure, InvalidError
from atoll.fairness.limiter import working_for
from atoll.log import get_logger
from atoll.saga import LeaseQueue
from atoll.sql import DatabaseError
from orchestration.engine import completion
from orchestration.engine.blueprint import definition_for
from orchestration.engine.planner import Status
from orchestration.engine.resource_action import LeaseLostError
from orchestration.engine.stack_action import StackAction, is_ours, stack_leases
from orchestration.facade import Orchestration
from orchestration.model import StackRow
from orchestration.model import stacks as table
from orchestration.service import stacks
from orchestration.service.transaction import Transaction
from orchestration.service.trusts import read_rights, release
from orchestration.template.design import StackDefinition

POLL_S: Final = 10.0
"""Poll interval for stacks whose lease has expired, and the pause after an error."""
_IS_IN_PROGRESS: Final = (table.c.status == Status.IN_PROGRESS) & (table.c.deleted_at == "")

log = get_logger()


class Runner:
    """The engine's main loop. On cancel: another process, or a restart, resumes its stacks."""

    def __init__(self, orchestration: Orchestration, holder: str) -> None:
        """Prepare the queue; `holder` identifies this process, and is stable across restarts."""
        self._orchestration = orchestration
        self._holder = holder
        self._leases = stack_leases(holder)
        self._actions: dict[str, StackAction] = {}
        self._queue = LeaseQueue(
            "stack",
            poll=self._poll,
            take=self._take,
            advance=self._advance,
            on_idle=orchestration.wake,
        )

    async def run(self) -> None:
        """Run stack actions until cancelled."""
        async with trio.open_nursery() as nursery:
            while True:
                try:
                    await self._queue.resume(nursery)
                except DatabaseError as error:  # perhaps it is busy; the next poll retries
                    log.warning(
                        "stack engine cannot access the database; will retry", reason=str(error)
                    )
                for stack_id in await self._orchestration.next_stale(POLL_S):
                    if action := self._actions.get(stack_id):
                        action.wake_up.set()

    async def _poll(self) -> list[str]:
        def find(tx: Transaction) -> list[str]:
            is_available = self._leases.is_available(tx.connection)
            return tx.column(select(table.c.id).where(_IS_IN_PROGRESS, is_available))

        return await self._orchestration.read(find)

    async def _take(self, stack_id: str) -> str | None:
        def acquire(tx: Transaction) -> bool:
            return self._leases.acquire(tx.connection, _IS_IN_PROGRESS & (table.c.id == stack_id))

        return stack_id if await self._orchestration.write(acquire) else None

    async def _advance(self, stack_id: str) -> str | None:
        """Run one stack action. Pause after an error, since the queue would retry it at once."""
        try:
            return stack_id if await self._run_action(stack_id) else None
        except Failure as failure:
            log.warning("stack action interrupted; will retry", stack=stack_id, reason=str(failure))
        except Exception as error:
            log.error("stack action interrupted; will retry", error, stack=stack_id)
        await trio.sleep(POLL_S)
        return None

    async def _run_action(self, stack_id: str) -> bool:
        """Run one stack action; return whether another may follow, such as a rollback."""
        stack = await self._orchestration.read(stacks.get, stack_id)
        if stack is None or stack["holder"] != self._holder:
            return False
        await release_former(self._orchestration, stack)
        if not is_ours(stack, stack, self._holder):
            return False
        definition = await self._definition(stack)
        if definition is not None:
            action = StackAction(self._orchestration, self._holder, stack, definition, trio.Event())
            self._actions[stack_id] = action
            try:
                with working_for(stack["project_id"]):
                    await action.run()
            except LeaseLostError:
                log.debug("lost the lease of a stack action", stack=stack_id)
            finally:
                del self._actions[stack_id]
        return True

    async def _definition(self, stack: StackRow) -> StackDefinition | None:
        """Build the stack's definition. If it is invalid, fail the action and return None."""

        def fail(tx: Transaction, reason: str) -> None:
            fresh = stacks.get(tx, stack["id"])
            if fresh is not None and is_ours(fresh, stack, self._holder):
                completion.fail(tx, fresh, reason)

        try:
            return await definition_for(self._orchestration, stack)
        except InvalidError as failure:
            await self._orchestration.write(fail, str(failure))
            return None


async def release_former(orchestration: Orchestration, stack: StackRow) -> None:
    """Delete the trusts that a stack used for earlier actions."""
    if not stack["former_rights"]:
        return
    for stored in stack["former_rights"]:
        await release(orchestration.clients.identity, read_rights(stored))
    await orchestration.write(stacks.update_silently, stack["id"], {"former_rights": []})
