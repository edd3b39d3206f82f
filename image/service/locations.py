"""Where the bytes of images lie, from before the first is written until the last is removed.

The id of a location names its bytes, and is never used again. So no store is ever listed: what has
to go is a row that says so, and what else lies in an operator's bucket or pool is left alone.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum

from sqlalchemy import Connection, delete, update

from atoll.json_types import Json
from atoll.listing import ALL, Page
from atoll.sql import TableResource
from image.model import locations
from image.settings import CACHE


class State(StrEnum):
    """Of a location."""

    WANTED = "wanted"
    """A cache is to fetch it."""
    WRITING = "writing"
    """Somebody writes it, and says so every few seconds."""
    PARTS = "parts"
    """A client sends parts."""
    STAGED = "staged"
    """It is whole, and waits for an import to end."""
    READY = "ready"
    CANCELLED = "cancelled"
    """It is garbage as soon as its writer has stopped."""
    GARBAGE = "garbage"


LOCATIONS = TableResource("location", locations)
_LIVE = locations.c.state.not_in((State.CANCELLED.value, State.GARBAGE.value))


def add(connection: Connection, location: Json, now: str) -> Json:
    """Have a location, given its id, image and store; by default it is being written."""
    state = str(location.get("state", State.WRITING))
    new = {"size": 0, "created_at": now, "touched_at": now, **location, "state": state}
    return LOCATIONS.create(connection, new)


def of_image(connection: Connection, image_id: str) -> list[Json]:
    """Return the locations of an image that are not on their way out."""
    return LOCATIONS.list(connection, ALL, locations.c.image_id == image_id, _LIVE)


def of_cache(connection: Connection, host: str) -> list[Json]:
    """Return what a host's cache has or is to get, the least recently used first."""
    page = Page(sort=(("touched_at", False),), limit=ALL.limit)
    return LOCATIONS.list(connection, page, locations.c.host == host, _LIVE)


def ready(connection: Connection, image_ids: Iterable[str]) -> list[Json]:
    """Return the locations of some images in stores."""
    is_ready = (locations.c.state == State.READY.value) & (locations.c.store != CACHE)
    return LOCATIONS.list(connection, ALL, is_ready, locations.c.image_id.in_(list(image_ids)))


def untouched(connection: Connection, before: str, *states: State) -> list[Json]:
    """Return locations that nothing has been heard of since some time."""
    is_in_state = locations.c.state.in_([state.value for state in states])
    return LOCATIONS.list(connection, ALL, is_in_state, locations.c.touched_at < before)


def garbage(connection: Connection, host: str, image_id: str) -> list[Json]:
    """Return what a host can remove: of one image, or of all if none is named."""
    is_in_reach = locations.c.host.is_(None) | (locations.c.host == host)
    conditions = [is_in_reach, locations.c.state == State.GARBAGE.value]
    if image_id:
        conditions.append(locations.c.image_id == image_id)
    return LOCATIONS.list(connection, ALL, *conditions)


def move(connection: Connection, location_id: str, old: State, new: State, now: str) -> bool:
    """Change a location's state, or confirm it; tell whether it still had the old one."""
    is_it = (locations.c.id == location_id) & (locations.c.state == old.value)
    change = update(locations).where(is_it).values(state=new.value, touched_at=now)
    return connection.execute(change).rowcount == 1


def put(connection: Connection, location_id: str, **columns: object) -> None:
    """Set columns of a location."""
    connection.execute(update(locations).where(locations.c.id == location_id).values(columns))


def discard(connection: Connection, found: Iterable[Json]) -> None:
    """Have locations removed. Whoever writes one stops."""
    for one in found:
        state = State.CANCELLED if one["state"] == State.WRITING else State.GARBAGE
        put(connection, one["id"], state=state.value)


def forget(connection: Connection, location_id: str) -> None:
    """Forget a location whose bytes are gone."""
    connection.execute(delete(locations).where(locations.c.id == location_id))
