"""Patches, which replace some blocks of a chunk: their format, and what a new one contains. No I/O.

8 bytes   ATOLLPAT
1 byte    the version
2 bytes   the number of blocks, little-endian
2 bytes   for each block: its number in the chunk
the rest  a value for each block: its data, or in a list of hashes, its hash
"""

from __future__ import annotations

import struct
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from storage.volume.errors import DamagedError

MAGIC: Final = b"ATOLLPAT\x01"
MERGE_FACTOR: Final = 12
"""A merge moves a block to a layer that is so many times larger, and so at most twice."""
STORED_FACTOR: Final = 2
"""Compaction starts when so many times the live content is stored."""


def encode_patch(values: Mapping[int, bytes]) -> bytes:
    """Return the object that stores values of equal length, by their block number."""
    numbers = sorted(values)
    table = struct.pack(f"<{len(numbers) + 1}H", len(numbers), *numbers)
    return b"".join([MAGIC, table, *(values[number] for number in numbers)])


def decode_patch(data: bytes, value_bytes: int) -> dict[int, bytes]:
    """Return the values of a patch, or raise DamagedError."""
    table = len(MAGIC) + 2
    count = int.from_bytes(data[len(MAGIC) : table], "little")
    if not data.startswith(MAGIC) or len(data) != table + count * (2 + value_bytes):
        raise DamagedError("an object of the backup is not a patch of version 1")
    numbers = struct.unpack_from(f"<{count}H", data, table)
    starts = range(table + 2 * count, len(data), value_bytes)
    return {n: data[at : at + value_bytes] for n, at in zip(numbers, starts, strict=True)}


def live_keys(layers: Sequence[Collection[int]], keys: Collection[int]) -> list[set[int]]:
    """Return for each layer, the oldest first, those of some keys that no later layer has."""
    remaining, live = set(keys), []
    for layer in reversed(layers):
        live.append(remaining.intersection(layer))
        remaining -= live[-1]
    return live[::-1]


def plan_patch(
    layers: Sequence[Collection[int]], changed: set[int], count: int, spare: int
) -> set[int]:
    """Return the blocks of a new patch: the changed ones, and others that make layers obsolete.

    Args:
        layers: the block numbers in each existing layer, the oldest first.
        count: the number of blocks in the chunk.
        spare: how many unchanged blocks may be stored again.
    """
    unchanged = set(range(count)) - changed
    pairs = zip(live_keys(layers, unchanged), map(len, layers), strict=True)
    used = [(live, size) for live, size in pairs if live]
    patch, size_max = set(changed), len(changed) + max(0, spare)

    # Bound the bytes of a restore. A layer that is too large to move at once shrinks gradually.
    used.sort(key=lambda layer: len(layer[0]) / layer[1])
    while len(patch) < size_max and sum(size for _, size in used) > STORED_FACTOR * count:
        patch.update(sorted(used.pop(0)[0])[: size_max - len(patch)])

    # Bound its requests, by size-tiered merging.
    merged = set(patch)
    for number, live in enumerate(sorted((live for live, _ in used), key=len), 2):
        merged |= live
        if len(merged) > size_max:
            break
        is_crowded = number == MERGE_FACTOR and len(used) >= 3 * MERGE_FACTOR
        if is_crowded or len(merged) >= MERGE_FACTOR * len(live):
            patch = set(merged)
    return patch
