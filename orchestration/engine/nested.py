"""The stacks within a stack, as the types of resources use them."""

from __future__ import annotations

from dataclasses import replace

from sqlalchemy import select

from atoll.failures import ConflictError
from orchestration.engine.planner import Action, Status
from orchestration.errors import EntityNotFound
from orchestration.facade import Orchestration
from orchestration.model import StackRow
from orchestration.model import stacks as table
from orchestration.resources.resource_type import Child
from orchestration.service import resources, stacks, tree
from orchestration.service.transaction import Transaction
from orchestration.service.trusts import Rights
from orchestration.template.design import Given
from orchestration.template.secrecy import masked


class StacksWithin:
    """See `orchestration.resources.resource_type.Children`.

    A stack within another one has its rights, and leaves it to the outer one to undo anything.
    """

    def __init__(
        self, orchestration: Orchestration, stack: StackRow, resource_id: str, rights: Rights
    ) -> None:
        """Take the outer stack, and the resource that is the inner one."""
        self._orchestration = orchestration
        self._stack = stack
        self._resource_id = resource_id
        self._rights = replace(rights, is_own=False)

    async def create(self, name: str, given: Given) -> str:
        """Begin the stack of the resource, unless it has one already; return its id."""

        def run(transaction: Transaction) -> str:
            if found := self._found(transaction):
                return found
            self._check_staying(transaction)
            made = stacks.create(
                transaction,
                given,
                self._rights,
                stack_id=transaction.new_id(),
                name=name,
                parent_id=self._stack["id"],
                parent_resource_id=self._resource_id,
                timeout_min=self._stack["timeout_min"],
                user_name=self._stack["user_name"],
                keeps_failures=True,
            )
            tree.check(transaction, made["id"])
            return str(made["id"])

        return await self._orchestration.write(run)

    async def find(self) -> str:
        """Return the id of the resource's stack; empty if it has none."""
        return await self._orchestration.read(self._found)

    async def update(self, stack_id: str, given: Given) -> None:
        """Begin to change a stack, unless it is to be so already and nothing failed."""

        def run(transaction: Transaction) -> None:
            stack = self._get(transaction, stack_id)
            if stack is None:
                raise EntityNotFound("Stack", stack_id)
            old, new = transaction.open(stack["sealed_wanted"], stack_id), stacks.stored(given)
            is_same = old == new and masked(old) == masked(new)  # a value may have become secret
            if not is_same or stack["status"] == Status.FAILED:
                self._check_staying(transaction)
                stacks.begin(transaction, stack, Action.UPDATE, self._rights, given)
                tree.check(transaction, stack_id)

        await self._orchestration.write(run)

    async def delete(self, stack_id: str) -> None:
        """Begin to delete a stack."""

        def run(transaction: Transaction) -> None:
            stack = self._get(transaction, stack_id)
            if stack is not None:
                stacks.remove(transaction, stack, self._rights)

        await self._orchestration.write(run)

    async def look(self, stack_id: str) -> Child | None:
        """Return a stack; None if there is none any more."""

        def run(transaction: Transaction) -> Child | None:
            stack = self._get(transaction, stack_id)
            if stack is None or stack["deleted_at"]:
                return None
            members = {}
            for row in resources.of_stack(transaction, stack_id):
                if row.status == Status.COMPLETE and not row.is_former:
                    attributes = row.state.attributes
                    reference = row.kind.reference(row.thing_id, attributes)
                    members[row.name] = (reference, attributes)
            return Child(
                id=stack_id,
                action=stack["action"],
                status=stack["status"],
                reason=stack["reason"],
                outputs=stacks.outputs_of(transaction, stack)[0],
                resources=members,
            )

        return await self._orchestration.read(run)

    async def given(self, stack_id: str) -> Given | None:
        """Return a stack's desired state; None if there is no such stack."""

        def run(transaction: Transaction) -> Given | None:
            stack = self._get(transaction, stack_id)
            return None if stack is None else stacks.given_of(transaction, stack)

        return await self._orchestration.read(run)

    def _get(self, tx: Transaction, stack_id: str) -> StackRow | None:
        """Return a stack of the same project; adoption lets a user write any id here."""
        stack = stacks.get(tx, stack_id)
        return stack if stack and stack["project_id"] == self._stack["project_id"] else None

    def _check_staying(self, tx: Transaction) -> None:
        """Refuse to grow a tree that is being deleted; a worker may not have noticed yet."""
        if any(one["action"] == Action.DELETE for one in tree.lineage(tx, self._stack["id"])):
            raise ConflictError(f"The stack {self._stack['name']} is being deleted.")

    def _found(self, tx: Transaction) -> str:
        is_it = table.c.parent_resource_id == self._resource_id
        found = tx.row(select(table.c.id).where(is_it, table.c.deleted_at == ""))
        return "" if found is None else str(found["id"])
