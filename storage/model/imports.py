"""What records say about imports from other stores; see docs/design/import.md."""

from __future__ import annotations

from typing import Final

from blake3 import blake3

from storage.model.container import ContainerRecord
from storage.model.object import ObjectRecord
from storage.model.timestamp import TIMESTAMP_SIZE_BYTES, Timestamp, at_milliseconds

IMPORTED: Final = "x-s3-imported"
"""In a container's metadata: it was imported, so version ids may have any form."""
SOURCE_VERSION: Final = "x-atoll-source-version"
"""In system metadata of an imported version, and in its row: its id at the source."""
VERSION_ID_LENGTH_MAX: Final = 1024
NATIVE: Final = at_milliseconds(1 << 36)
"""A time in 1972. Imported versions are `created` before it, and all others after it."""


def is_imported(record: ObjectRecord) -> bool:
    """Tell whether a version was written at a source, and not here."""
    return record.created < NATIVE


def source_version(record: ObjectRecord) -> str:
    """Return the id that a version has at its source; empty if it has none."""
    return record.system.get(SOURCE_VERSION, "") if record.created < NATIVE else ""


def import_salt(container: ContainerRecord) -> bytes:
    """Return the id of the container that was imported. Its copies on standbys store that."""
    mark = container.metadata[IMPORTED][0]
    return container.id if mark == "yes" else bytes.fromhex(mark)


def foreign_write_id(container: ContainerRecord | None, text: str) -> bytes | None:
    """Return the write id for a source's version id; None if the container cannot have it."""
    if container is None or IMPORTED not in container.metadata:
        return None
    if not (0 < len(text) <= VERSION_ID_LENGTH_MAX and text.isascii() and text.isprintable()):
        return None
    return blake3(import_salt(container) + text.encode()).digest(TIMESTAMP_SIZE_BYTES)


def position_after(older: bytes, modified_ms: int, version: bytes) -> Timestamp:
    """Return the `created` of an imported version, which orders it among those of its name.

    Args:
        older: `created` of the next older version. Sources may give both the same time.
        modified_ms: when it was written at the source.
        version: its write id, which keeps the positions of different versions apart.
    """
    position = max(min(modified_ms, 1 << 43) << 8, int.from_bytes(older[:8]) + 1)
    return Timestamp(position.to_bytes(8) + version[:4])
