"""Makes a route of a function that carries out an action of EC2's.

    async def describe_volumes(account: Account, asked: DescribeVolumes) -> Answer:
        '''Show volumes.'''

    ROUTES = (reads(describe_volumes, DescribeVolumes), changes(create_volume, CreateVolume))

The model has the action's name, and the function that of the permission: `ec2:describe_volumes`.
Each action also needs a line in `compute.ec2.permissions`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Any, TypeAlias, TypeVar

from atoll.failures import Failure
from atoll.web import Call, ResponseBody, Route
from compute.ec2.account import Account, Ec2
from compute.ec2.errors import DryRunError, code_of
from compute.ec2.forms import Asked
from compute.ec2.permissions import NATIVE

A = TypeVar("A", bound=Asked)
Answer: TypeAlias = Mapping[str, Any] | None
"""What an action answers. None is `true`."""
Work: TypeAlias = Callable[[Account, A], Awaitable[Answer]]


def reads(work: Work[A], model: type[A]) -> Route[Ec2, A]:
    """Return the route of an action that changes nothing."""
    return _route(work, model, is_change=False)


def changes(work: Work[A], model: type[A]) -> Route[Ec2, A]:
    """Return the route of an action that changes something."""
    return _route(work, model, is_change=True)


def _route(work: Work[A], model: type[A], *, is_change: bool) -> Route[Ec2, A]:
    async def handler(ec2: Ec2, call: Call[Any]) -> ResponseBody:
        account = Account(
            ec2=ec2,
            project_id=call.own_project(),
            user_id=call.caller.user_id,
            request_id=call.request_id,
            require=call.require,
        )
        if call.body.dry_run:
            raise DryRunError
        try:
            answer = await ec2.ids.settle(await work(account, call.body) or {"return": True})
        except Failure as failure:  # of any service: it gets EC2's code, and short ids
            failure.code = code_of(failure)
            failure.args = (await ec2.ids.shorten(str(failure)),)
            raise
        return {"requestId": call.request_id, **answer}

    handler.__name__, handler.__doc__ = work.__name__, work.__doc__
    permission = f"ec2:{work.__name__}"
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
