"""Stores the chunks of a backup as patches of its parent's, and reads them back.

Each changed byte earns a credit of `SENT_FACTOR` bytes. What the change itself does not use pays
for compaction, which keeps a restore cheap however many backups came before.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from blake3 import blake3

from native.volume import BLOCK_BYTES
from storage.volume.errors import DamagedError
from storage.volume.increments.index import (
    HASH_BYTES,
    HASHES_SUFFIX,
    BackupIndex,
    ChunkStore,
    Entry,
    Layer,
    read_each,
)
from storage.volume.increments.patches import decode_patch, encode_patch, live_keys, plan_patch

SENT_FACTOR: Final = 4
CREDIT_BYTES: Final = 2**18
"""That each backup starts with. The rest of its 1 MiB is for the root and one page of its index."""
BLOCK_COST_BYTES: Final = BLOCK_BYTES + HASH_BYTES + 4
ENTRY_COST_BYTES: Final = 400
LAYER_COST_BYTES: Final = 44
"""In the index, where an entry is stored once and moved at most once on average."""
LAYERS_MAX: Final = 64
READ_FACTOR_MAX: Final = 4
"""Beyond these limits on the cost of restoring it, a chunk is stored whole, even without credit."""
HASHED_BLOCKS_MIN: Final = 9
"""A smaller layer has no list of hashes, because it costs little more to read the layer itself."""

_Blocks = Mapping[int, bytes]


class ChunkWriter:
    """Stores the chunks of one backup. Methods raise as those of the store.

    Args:
        parent: None for a first or full backup, which stores whole chunks.
        uses_patches: if false, only what version 1 of the formats can describe is stored.
    """

    def __init__(
        self, store: ChunkStore, parent: BackupIndex | None, *, uses_patches: bool
    ) -> None:
        self.entries: dict[int, Entry] = {}
        self._store = store
        self._parent = parent or BackupIndex({})
        self._is_incremental = uses_patches and parent is not None
        self._uses_patches = uses_patches
        self._credit_bytes = CREDIT_BYTES
        self._by_digest = {e.digest: e for e in self._parent.chunks() if self._is_reusable(e)}

    def reuse(self, number: int, stamp: str) -> bool:
        """Take a chunk from the parent if its stamp is unchanged; otherwise it must be added."""
        old = self._parent.entries.get(number)
        if old and stamp and old.stamp == stamp and self._is_reusable(old):
            self.entries[number] = old
        return number in self.entries

    async def add(self, number: int, stamp: str, data: bytes) -> None:
        """Store a chunk; empty data stands for zeroes."""
        if not data:
            if stamp:
                self.entries[number] = Entry(number, stamp=stamp)
            return
        digest, old = await self._store.hash(data), self._parent.entries.get(number, Entry(number))
        twin = old if old.digest == digest else self._by_digest.get(digest)
        name, layers = self._store.name(digest), tuple[Layer, ...]()
        if twin and self._is_reusable(twin):
            layers = twin.layers
        elif self._is_incremental and not self._store.has(name):
            is_repair = twin and _is_whole(twin)  # the same object again repairs older backups
            layers = () if is_repair else await self._patch(old.layers, _split(data))
        layers = layers or (await self._put(Layer(name), data),)
        self.entries[number] = Entry(number, digest, stamp, layers)

    async def finish(self) -> BackupIndex:
        """Return the index, and store its pages."""
        if not self._uses_patches:
            return BackupIndex.of(self.entries.values())
        return await self._parent.successor(self._store, self.entries)

    def _is_reusable(self, entry: Entry) -> bool:
        return all(map(self._has, entry.layers)) and (self._uses_patches or _is_whole(entry))

    def _has(self, layer: Layer) -> bool:
        return all(map(self._store.has, layer.objects))

    async def _patch(self, layers: Sequence[Layer], blocks: _Blocks) -> tuple[Layer, ...]:
        """Store a patch and return the new layers; return none if a whole chunk is better."""
        hashes = await read_each(self._store, self._read_hashes, layers)
        previous = {number: digest for layer in hashes for number, digest in layer.items()}
        changed = {n for n, digest in _hashes(blocks).items() if digest != previous.get(n, _ZEROES)}
        self._credit_bytes += SENT_FACTOR * BLOCK_BYTES * len(changed)
        self._credit_bytes -= ENTRY_COST_BYTES + LAYER_COST_BYTES * len(layers)
        spare = self._credit_bytes // BLOCK_COST_BYTES - len(changed)
        patch = plan_patch(hashes, changed, len(blocks), spare)
        live = live_keys(hashes, blocks.keys() - patch)
        kept = [layer for layer, keys in zip(layers, live, strict=True) if keys]
        stored = len(patch) + sum(layer.blocks or len(blocks) for layer in kept)
        is_too_costly = len(kept) >= LAYERS_MAX or stored > READ_FACTOR_MAX * len(blocks)
        if is_too_costly or 2 * len(changed) >= len(blocks):
            self._credit_bytes -= BLOCK_COST_BYTES * len(blocks)
            return ()
        if patch:
            self._credit_bytes -= BLOCK_COST_BYTES * len(patch)
            data = encode_patch({number: blocks[number] for number in patch})
            name = self._store.name((await self._store.hash(data))[:HASH_BYTES])
            kept.append(await self._put(Layer(name, len(patch)), data))
        return tuple(kept)

    async def _read_hashes(self, layer: Layer) -> _Blocks:
        """Return the hash of each block. An unusable layer has none, and so is replaced."""
        if not self._has(layer):
            return {}
        try:
            if layer.has_hashes:
                return decode_patch(await self._store.get(layer.name + HASHES_SUFFIX), HASH_BYTES)
            return _hashes(_blocks(layer, await self._store.get(layer.name)))
        except DamagedError:
            return {}

    async def _put(self, layer: Layer, data: bytes) -> Layer:
        await self._store.put(layer.name, data)
        is_large = len(data) >= HASHED_BLOCKS_MIN * BLOCK_BYTES
        if not (is_large and self._uses_patches and self._store.is_remote):
            return layer
        hashes = encode_patch(_hashes(_blocks(layer, data)))
        await self._store.put(layer.name + HASHES_SUFFIX, hashes)
        return layer._replace(has_hashes=True)


async def read_chunk(store: ChunkStore, entry: Entry, size_bytes: int) -> bytes:
    """Return a verified chunk, or raise DamagedError."""
    objects = await read_each(store, store.get, [layer.name for layer in entry.layers])
    if objects and _is_whole(entry):
        return objects[0]
    blocks: dict[int, bytes] = {}
    for layer, data in zip(entry.layers, objects, strict=True):
        blocks |= _blocks(layer, data)
    zeroes, count = bytes(BLOCK_BYTES), -(-size_bytes // BLOCK_BYTES)
    data = b"".join(blocks.get(number, zeroes) for number in range(count))[:size_bytes]
    if await store.hash(data) != entry.digest:
        raise DamagedError(f"the chunk {entry.digest.hex()} does not match its patches")
    return data


def _is_whole(entry: Entry) -> bool:
    return all(layer.name.endswith(entry.digest.hex()) for layer in entry.layers)


def _blocks(layer: Layer, data: bytes) -> _Blocks:
    return decode_patch(data, BLOCK_BYTES) if layer.blocks else _split(data)


def _split(data: bytes) -> _Blocks:
    starts = enumerate(range(0, len(data), BLOCK_BYTES))
    return {n: data[at : at + BLOCK_BYTES].ljust(BLOCK_BYTES, b"\0") for n, at in starts}


def _hashes(blocks: _Blocks) -> _Blocks:
    return {number: blake3(block).digest(HASH_BYTES) for number, block in blocks.items()}


_ZEROES: Final = blake3(bytes(BLOCK_BYTES)).digest(HASH_BYTES)
