"""Random identifiers."""

from __future__ import annotations

from uuid import UUID

from atoll.world import Random


def new_uuid(random: Random) -> str:
    """Return a version 4 UUID. It comes from the world's generator, so a seed reproduces it."""
    return str(UUID(bytes=random.randbytes(16), version=4))
