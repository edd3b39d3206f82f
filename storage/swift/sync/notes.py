"""Notes about what must still be sent to another cluster: whole containers, and single objects."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import suppress
from typing import NamedTuple

from storage.model.errors import ObjectMissingError
from storage.model.listing import Query
from storage.model.reserved import SYNCHRONIZED, SYSTEM_ACCOUNT
from storage.proxy.engine import Attributes, BytesBody, Engine
from storage.proxy.system_containers import ensure_container

PAGE = 256


class Note(NamedTuple):
    """Something that must still be sent.

    Attributes:
        container: its name.
        object: name of the object; empty for the whole container.
        marker: the last name in the container that has been processed.
    """

    account: str
    container: str
    object: str
    marker: str


async def note(
    engine: Engine, account: str, container: str, name: str = "", marker: str = ""
) -> None:
    """Store a note.

    Args:
        engine: the store.
        container: its name.
        name: the name of the object; empty for the whole container.
        marker: the last name in the container that has been processed.
    """
    notes = await ensure_container(engine, SYSTEM_ACCOUNT, SYNCHRONIZED)
    attributes = Attributes("", {}, {"marker": marker} if marker else {})
    place = _place(account, container, name)
    await engine.put_object(notes, place, attributes, BytesBody(), size_bytes=0)


async def settle(engine: Engine, done: Note) -> None:
    """Remove a note."""
    notes = await ensure_container(engine, SYSTEM_ACCOUNT, SYNCHRONIZED)
    with suppress(ObjectMissingError):  # another node's keeper was faster
        await engine.delete_object(notes, _place(done.account, done.container, done.object))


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
                yield Note(account, container, "".join(rest), held.system.get("marker", ""))
        if len(page) < PAGE:
            return
        marker = page[-1].name


def _place(account: str, container: str, name: str) -> str:
    return f"{account}/{container}/{name}" if name else f"{account}/{container}"
