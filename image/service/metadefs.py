"""Metadata definitions, which document the keys for images, volumes and flavors.

A namespace is one row. Its properties, objects, tags and resource types are lists of named entries
in that row.
"""

from __future__ import annotations

import tomllib
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from pydantic_core import to_json
from sqlalchemy import insert, select

from atoll.failures import ConflictError, ForbiddenError, NotFoundError, TooLargeError
from atoll.json_types import Json
from atoll.listing import Page
from atoll.sql import TableResource
from image.model import namespaces
from image.service.images import owns
from image.service.transaction import Transaction

SHIPPED: Final = Path(__file__).parents[1] / "shipped" / "metadefs.toml"
SIZE_BYTES_MAX: Final = 2**20
PROPERTIES, OBJECTS, TAGS, TYPES = KINDS = (
    "properties",
    "objects",
    "tags",
    "resource_type_associations",
)

NAMESPACES = TableResource("namespace", namespaces)


def load_shipped(tx: Transaction) -> None:
    """Load the well-known namespaces if the table is empty."""
    if tx.connection.scalar(select(namespaces.c.id).limit(1)):
        return
    columns = {"owner": "admin", "visibility": "public", "protected": True, **_times(tx)}
    rows = [
        {**columns, "id": body.pop("namespace"), "extra": body | _definitions(tx, body)}
        for body in tomllib.loads(SHIPPED.read_text(encoding="utf-8"))["namespaces"]
    ]
    tx.execute(insert(namespaces), rows)


def create(tx: Transaction, body: Json) -> Json:
    """Create a namespace with its definitions; raises ConflictError."""
    new = {"owner": tx.caller.project_id, **body, **_definitions(tx, body), **_times(tx)}
    return NAMESPACES.create(tx.connection, {"id": new.pop("namespace"), **new})


def find(tx: Transaction, page: Page) -> list[Json]:
    """Return the namespaces that the caller can see."""
    is_own = (namespaces.c.owner == tx.caller.project_id) & bool(tx.caller.project_id)
    is_public = namespaces.c.visibility == "public"
    return NAMESPACES.list(tx.connection, page, is_public | is_own | tx.caller.is_admin)


def get(tx: Transaction, name: str) -> Json:
    """Return a namespace that the caller can see; raises NotFoundError."""
    namespace = NAMESPACES.get(tx.connection, name)
    if namespace["visibility"] != "public" and not owns(tx.caller, namespace["owner"]):
        raise NAMESPACES.missing(name)
    return namespace


def get_own(tx: Transaction, name: str, *, deletes: bool = False) -> Json:
    """Return a namespace that the caller may change, or delete from; raises ForbiddenError."""
    namespace = get(tx, name)
    if not owns(tx.caller, namespace["owner"]):
        raise ForbiddenError("You are not permitted to change this namespace.")
    if deletes and namespace["protected"]:
        raise ForbiddenError(f"The namespace {name} is protected.")
    return namespace


def change(tx: Transaction, name: str, body: Json) -> Json:
    """Replace a namespace's attributes, including its name. Its definitions are kept."""
    old = get_own(tx, name)
    NAMESPACES.delete(tx.connection, name)
    new = {"owner": old["owner"], **body, **{key: old[key] for key in (*KINDS, "created_at")}}
    return NAMESPACES.create(
        tx.connection, {"id": new.pop("namespace"), **new, "updated_at": tx.now()}
    )


def remove(tx: Transaction, name: str) -> None:
    """Delete a namespace."""
    NAMESPACES.delete(tx.connection, get_own(tx, name, deletes=True)["id"])


def definition(namespace: Json, kind: str, name: str) -> Json:
    """Return one definition; raises NotFoundError."""
    matches: list[Json] = [one for one in namespace[kind] if one["name"] == name]
    if not matches:
        raise NotFoundError(f"among the {kind} of {namespace['id']}", name[:80])
    return matches[0]


def define(tx: Transaction, namespace: Json, kind: str, entries: Sequence[Json]) -> list[Json]:
    """Replace all definitions of one kind, and return them.

    Raises:
        ConflictError: two have the same name.
        TooLargeError: they exceed the size limit.
    """
    dated = _dated(tx, entries)
    if len(to_json(dated)) > SIZE_BYTES_MAX:
        raise TooLargeError(f"The {kind} of a namespace have at most {SIZE_BYTES_MAX} bytes.")
    NAMESPACES.change(tx.connection, namespace, {kind: dated, "updated_at": tx.now()})
    return dated


def _definitions(tx: Transaction, body: Json) -> Json:
    listed = [{**entry, "name": name} for name, entry in body.get(PROPERTIES, {}).items()]
    return {kind: _dated(tx, {**body, PROPERTIES: listed}.get(kind, ())) for kind in KINDS}


def _dated(tx: Transaction, entries: Sequence[Json]) -> list[Json]:
    by_name: dict[str, Json] = {}
    for entry in entries:
        if entry["name"] in by_name:
            raise ConflictError(f"The namespace has {entry['name']} already.")
        by_name[entry["name"]] = _times(tx) | entry
    return list(by_name.values())


def _times(tx: Transaction) -> dict[str, str]:
    return {"created_at": tx.now(), "updated_at": tx.now()}
