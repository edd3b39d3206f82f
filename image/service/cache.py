"""The entries of a host's image cache. They are locations that only this host reads."""

from __future__ import annotations

from image import model
from image.model import LocationRow
from image.service import locations
from image.service.locations import State
from image.service.transaction import Transaction


def enqueue(tx: Transaction, entry: LocationRow) -> None:
    """Queue an image for a cache, unless it is cached or queued."""
    entries = locations.of_image(tx, entry["image_id"])
    if entries and not any(one["host"] == entry["host"] for one in entries):
        locations.add(tx, {**entry, "state": State.WANTED.value, "hits": 0})


def hit(tx: Transaction, entry_id: str) -> None:
    """Count a use of an entry."""
    if entry := tx.find(model.locations, entry_id):
        locations.put(tx, entry_id, hits=(entry["hits"] or 0) + 1, touched_at=tx.now())


def evict(tx: Transaction, host: str, image_id: str) -> None:
    """Remove an image from a host's cache."""
    entries = locations.of_image(tx, image_id)
    locations.discard(tx, [one for one in entries if one["host"] == host])


def clear(tx: Transaction, host: str, *states: State) -> None:
    """Remove all entries in the given states."""
    entries = locations.of_cache(tx, host)
    locations.discard(tx, [one for one in entries if one["state"] in states])


def prune(tx: Transaction, host: str, size_bytes_max: int) -> list[LocationRow]:
    """Evict the least recently used entries until the rest fit; return the evicted ones."""
    entries = [one for one in locations.of_cache(tx, host) if one["state"] == State.READY]
    size_bytes, evicted = sum(one["size"] for one in entries), []
    while entries and size_bytes > size_bytes_max:
        evicted.append(entries.pop(0))
        size_bytes -= evicted[-1]["size"]
    locations.discard(tx, evicted)
    return evicted


def take(tx: Transaction, host: str, size_bytes_max: int) -> LocationRow | None:
    """Claim the next queued entry for the caller to write, and evict others to make space."""
    for entry in locations.of_cache(tx, host):
        if entry["size"] > size_bytes_max:
            locations.discard(tx, [entry])
        elif entry["state"] == State.WANTED:
            locations.move(tx, entry["id"], State.WANTED, State.WRITING)
            prune(tx, host, size_bytes_max - entry["size"])
            return entry
    prune(tx, host, size_bytes_max)
    return None
