"""The shard map of a container, version 1, and the records of its shards. No I/O.

A *shard* is a hidden container that holds the listing rows of one range of another container's
names. That other container is its *root*. The map is part of the root's record, so it changes only
in rounds of agreement. A shard's record is derived from the root's, and is never agreed on itself.
See docs/design/sharding.md.
"""

from __future__ import annotations

import json
from bisect import bisect_right
from collections.abc import Sequence
from functools import lru_cache
from typing import Final, NamedTuple

from storage.model.account import AccountRecord
from storage.model.checksum import DamagedError
from storage.model.container import RECORD_VERSION, SHARDED_VERSION, VERSIONING, ContainerRecord
from storage.model.metadata import merge
from storage.model.path import PathHasher, collection_id
from storage.model.timestamp import ZERO, Timestamp

SHARD_MAP: Final = "x-atoll-shards"
"""In a root's metadata: its map. In a shard's: empty, with the timestamp of the root's map."""
MAP_VERSION: Final = 1
MAP_SIZE_BYTES_MAX: Final = 256 * 1024
MAPS_CACHED_MAX: Final = 64
ROOT: Final = 0
"""The number of the root itself, which holds all rows until its first split."""
_PREFIX: Final = "\0shard\0"


class Shard(NamedTuple):
    """One range of names; it ends where the next one starts.

    Attributes:
        start: the lowest name of the range; not necessarily valid UTF-8.
        number: never used for another range.
    """

    start: bytes
    number: int


class ShardMap(NamedTuple):
    """Which shards hold a container's rows.

    Attributes:
        active: the shards that readers use, in order; together they cover all names.
        sources: the adjacent active shards that are being replaced; empty if none are.
        targets: the shards that will replace them. They cover the same names.
        next_number: all numbers in use, now or earlier, are lower.
    """

    active: tuple[Shard, ...] = (Shard(b"", ROOT),)
    sources: tuple[Shard, ...] = ()
    targets: tuple[Shard, ...] = ()
    next_number: int = ROOT + 1

    def numbers_for(self, name: bytes) -> tuple[int, ...]:
        """Return the shards that must take a name's rows: the active one, then any target."""
        shard = self.active[position_of(self.active, name)]
        if shard not in self.sources:
            return (shard.number,)
        return shard.number, self.targets[position_of(self.targets, name)].number

    def has(self, number: int) -> bool:
        """Return whether a shard is active or a target."""
        return any(shard.number == number for shard in self.active + self.targets)

    def started(self, sources: Sequence[Shard], targets: Sequence[Shard]) -> ShardMap:
        """Return the map in which adjacent active shards are being replaced by new ones."""
        next_number = max(shard.number for shard in targets) + 1
        return ShardMap(self.active, tuple(sources), tuple(targets), next_number)

    def finished(self) -> ShardMap:
        """Return the map in which the targets have replaced the sources."""
        first = self.active.index(self.sources[0])
        active = self.active[:first] + self.targets + self.active[first + len(self.sources) :]
        return ShardMap(active, next_number=self.next_number)

    def text(self) -> str:
        """Return the stored form."""
        lists = [[(start.hex(), number) for start, number in shards] for shards in self[:3]]
        return json.dumps([MAP_VERSION, *lists, self.next_number], separators=(",", ":"))


_UNSHARDED: Final = ShardMap()


def position_of(shards: Sequence[Shard], name: bytes) -> int:
    """Return the index of the shard whose range contains a name."""
    return bisect_right(shards, name, key=_start) - 1


def _start(shard: Shard) -> bytes:
    return shard.start


def shard_map(root: ContainerRecord) -> ShardMap:
    """Return a container's map.

    Raises:
        DamagedError: the map has a version that this program does not know.
    """
    text = root.metadata.get(SHARD_MAP, ("", ZERO))[0]
    return _parse(text) if text else _UNSHARDED


@lru_cache(maxsize=MAPS_CACHED_MAX)
def _parse(text: str) -> ShardMap:
    version, *fields = json.loads(text)
    if version != MAP_VERSION:
        raise DamagedError("containers", b"", f"shard map version {version} is unknown")
    active, sources, targets = (
        tuple(Shard(bytes.fromhex(start), number) for start, number in shards)
        for shards in fields[:3]
    )
    return ShardMap(active, sources, targets, fields[3])


def with_map(root: ContainerRecord, shards: ShardMap, now: Timestamp) -> ContainerRecord:
    """Return a root's record with another map."""
    metadata = merge(root.metadata, {SHARD_MAP: (shards.text(), now)})
    return root._replace(version=SHARDED_VERSION, changed=now, metadata=metadata)


def is_plain(record: ContainerRecord) -> bool:
    """Return whether a container neither is a shard nor has a map."""
    return record.version == RECORD_VERSION


def is_retired(record: ContainerRecord) -> bool:
    """Return whether a root or shard has handed over its rows, or was deleted, for good."""
    if is_plain(record):
        return False
    return not record.alive or not (is_shard(record.name) or _holds_rows(shard_map(record)))


def has_current_rows(record: ContainerRecord | AccountRecord) -> bool:
    """Return whether the replicas of a collection must have equal rows.

    Those of a retired root do not, because each device purges them at its own pace.
    """
    return record.alive and not (isinstance(record, ContainerRecord) and is_retired(record))


def _holds_rows(shards: ShardMap) -> bool:
    return shards.active[0].number == ROOT


def refuses_rows(record: ContainerRecord, judged: bytes) -> bool:
    """Return whether a root or shard refuses a writer's rows because its map is outdated.

    Args:
        judged: the root's `latest` as the writer knew it; empty for a copy between replicas.
    """
    return is_retired(record) or b"" < judged < record.metadata[SHARD_MAP][1]


def shard_name(root: ContainerRecord, number: int) -> str:
    """Return the name of the container that is one of a root's shards."""
    return root.name if number == ROOT else f"{_PREFIX}{root.generation}\0{number}\0{root.name}"


def is_shard(container: str) -> bool:
    """Return whether a container is a shard."""
    return container.startswith(_PREFIX)


def root_name(container: str) -> str:
    """Return the name of a shard's root; for any other container, its own name."""
    return container.split("\0", 4)[4] if is_shard(container) else container


def belongs_to(container: str, root: ContainerRecord) -> bool:
    """Return whether a shard is part of a root's map."""
    generation, number = container.split("\0", 4)[2:4]
    return root.alive and root.generation == int(generation) and shard_map(root).has(int(number))


def shard_record(hasher: PathHasher, root: ContainerRecord, container: str) -> ContainerRecord:
    """Derive a shard's record; the shard is deleted if the root's map does not have it.

    The record has the root's timestamp, so devices order its states as they order the root's.

    Args:
        root: a record that a majority has agreed on, and that is not older than the shard.
        container: the shard's name.
    """
    metadata = {SHARD_MAP: ("", root.metadata.get(SHARD_MAP, ("", root.latest))[1])}
    if VERSIONING in root.metadata:
        metadata[VERSIONING] = root.metadata[VERSIONING]
    changed, deleted = (root.latest, ZERO) if belongs_to(container, root) else (ZERO, root.latest)
    shard_id = collection_id(hasher(root.account, container), 1)
    return ContainerRecord(
        SHARDED_VERSION, root.account, container, shard_id, 1, ZERO, changed, deleted, 0, metadata
    )
