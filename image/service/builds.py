"""A project's builds of an entry in the distribution catalog. Only the newest is listed."""

from __future__ import annotations

from typing import Final

from atoll.listing import where
from image import model
from image.model import ImageRow
from image.service import images
from image.service.transaction import Transaction

ENTRY: Final = "catalog_entry"
CHECKSUM: Final = "catalog_checksum"
"""The properties that mark an image as a build."""


def of_entry(tx: Transaction, project_id: str, name: str) -> list[ImageRow]:
    """Return a project's builds of an entry."""
    return tx.page(model.images, where(owner=project_id, catalog_entry=name))


def promote(tx: Transaction, image: ImageRow) -> None:
    """List a build and hide the others, which are kept for the servers that use them."""
    for build in of_entry(tx, image["owner"], image["extra"].get(ENTRY, "")):
        if build["os_hidden"] != (is_old := build["id"] != image["id"]):
            images.put(tx, build["id"], os_hidden=is_old, updated_at=tx.now())
