"""Notes about what must still be sent to another cluster: whole containers, and single objects."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import suppress
from typing import NamedTuple

from storage.model.errors import ObjectMissingError, PreconditionFailedError
from storage.model.listing import Query
from storage.model.reserved import SYNCHRONIZED, SYSTEM_ACCOUNT
from storage.proxy.engine import Attributes, BytesBody, Condition, Engine, if_unchanged
from storage.proxy.system_containers import ensure_container

PAGE = 256


class Note(NamedTuple):
    """Something that must still be sent.

    Attributes:
        container: its name.
        object: name of the object; empty for the whole container.
        marker: the last name in the container that has been processed.
        write_id: tells it from a later note about the same thing.
    """

    account: str
    container: str
    object: str
    marker: str
    write_id: bytes


async def note(engine: Engine, account: str, container: str, name: str = "") -> None:
    """Store a note.

    Args:
        engine: the store.
        container: its name.
        name: the name of the object; empty for the whole container.
    """
    await _store(engine, _place(account, container, name), "", None)


async def advance(engine: Engine, held: Note, marker: str) -> Note:
    """Return a note with a new marker. Store it too, unless it was replaced or removed meanwhile.

    The caller goes on in either case, or a client that keeps repeating its settings could keep
    every pass from reaching the end. A replaced note keeps its old write id here, so that `settle`
    spares its successor.
    """
    place, write_id = _place(held.account, held.container, held.object), held.write_id
    with suppress(PreconditionFailedError):
        write_id = await _store(engine, place, marker, if_unchanged(write_id))
    return held._replace(marker=marker, write_id=write_id)


async def settle(engine: Engine, done: Note) -> None:
    """Remove a note, unless a later one has replaced it: that may be for another destination."""
    notes = await ensure_container(engine, SYSTEM_ACCOUNT, SYNCHRONIZED)
    place = _place(done.account, done.container, done.object)
    with suppress(ObjectMissingError, PreconditionFailedError):
        await engine.delete_object(notes, place, if_unchanged(done.write_id))


async def waiting(engine: Engine) -> AsyncGenerator[Note, None]:
    """Yield all notes."""
    notes = await engine.container(SYSTEM_ACCOUNT, SYNCHRONIZED)
    marker = ""
    while notes is not None:
        page = await engine.list_objects(notes, Query(limit=PAGE, marker=marker))
        for entry in page:
            held = await engine.object(notes, entry.name)
            if held is not None:
                account, container, *rest = entry.name.split("/", 2)
                progress = held.system.get("marker", "")
                yield Note(account, container, "".join(rest), progress, held.write_id)
        if len(page) < PAGE:
            return
        marker = page[-1].name


async def _store(engine: Engine, place: str, marker: str, condition: Condition | None) -> bytes:
    notes = await ensure_container(engine, SYSTEM_ACCOUNT, SYNCHRONIZED)
    attributes = Attributes("", {}, {"marker": marker} if marker else {})
    record = await engine.put_object(
        notes, place, attributes, BytesBody(), size_bytes=0, condition=condition
    )
    return record.write_id


def _place(account: str, container: str, name: str) -> str:
    return f"{account}/{container}/{name}" if name else f"{account}/{container}"
