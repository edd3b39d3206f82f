"""`ClientRequestToken`: a retried request succeeds without being performed again.

As in AWS, a token belongs to a stack, so a new stack of the same name can use it again.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from hashlib import sha256
from typing import Final

from sqlalchemy import select

from orchestration.cloudformation.context import Account
from orchestration.cloudformation.errors import CloudFormationError
from orchestration.cloudformation.forms import ExecuteChangeSet, OfStack, StackRequest
from orchestration.errors import EntityNotFound
from orchestration.model import request_tokens as table
from orchestration.service import stacks
from orchestration.service.transaction import Transaction

TOKENS_MAX: Final = 100
"""Tokens that a stack remembers; the oldest are dropped first."""


async def once(
    account: Account,
    stack_name: str,
    params: StackRequest | OfStack | ExecuteChangeSet,
    perform: Callable[[], Awaitable[object]],
) -> None:
    """Perform a request, unless the stack has already accepted it with the same token.

    Raises:
        CloudFormationError: the token was used for the same action with other parameters.
    """
    token, digest = params.client_request_token, _digest(params.model_dump_json())

    def key(tx: Transaction) -> tuple[str, str] | None:
        try:
            stack = stacks.find(tx, account.project_id, stack_name.rpartition("/")[2])
        except EntityNotFound:
            return None
        return _digest(f"{stack['id']} {type(params).__name__} {token}"), stack["id"]

    def is_retry(tx: Transaction) -> bool:
        ids = key(tx)
        row = tx.find(table, ids[0]) if ids else None
        if row and tx.open(row["sealed_digest"], row["id"]) != digest:
            message = f"ClientRequestToken {token} was already used with other parameters."
            raise CloudFormationError("TokenAlreadyExistsException", message)
        return row is not None

    def record(tx: Transaction) -> None:
        if (ids := key(tx)) and not tx.find(table, ids[0]):
            id_, stack_id = ids
            newest = select(table.c.id).filter_by(stack_id=stack_id)
            newest = newest.order_by(table.c.created_at.desc())
            tx.remove(table, *tx.column(newest.offset(TOKENS_MAX - 1)))
            tx.create(table, id=id_, stack_id=stack_id, sealed_digest=tx.seal(digest, id_))

    if not token:
        await perform()
    elif not await account.state.read(is_retry):
        await perform()
        await account.state.write(record)


def _digest(text: str) -> str:
    return sha256(text.encode()).hexdigest()[:32]
