"""Sends the notifications in a service's outbox to the bus."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any

from sqlalchemy import Connection, bindparam, delete, not_, or_, select

from atoll.bus import Bus
from atoll.failures import UnavailableError
from atoll.log import get_logger
from atoll.reconciler import Duties, Report
from atoll.sql import Database
from atoll.sql.outbox import HELD, outbox
from atoll.sql.prepared import PreparedQuery
from atoll.world import wall_s

INTERVAL_S = 15.0
"""How soon a failed delivery is retried. New notifications are sent at once."""
HELD_S_MAX = 600
"""After which the process that holds a notification has died."""
_BATCH = 100
_OLDEST = PreparedQuery(
    select(outbox)
    .where(or_(not_(outbox.c.topic.startswith(HELD)), outbox.c.topic < bindparam("abandoned")))
    .order_by(outbox.c.number)
    .limit(_BATCH)
)
_FORGET = delete(outbox).where(outbox.c.number == bindparam("sent"))

log = get_logger()


def deliver_outbox(duties: Duties, name: str, database: Database, bus: Bus) -> None:
    """Send notifications as soon as their transaction is committed.

    Args:
        duties: the delivery is added as a duty.
        name: the service's name.
        database: the service's database, with the outbox.
        bus: receives the notifications.
    """
    duty = f"{name}.outbox"
    duties.add(duty, partial(send_notifications, database, bus), interval_s=INTERVAL_S)
    database.on_notify = partial(duties.trigger, duty)


async def send_notifications(database: Database, bus: Bus) -> Report:
    """Send the waiting notifications, oldest first; delete each once the bus has it.

    If the process dies between the two, the notification is sent again.
    """
    sent = 0
    while rows := await database.read(_oldest, int(wall_s(database.clock)) - HELD_S_MAX):
        taken: list[int] = []
        try:
            for row in rows:
                await bus.notify(_topic(row), {**row["body"], "message_id": row["message_id"]})
                taken.append(row["number"])
        except UnavailableError as error:
            log.warning("cannot publish notifications; will retry", reason=str(error))
        if taken:
            await database.wait_for_group()
            await database.write(_forget, taken)
        sent += len(taken)
        if len(taken) < len(rows):
            return {"sent": sent, "is_waiting": True}
        if len(rows) < _BATCH:  # a later notification triggers the duty again
            break
    return {"sent": sent, "is_waiting": False}


def _oldest(connection: Connection, abandoned_s: int) -> Sequence[Any]:
    """Return what can be sent: not what a request holds that is under way."""
    return _OLDEST.rows(connection, abandoned=f"{HELD}{abandoned_s:012}")


def _topic(row: Any) -> str:
    """Return the topic of a notification, also of one that nobody has released."""
    topic: str = row["topic"]
    return topic.split(".", 2)[2] if topic.startswith(HELD) else topic


def _forget(connection: Connection, numbers: list[int]) -> None:
    connection.execute(_FORGET, [{"sent": number} for number in numbers])
