"""The builds that a project has of an entry in the catalogue. The newest one is shown."""

from __future__ import annotations

from typing import Final

from sqlalchemy import Connection

from atoll.json_types import Json
from atoll.listing import where
from image.service import images
from image.service.images import IMAGES

ENTRY: Final = "catalog_entry"
CHECKSUM: Final = "catalog_checksum"
"""Properties of a build."""


def of_entry(connection: Connection, project_id: str, name: str) -> list[Json]:
    """Return the builds of an entry."""
    return IMAGES.list(connection, where(owner=project_id, catalog_entry=name))


def promote(connection: Connection, image: Json, now: str) -> None:
    """Show a build, and hide the others. They stay for the servers that were made of them."""
    for build in of_entry(connection, image["owner"], image.get(ENTRY, "")):
        if build["os_hidden"] != (is_old := build["id"] != image["id"]):
            images.put(connection, build["id"], os_hidden=is_old, updated_at=now)
