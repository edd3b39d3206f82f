"""The patches of `storage.simulation.planted` for sharding."""

from __future__ import annotations

from typing import Any

from storage.model.shards import ShardMap
from storage.simulation.patches import Real


def only_source(real: Real, shards: ShardMap, name: bytes) -> Any:
    """Write only to the shard that is being replaced."""
    return real(shards, name)[:1]


async def trust_map(real: Real, reader: Any, root: Any, read: Real) -> Any:
    """Read without confirming the map."""
    return await read(root)


async def skip_versions(real: Real, copier: Any, root: Any, rows: Any, of_versions: bool) -> None:
    """Copy no rows of versions."""
    await real(copier, root, {} if of_versions else rows, of_versions)


def first_source(real: Real, copier: Any, *arguments: Any) -> None:
    """Copy only the first shard."""
    real(copier, *arguments)
    first = copier.shards.sources[0].number
    copier._pending = [one for one in copier._pending if one[0] == first]


def first_page(real: Real, pages: Any, stop: bytes, needed: int) -> Any:
    """Use the rows of one replica."""
    return real(pages[:1], stop, 1)
