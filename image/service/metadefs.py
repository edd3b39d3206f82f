"""Metadata definitions: which keys there are for images, volumes and flavors, and what they mean.

A namespace is one row. Its properties, objects, tags and resource types are lists in that row, each
entry with a name.
"""

from __future__ import annotations

import tomllib
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from pydantic_core import to_json
from sqlalchemy import Connection, insert, select

from atoll.failures import ConflictError, ForbiddenError, NotFoundError, TooLargeError
from atoll.json_types import Json
from atoll.listing import Page
from atoll.sql import TableResource
from atoll.sql.transaction import Caller
from image.model import namespaces
from image.service.images import owns

SHIPPED: Final = Path(__file__).parents[1] / "shipped" / "metadefs.toml"
SIZE_BYTES_MAX: Final = 2**20
PROPERTIES, OBJECTS, TAGS, TYPES = KINDS = (
    "properties",
    "objects",
    "tags",
    "resource_type_associations",
)

NAMESPACES = TableResource("namespace", namespaces)


def load_shipped(connection: Connection, now: str) -> None:
    """Fill in the well-known namespaces, if there is none at all."""
    if connection.scalar(select(namespaces.c.id).limit(1)):
        return
    columns = {"owner": "admin", "visibility": "public", "protected": True, **_times(now)}
    rows = [
        {**columns, "id": told.pop("namespace"), "extra": told | _definitions(told, now)}
        for told in tomllib.loads(SHIPPED.read_text(encoding="utf-8"))["namespaces"]
    ]
    connection.execute(insert(namespaces), rows)


def create(connection: Connection, asker: Caller, told: Json, now: str) -> Json:
    """Make a namespace, with its definitions; raises ConflictError."""
    new = {"owner": asker.project_id, **told, **_definitions(told, now), **_times(now)}
    return NAMESPACES.create(connection, {"id": new.pop("namespace"), **new})


def find(connection: Connection, asker: Caller, page: Page) -> list[Json]:
    """Return the namespaces that the asker sees."""
    is_seen = (namespaces.c.visibility == "public") | (namespaces.c.owner == asker.project_id)
    return NAMESPACES.list(connection, page, is_seen | asker.is_admin)


def get(connection: Connection, asker: Caller, name: str) -> Json:
    """Return a namespace that the asker sees; raises NotFoundError."""
    found = NAMESPACES.get(connection, name)
    if found["visibility"] != "public" and not owns(asker, found):
        raise NAMESPACES.missing(name)
    return found


def get_own(connection: Connection, asker: Caller, name: str, *, deletes: bool = False) -> Json:
    """Return a namespace that the asker may change, or delete from; raises ForbiddenError."""
    found = get(connection, asker, name)
    if not owns(asker, found):
        raise ForbiddenError("You are not permitted to change this namespace.")
    if deletes and found["protected"]:
        raise ForbiddenError(f"The namespace {name} is protected.")
    return found


def change(connection: Connection, asker: Caller, name: str, told: Json, now: str) -> Json:
    """Replace the attributes of a namespace, its name too; its definitions stay."""
    old = get_own(connection, asker, name)
    NAMESPACES.delete(connection, name)
    new = {"owner": old["owner"], **told, **{key: old[key] for key in (*KINDS, "created_at")}}
    return NAMESPACES.create(connection, {"id": new.pop("namespace"), **new, "updated_at": now})


def remove(connection: Connection, asker: Caller, name: str) -> None:
    """Delete a namespace."""
    NAMESPACES.delete(connection, get_own(connection, asker, name, deletes=True)["id"])


def definition(namespace: Json, kind: str, name: str) -> Json:
    """Return one definition; raises NotFoundError."""
    found: list[Json] = [one for one in namespace[kind] if one["name"] == name]
    if not found:
        raise NotFoundError(f"among the {kind} of {namespace['id']}", name[:80])
    return found[0]


def define(
    connection: Connection, namespace: Json, kind: str, entries: Sequence[Json], now: str
) -> list[Json]:
    """Set all definitions of a kind, and return them.

    Raises:
        ConflictError: two have the same name.
        TooLargeError: they are too many.
    """
    dated = _dated(entries, now)
    if len(to_json(dated)) > SIZE_BYTES_MAX:
        raise TooLargeError(f"The {kind} of a namespace have at most {SIZE_BYTES_MAX} bytes.")
    NAMESPACES.change(connection, namespace, {kind: dated, "updated_at": now})
    return dated


def _definitions(told: Json, now: str) -> Json:
    listed = [{**one, "name": name} for name, one in told.get(PROPERTIES, {}).items()]
    return {kind: _dated({**told, PROPERTIES: listed}.get(kind, ()), now) for kind in KINDS}


def _dated(entries: Sequence[Json], now: str) -> list[Json]:
    by_name: dict[str, Json] = {}
    for entry in entries:
        if entry["name"] in by_name:
            raise ConflictError(f"The namespace has {entry['name']} already.")
        by_name[entry["name"]] = _times(now) | entry
    return list(by_name.values())


def _times(now: str) -> Json:
    return {"created_at": now, "updated_at": now}
