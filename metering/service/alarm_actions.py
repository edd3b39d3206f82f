"""Calls the addresses that alarms name, until somebody answers or it is too late."""

from __future__ import annotations

from functools import partial
from typing import Final
from urllib.parse import urlsplit

import trio
from pydantic_core import to_json
from sqlalchemy import Connection, delete, select, update

from atoll.http.client import HttpClient, HttpFailedError
from atoll.json_types import Json
from atoll.log import get_logger
from atoll.sql import Database
from atoll.world import World, wall_ms
from metering.model import alarm_calls as calls

TIMEOUT_S: Final = 10.0
TRIES_MAX: Final = 5
RETRY_MS: Final = 60_000  # doubles with each attempt
CALLS_MAX: Final = 50
"""In one round."""
AT_ONCE_MAX: Final = 8

log = get_logger()


async def call_all(database: Database, world: World) -> int:
    """Make the calls that are due; return how many were answered.

    On cancel: a call that was answered may be made again.
    """
    due = await database.read(_due, wall_ms(world.clock))
    answered: list[int] = []
    turns = trio.CapacityLimiter(AT_ONCE_MAX)

    async def call(row: Json) -> None:
        async with turns:
            reason = await _call(row, world)
        if not reason:
            answered.append(row["number"])
        await database.write(partial(_settle, wall_ms(world.clock)), row, reason)

    async with trio.open_nursery() as nursery:
        for row in due:
            nursery.start_soon(call, row)
    return len(answered)


async def _call(row: Json, world: World) -> str:
    """Call an address; return why it did not take the call, if so."""
    parts = urlsplit(row["url"])
    target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    client = HttpClient(world, row["url"], TIMEOUT_S)
    try:
        headers = (("Content-Type", "application/json"),)
        answer = await client.request("POST", target, headers, to_json(row["body"]))
    except HttpFailedError as error:
        return str(error)
    finally:
        await client.aclose()
    return "" if answer.status < 300 else f"it answered {answer.status}"


def _due(connection: Connection, now_ms: int) -> list[Json]:
    wanted = select(calls).where(calls.c.due_ms <= now_ms).order_by(calls.c.number)
    return [dict(row) for row in connection.execute(wanted.limit(CALLS_MAX)).mappings()]


def _settle(now_ms: int, connection: Connection, row: Json, reason: str) -> None:
    """Forget a call that was taken or tried often enough; have another one tried again."""
    is_it = calls.c.number == row["number"]
    tries = row["tries"] + 1
    if reason and tries < TRIES_MAX:
        due_ms = now_ms + RETRY_MS * 2 ** row["tries"]
        connection.execute(update(calls).where(is_it).values(tries=tries, due_ms=due_ms))
        return
    if reason:
        log.warning("an alarm reaches nobody", url=row["url"], reason=reason)
    connection.execute(delete(calls).where(is_it))
