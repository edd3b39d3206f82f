"""Turns the handler of an EC2 action into a route.

    async def describe_volumes(account: Account, params: DescribeVolumes) -> Result:
        '''List volumes.'''

    ROUTES = (reads(describe_volumes, DescribeVolumes), changes(create_volume, CreateVolume))

The model's name is the action, and the handler's name is the permission: `ec2:describe_volumes`.
Each action also needs a line in `compute.ec2.permissions`.

With DryRun a handler runs until its first write transaction, which is rolled back. So it must
validate before it writes, and have no other effect before that. A refusal must be an exception:
the result of that transaction never arrives.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Any, TypeAlias, TypeVar

from atoll.failures import Failure
from atoll.sql.rehearsal import RehearsedError, rehearsal
from atoll.web import Call, ResponseBody, Route
from compute.ec2.account import Account, Ec2, account_of
from compute.ec2.errors import DryRunError, code_of
from compute.ec2.forms import Ec2Request
from compute.ec2.permissions import NATIVE

A = TypeVar("A", bound=Ec2Request)
Result: TypeAlias = Mapping[str, Any] | None
"""The body of an action's response. None stands for `<return>true</return>`."""
Handler: TypeAlias = Callable[[Account, A], Awaitable[Result]]


def reads(perform: Handler[A], model: type[A]) -> Route[Ec2, A]:
    """Return the route of a read-only action."""
    return _route(perform, model, is_change=False)


def changes(perform: Handler[A], model: type[A]) -> Route[Ec2, A]:
    """Return the route of an action that changes resources, and is audited."""
    return _route(perform, model, is_change=True)


def _route(perform: Handler[A], model: type[A], *, is_change: bool) -> Route[Ec2, A]:
    async def handler(ec2: Ec2, call: Call[Any]) -> ResponseBody:
        account = account_of(ec2, call)
        try:
            if call.body.dry_run:
                with suppress(RehearsedError), rehearsal():
                    await perform(account, call.body)
                raise DryRunError
            result = await ec2.ids.resolve(await perform(account, call.body) or {"return": True})
        except Failure as failure:  # Give any service's error EC2's code and short ids.
            failure.code = code_of(failure)
            failure.args = (await ec2.ids.shorten(str(failure)),)
            raise
        return {"requestId": call.request_id, **result}

    handler.__name__, handler.__doc__ = perform.__name__, perform.__doc__
    permission = f"ec2:{perform.__name__}"
    return Route(
        "POST",
        "/",
        handler,
        permission,
        body=model,
        requires=NATIVE[model.__name__],
        action=model.__name__,
        is_change=is_change,
    )
