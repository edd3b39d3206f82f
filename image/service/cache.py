"""What the cache of a host holds. Its entries are locations that only this host reads."""

from __future__ import annotations

from sqlalchemy import Connection

from atoll.json_types import Json
from image.service import locations
from image.service.locations import State


def want(connection: Connection, entry: Json, now: str) -> None:
    """Have a cache fetch an image, unless it has it."""
    held = locations.of_image(connection, entry["image_id"])
    if held and not any(one["host"] == entry["host"] for one in held):
        locations.add(connection, {**entry, "state": State.WANTED, "hits": 0}, now)


def hit(connection: Connection, entry_id: str, now: str) -> None:
    """Count a use of an entry."""
    if entry := locations.LOCATIONS.find(connection, entry_id):
        locations.put(connection, entry_id, hits=entry["hits"] + 1, touched_at=now)


def evict(connection: Connection, host: str, image_id: str) -> None:
    """Have an image in a cache no more."""
    held = locations.of_image(connection, image_id)
    locations.discard(connection, [one for one in held if one["host"] == host])


def clear(connection: Connection, host: str, *states: State) -> None:
    """Drop all entries in some states."""
    held = locations.of_cache(connection, host)
    locations.discard(connection, [one for one in held if one["state"] in states])


def prune(connection: Connection, host: str, size_bytes_max: int) -> list[Json]:
    """Drop the least recently used entries until the rest fits; return them."""
    held = [one for one in locations.of_cache(connection, host) if one["state"] == State.READY]
    size_bytes, going = sum(one["size"] for one in held), []
    while held and size_bytes > size_bytes_max:
        going.append(held.pop(0))
        size_bytes -= going[-1]["size"]
    locations.discard(connection, going)
    return going


def take(connection: Connection, host: str, size_bytes_max: int, now: str) -> Json | None:
    """Return the next entry to fetch, for which there is room now; the caller is its writer."""
    for entry in locations.of_cache(connection, host):
        if entry["size"] > size_bytes_max:
            locations.discard(connection, [entry])
        elif entry["state"] == State.WANTED:
            locations.move(connection, entry["id"], State.WANTED, State.WRITING, now)
            prune(connection, host, size_bytes_max - entry["size"])
            return entry
    prune(connection, host, size_bytes_max)
    return None
