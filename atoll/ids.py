"""Random identifiers."""

from __future__ import annotations

from uuid import UUID

from atoll.world import Random


def new_uuid(random: Random) -> str:
    """Return a version 4 UUID. It comes from the world's generator, so a seed reproduces it."""
    return str(UUID(bytes=random.randbytes(16), version=4))


def sorted_after(new_id: str, previous: str) -> str:
    """Return a random hexadecimal id, changed at its start so that it sorts after another."""
    start = int(previous[:6], 16) + 1 if previous else int(new_id[:6], 16) // 2
    return f"{min(start, 0xFFFFFF):06x}{new_id[6:]}"
