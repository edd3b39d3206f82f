"""A queue in each device's index, with the events of objects that must be delivered.

An event is appended in the transaction that stores the record which caused it, on every device that
takes the record. So a crash cannot separate the two. An event is removed once it is delivered. The
first byte of a key tells what the entry is:

    00                  how many events the device has ever taken
    00 ‖ …              see `storage.device.change_log`
    01 ‖ container id   how many of these were of one container
    02 ‖ number         the events, in the order of their commits
"""

from __future__ import annotations

from typing import NamedTuple

from storage.model.checksum import has_valid_checksum, pack, unpack, unpack_body
from storage.model.event import Event
from storage.model.index import Batch, Snapshot, lookup

TABLE = "events"
_TAKEN = b"\0"
_OF_CONTAINER = b"\1"
_EVENT = b"\2"
_NUMBER_SIZE_BYTES = 8
WITHDRAWAL_REACH = 1024
"""How many of the last events are searched for one to take back."""


class OwedEvent(NamedTuple):
    """An event that a device holds.

    Attributes:
        number: counts all events of the device without gaps.
        container_number: counts the device's events of this container without gaps.
        event: what happened; None if the entry is damaged, so that it does not block the others.
    """

    number: int
    container_number: int
    event: Event | None


def append_event(batch: Batch, event: Event) -> None:
    """Append an event.

    Raises:
        DamagedError: a count is damaged.
    """
    numbers = []
    for key in (_TAKEN, _OF_CONTAINER + event.container_id):
        body = lookup(batch, TABLE, key)
        number = 1 if body is None else unpack_body(body) + 1
        batch.put(TABLE, key, pack(key, number))
        numbers.append(number)
    key = _event_key(numbers[0])
    batch.put(TABLE, key, pack(key, (numbers[1], event)))


def remove_events(batch: Batch, numbers: tuple[int, ...]) -> None:
    """Remove delivered events, if they still exist."""
    for number in numbers:
        batch.delete(TABLE, _event_key(number))


def withdraw_event(batch: Batch, event_id: bytes) -> None:
    """Remove an event that was appended recently, if it still exists."""
    for seen, (key, value) in enumerate(batch.scan_back(TABLE, b"\3")):
        if seen >= WITHDRAWAL_REACH or not key.startswith(_EVENT):
            return
        event = _decode(key, value).event
        if event is not None and event.id == event_id:
            batch.delete(TABLE, key)
            return


def read_events(snapshot: Snapshot, after: int, limit: int) -> list[OwedEvent]:
    """Return events with numbers greater than `after`, in order, and damaged entries between them.

    The limit counts only undamaged events, so that damaged entries never block the queue, however
    many there are. The number of a damaged entry may be wrong too.
    """
    found: list[OwedEvent] = []
    sound = 0
    for key, value in snapshot.scan(TABLE, _event_key(after + 1)):
        if sound >= limit:
            break
        owed = _decode(key, value)
        sound += owed.event is not None
        found.append(owed)
    return found


def has_events(snapshot: Snapshot) -> bool:
    """Return whether an event awaits delivery. The table is never empty again: its counts stay."""
    return any(owed.event is not None for owed in read_events(snapshot, 0, 1))


def _event_key(number: int) -> bytes:
    return _EVENT + number.to_bytes(_NUMBER_SIZE_BYTES)


def _decode(key: bytes, value: bytes) -> OwedEvent:
    number = int.from_bytes(key[len(_EVENT) :])
    if not has_valid_checksum(key, value):
        return OwedEvent(number, 0, None)
    container_number, fields = unpack(TABLE, key, value)
    return OwedEvent(number, container_number, Event(*fields))
