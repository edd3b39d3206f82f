"""Moving a container to another storage policy while it is read and written.

A name lives in one policy at a time. Every request for it goes there, as if its container had
always been of that policy. So conditions, versions and locks need no rules of their own.

The container's record tells how far the move is (`storage.model.container.MOVE`):

soon    Names live in the old policy. All writes take rounds of agreement, so that a name can be
        moved between two writes. This stage lasts until all requests that do not know of the move
        have ended.
now     The keeper moves one name after the other (`storage.proxy.objects.policy_migration`). A name
        lives in the old policy until its mark says that it moved
        (`storage.proxy.registers.forwarding`). Whoever stores an object, or any record of a new
        name, moves the name first. So no name is added to the old policy any more, and the move
        comes to an end.
done    The container is of the new policy. Once all requests that looked for its names in the old
        one have ended, the keeper removes what is left there.

The state of each step can be read from the container's record, the marks and the stored records, so
any process can continue a move. Requests for other containers cost nothing extra.

Rejected: writing to the new policy and reading from both. Each version, condition and lock would
have to be judged over two places at once, and deletions remembered in both.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Concatenate, ParamSpec, TypeVar

from storage.model.container import ContainerRecord
from storage.model.errors import (
    MovedError,
    ObjectMissingError,
    PayloadLostError,
    StoreError,
    UnavailableError,
)
from storage.proxy.engine import Payload

P = ParamSpec("P")
T = TypeVar("T")


async def change_at_home(
    change: Callable[Concatenate[ContainerRecord, P], Awaitable[T]],
    container: ContainerRecord,
    /,
    *rest: P.args,
    **named: P.kwargs,
) -> T:
    """Change a name in the policy in which it lives; the change may be tried in both."""
    try:
        return await change(container, *rest, **named)
    except MovedError:
        if not container.is_moving:
            raise
    return await change(container.moved, *rest, **named)


class OpenEither:
    """The context manager of a payload that is in one of two policies.

    Args:
        places: opens the payload in each policy, the likelier one first.
    """

    def __init__(self, places: Sequence[AbstractAsyncContextManager[Payload]]) -> None:
        self._places = places
        self._opened: AbstractAsyncContextManager[Payload] | None = None

    async def __aenter__(self) -> Payload:
        errors: list[StoreError] = []
        for place in self._places:
            try:
                payload = await place.__aenter__()
            except (ObjectMissingError, PayloadLostError, UnavailableError) as error:
                errors.append(error)
            else:
                self._opened = place
                return payload
        # The payload may be in a policy that did not respond, so it must not count as missing.
        outages = [failure for failure in errors if isinstance(failure, UnavailableError)]
        raise (outages or errors)[-1]

    async def __aexit__(self, *_: object) -> None:
        if self._opened is not None:
            await self._opened.__aexit__(None, None, None)
