"""Orders to move containers to other storage policies; each is an object until it is carried out.

Whoever gives an order need not wait for it. Any keeper can continue what another one began.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator
from functools import partial
from typing import NamedTuple

from storage.model.container import ContainerRecord
from storage.model.errors import ObjectMissingError, PreconditionFailedError
from storage.model.listing import Query
from storage.model.object import ObjectRecord
from storage.model.reserved import MOVES, SYSTEM_ACCOUNT
from storage.proxy.engine import Attributes, BytesBody, Engine
from storage.proxy.system_containers import ensure_container

PAGE = 256
_POLICY, _STATE = "policy", "state"


class Order(NamedTuple):
    """An order to move a container.

    Attributes:
        account: its storage account.
        container: its name.
        policy: number of the storage policy that it will have.
        state: the progress, in words for the operator.
    """

    account: str
    container: str
    policy: int
    state: str = ""

    @property
    def place(self) -> str:
        """The name of the order's object; unambiguous, because account names contain no slash."""
        return f"{self.account}/{self.container}"


async def give_order(engine: Engine, order: Order) -> Order:
    """Order a move; return the order that is valid, which may be an earlier one."""

    def is_first(current: ObjectRecord | None, /) -> None:
        if current is not None:
            raise PreconditionFailedError(order.place)

    moves = await ensure_container(engine, SYSTEM_ACCOUNT, MOVES)
    attributes = Attributes("", {}, {_POLICY: str(order.policy)})
    try:
        await engine.put_object(
            moves, order.place, attributes, BytesBody(), size_bytes=0, condition=is_first
        )
    except PreconditionFailedError:
        return await find_order(engine, order.account, order.container) or order
    return order


async def find_order(engine: Engine, account: str, container: str) -> Order | None:
    """Return the order to move a container, or None if there is none, or none any more."""
    moves = await engine.container(SYSTEM_ACCOUNT, MOVES)
    return None if moves is None else await _read(engine, moves, f"{account}/{container}")


async def open_orders(engine: Engine) -> AsyncGenerator[Order, None]:
    """Yield all orders that are not carried out yet."""
    moves = await engine.container(SYSTEM_ACCOUNT, MOVES)
    marker = ""
    while moves is not None:
        page = await engine.list_objects(moves, Query(limit=PAGE, marker=marker))
        for entry in page:
            order = await _read(engine, moves, entry.name)
            if order is not None:
                yield order
        if len(page) < PAGE:
            return
        marker = page[-1].name


async def tell_state(engine: Engine, order: Order, state: str) -> None:
    """Store the progress of an order, for whoever gave it."""
    moves = await ensure_container(engine, SYSTEM_ACCOUNT, MOVES)

    def change(record: ObjectRecord) -> Attributes:
        _check_same(order, record)
        return Attributes("", {}, {_POLICY: str(order.policy), _STATE: state})

    try:
        await engine.amend_object(moves, order.place, change)
    except ObjectMissingError:
        return  # another keeper has carried it out


async def end_order(engine: Engine, order: Order) -> None:
    """Delete an order that has been carried out."""
    moves = await ensure_container(engine, SYSTEM_ACCOUNT, MOVES)
    try:
        await engine.delete_object(moves, order.place, partial(_check_same, order))
    except ObjectMissingError:
        return  # another keeper has deleted it


def _check_same(order: Order, record: ObjectRecord | None, /) -> None:
    """Raise ObjectMissingError if an order has been replaced by one for another policy."""
    if record is not None and int(record.system[_POLICY]) != order.policy:
        raise ObjectMissingError(order.place)


async def _read(engine: Engine, moves: ContainerRecord, place: str) -> Order | None:
    held = await engine.object(moves, place)
    if held is None:
        return None
    account, _, container = place.partition("/")
    return Order(account, container, int(held.system[_POLICY]), held.system.get(_STATE, ""))
