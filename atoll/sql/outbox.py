"""Notifications that are committed together with the change that they report, or not at all.

    def create_image(connection: Connection, ref: Ref) -> Ref:
        notify(connection, "image.image.created", {"id": ref["id"]})
        return IMAGES.create(connection, ref)

They wait in the table `outbox`, which every service's database has, until the bus has taken them
(`atoll.outbox`).

A *companion* tells of a whole request. It is committed with the first change that the request
makes, and held until it has its final form. If the process dies before that, it is sent as it is.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from contextvars import ContextVar
from dataclasses import asdict, dataclass
from typing import Any, Protocol, TypeVar, TypeVarTuple

from sqlalchemy import (
    JSON,
    BigInteger,
    Column,
    Connection,
    Integer,
    MetaData,
    String,
    Table,
    insert,
    update,
)

from atoll.invariant import invariant
from atoll.world import World, moment

TOPIC_LENGTH_MAX = 255
HELD = "held."
"""Begins the topic of what is held, before the time since when: 12 digits, in seconds."""
_WAITING = "notifications"

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")

outbox = Table(
    "outbox",
    MetaData(),
    Column("number", BigInteger().with_variant(Integer, "sqlite"), primary_key=True),
    Column("message_id", String(32), nullable=False),
    Column("topic", String(TOPIC_LENGTH_MAX), nullable=False),
    Column("body", JSON, nullable=False),
)
_INSERT = insert(outbox)


def notify(connection: Connection, topic: str, body: Mapping[str, Any]) -> None:
    """Notify every group that listens to a topic, once this transaction is committed.

    The notification arrives at least once, each time with the same `message_id` in its body, and
    with the `moment` of its transaction (`atoll.world.Moment`).

    Args:
        connection: connection of a writing transaction.
        topic: such as "compute.server.started".
        body: JSON values.
    """
    invariant(_WAITING in connection.info, "who notifies writes", topic=topic)
    connection.info[_WAITING].append((topic, body))


class Writer(Protocol):
    """The part of a `Database` that releases a companion. `Database` imports this module."""

    on_notify: Callable[[], None]

    async def write(self, work: Callable[[Connection, *Arguments], T], *arguments: *Arguments) -> T:
        """Commit the changes that `work` makes, and return its result."""

    async def wait_for_group(self) -> None:
        """Wait briefly for another write that shares the next commit."""


@dataclass(slots=True, eq=False)
class Companion:
    """A notification of a whole request.

    Attributes:
        message_id: its id.
        topic: such as "audit.image.create_image".
        body: JSON values, as far as they are known before the request is done.
        since_s: when the request began, in seconds since 1970.
        place: the database whose outbox holds it; None before the first change.
        is_over: whether the request is, and no change takes it along any more.
    """

    message_id: str
    topic: str
    body: Mapping[str, Any]
    since_s: int
    place: Writer | None = None
    is_over: bool = False

    def row(self) -> dict[str, object]:
        """Return what the outbox holds."""
        topic = f"{HELD}{self.since_s:012}.{self.topic}"
        return {"message_id": self.message_id, "topic": topic, "body": self.body}


companion: ContextVar[Companion | None] = ContextVar("companion", default=None)
"""Goes with the next change that the current task commits."""


def release(connection: Connection, told: Iterable[Companion]) -> None:
    """Give held notifications their final form, in which they are sent."""
    for one in told:
        final = {"topic": one.topic, "body": one.body}
        is_it = outbox.c.message_id == one.message_id
        connection.execute(update(outbox).where(is_it).values(final))


def work_and_notify(
    connection: Connection,
    world: World,
    held: Iterable[Companion],
    work: Callable[[Connection, *Arguments], T],
    arguments: tuple[*Arguments],
) -> tuple[T, bool]:
    """Run a transaction's work and store its notifications; also return whether any can be sent."""
    waiting: list[tuple[str, Mapping[str, Any]]] = []
    info = connection.info  # which a broken connection no longer hands out
    info[_WAITING] = waiting
    try:
        result = work(connection, *arguments)
    finally:
        del info[_WAITING]
    now = asdict(moment(world.clock)) if waiting else {}
    rows: list[dict[str, object]] = [
        {
            "message_id": world.random.randbytes(16).hex(),
            "topic": topic,
            "body": {**body, "moment": now},
        }
        for topic, body in waiting
    ]
    rows += [one.row() for one in held]
    if rows:
        connection.execute(_INSERT, rows)
    return result, bool(waiting)
