"""The locations of image data, tracked from before the first write until after deletion.

A location's id names its data in the store, and is never reused. Stores are therefore never listed:
a row marks what must be deleted, and other objects in an operator's bucket or pool are left alone.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum

from sqlalchemy import ColumnElement

from image.model import LocationRow, locations
from image.service.transaction import Transaction
from image.settings import CACHE


class State(StrEnum):
    """The state of a location."""

    WANTED = "wanted"
    """It is queued for a cache."""
    WRITING = "writing"
    """A writer is filling it, and renews its lease every few seconds."""
    PARTS = "parts"
    """A client is uploading parts."""
    STAGED = "staged"
    """It is complete, and waits for an import to finish."""
    READY = "ready"
    CANCELLED = "cancelled"
    """It becomes garbage as soon as its writer has stopped."""
    GARBAGE = "garbage"


_LIVE = locations.c.state.not_in((State.CANCELLED.value, State.GARBAGE.value))


def new(location_id: str, image_id: str, store: str) -> LocationRow:
    """Return a location in the state `WRITING`, which `add` can store."""
    return LocationRow(
        id=location_id,
        image_id=image_id,
        store=store,
        state=State.WRITING.value,
        size=0,
        created_at="",
        touched_at="",
        url=None,
        upload_id=None,
        part_size=None,
        host=None,
        hits=None,
    )


def add(tx: Transaction, location: LocationRow) -> LocationRow:
    """Insert a location, with the current time."""
    location = location | {"created_at": tx.now(), "touched_at": tx.now()}
    tx.insert(locations, **location)
    return location


def get(tx: Transaction, location_id: str) -> LocationRow:
    """Return a location; raises NotFoundError."""
    return tx.get(locations, location_id, "location")


def of_image(tx: Transaction, image_id: str) -> list[LocationRow]:
    """Return an image's locations, except those that are being deleted."""
    return tx.where(locations, _LIVE, image_id=image_id)


def of_cache(tx: Transaction, host: str) -> list[LocationRow]:
    """Return a host's cached and queued entries, least recently used first."""
    return sorted(tx.where(locations, _LIVE, host=host), key=lambda row: row["touched_at"])


def ready(tx: Transaction, image_ids: Iterable[str]) -> list[LocationRow]:
    """Return the complete locations of some images, except cache entries."""
    of_images = locations.c.image_id.in_(list(image_ids))
    return tx.where(locations, of_images, locations.c.store != CACHE, state=State.READY.value)


def untouched(tx: Transaction, before: str, *states: State) -> list[LocationRow]:
    """Return the locations in the given states that were last touched before a time."""
    is_in_state = locations.c.state.in_([state.value for state in states])
    return tx.where(locations, is_in_state, locations.c.touched_at < before)


def garbage(tx: Transaction, host: str, image_id: str) -> list[LocationRow]:
    """Return the garbage that a host can delete: that of one image, or all if the id is empty."""
    conditions: list[ColumnElement[bool]] = [
        locations.c.host.is_(None) | (locations.c.host == host)
    ]
    if image_id:
        conditions.append(locations.c.image_id == image_id)
    return tx.where(locations, *conditions, state=State.GARBAGE.value)


def move(tx: Transaction, location_id: str, old: State, new: State) -> bool:
    """Set a location's state and touch it, if its state is `old`; return whether it was."""
    matches = (locations.c.id == location_id) & (locations.c.state == old.value)
    return tx.update(locations, matches, state=new.value, touched_at=tx.now()) == 1


def put(tx: Transaction, location_id: str, **columns: object) -> None:
    """Set columns of a location."""
    tx.change(locations, location_id, **columns)


def discard(tx: Transaction, rows: Iterable[LocationRow]) -> None:
    """Mark locations for deletion. Their writers stop at their next renewal."""
    for location in rows:
        state = State.CANCELLED if location["state"] == State.WRITING else State.GARBAGE
        put(tx, location["id"], state=state.value)


def forget(tx: Transaction, location_id: str) -> None:
    """Delete the row of a location whose data was deleted."""
    tx.remove(locations, location_id)
