"""How versions are addressed: by id, or by their names in a container's archive."""

from __future__ import annotations

import re
from typing import NamedTuple
from urllib.parse import unquote

from storage.model.container import (
    ARCHIVE_KEYS,
    HISTORY_LOCATION,
    VERSIONS_LOCATION,
    ContainerRecord,
)
from storage.model.imports import foreign_write_id
from storage.model.object import NULL_VERSION
from storage.swift.response import SwiftError

VERSIONS = VERSIONS_LOCATION
HISTORY = HISTORY_LOCATION
FLAGS = ARCHIVE_KEYS
_VERSION_ID = re.compile(rb"[0-9a-f]{24}")
_OTHER_ID = re.compile(rb"[0-9]+(\.[0-9]+(_[0-9a-f]+)?)?")
_NO_VERSION = b"\0" * 12


class Location(NamedTuple):
    """Where a container's older versions are stored.

    Attributes:
        archive: name of the container, in the same account.
        keeps_history: whether a deletion is archived, instead of moving the previous version back.
    """

    archive: str
    keeps_history: bool


def location_of(container: ContainerRecord) -> Location | None:
    """Return where a container's older versions are stored, or None."""
    for name in FLAGS:
        held = container.metadata.get(name)
        if held is not None and held[0]:
            return Location(unquote(held[0]).partition("/")[0], name == HISTORY)
    return None


def archive_prefix(name: str) -> str:
    """Return how the names of an object's archived versions begin."""
    return f"{len(name.encode()):03x}{name}/"


def parse_version(container: ContainerRecord, text: bytes, message: str) -> bytes:
    """Parse the id of a version; an id in Swift's own form exists only in an imported container.

    Raises:
        SwiftError: 400, it is not an id.
    """
    if text == NULL_VERSION:
        return NULL_VERSION
    if _VERSION_ID.fullmatch(text):
        return bytes.fromhex(text.decode("ascii"))
    if _OTHER_ID.fullmatch(text):
        return foreign_write_id(container, text.decode("ascii")) or _NO_VERSION
    raise SwiftError(400, message)
