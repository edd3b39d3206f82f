"""The index of a backup: which objects make up each chunk.

The index of a large volume is larger than a small change, so it is incremental too. It consists of
pages, which backups share, and a tail of recent entries. A later entry replaces an earlier one.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Final, NamedTuple, Protocol, TypeVar

import msgpack
import trio
from pydantic import TypeAdapter

from atoll.zstd import zstd
from storage.volume.errors import DamagedError
from storage.volume.increments.patches import STORED_FACTOR, live_keys
from storage.volume.waiting import gather

INDEX_VERSION: Final = 2
PAGE_BYTES: Final = 2**19
"""Before compression, which about halves it."""
HASH_BYTES: Final = 16
"""Of blocks, and in the names of patches and pages. The hash of a whole chunk has 32."""
HASHES_SUFFIX: Final = ".hashes"

A = TypeVar("A")
T = TypeVar("T")


class ChunkStore(Protocol):
    """Immutable objects that are named after their content.

    Attributes:
        is_remote: whether reads are slow and billed, so that block hashes are worth storing.
    """

    is_remote: bool

    async def hash(self, data: bytes) -> bytes:
        """Return the hash of some content."""

    def name(self, digest: bytes) -> str:
        """Return the name for a new object."""

    def has(self, name: str) -> bool:
        """Return whether an object exists, and a new backup may rely on it."""

    async def put(self, name: str, data: bytes) -> None:
        """Store an object, unless `has` is true."""

    async def get(self, name: str) -> bytes:
        """Return a verified object; raises DamagedError if it is missing or damaged."""


async def read_each(
    store: ChunkStore, read: Callable[[A], Awaitable[T]], items: Iterable[A]
) -> list[T]:
    """Read all items; concurrently if the store is remote."""
    return await gather(read, items) if store.is_remote else [await read(item) for item in items]


class Layer(NamedTuple):
    """An object with a whole chunk, or a patch.

    Attributes:
        blocks: how many the patch has; 0 for a whole chunk.
        has_hashes: whether a second object lists the hashes of its blocks.
    """

    name: str
    blocks: int = 0
    has_hashes: bool = False

    @property
    def objects(self) -> tuple[str, ...]:
        """The names of its objects."""
        return (self.name, self.name + HASHES_SUFFIX) if self.has_hashes else (self.name,)


class Entry(NamedTuple):
    """A chunk: zeroes, overwritten by each layer in turn.

    Attributes:
        digest: the hash of the result; empty if that is all zeroes.
        stamp: see `VolumeClient.stamps`; may be empty.
    """

    number: int
    digest: bytes = b""
    stamp: str = ""
    layers: tuple[Layer, ...] = ()


class Page(NamedTuple):
    """An object with entries, and the numbers of their chunks."""

    name: str
    numbers: Sequence[int]


_PART: Final = TypeAdapter(tuple[list[str], list[Entry]])


class BackupIndex(NamedTuple):
    """An index in memory. `tail` has the numbers of the entries that are in no page."""

    entries: Mapping[int, Entry]
    pages: Sequence[Page] = ()
    tail: Sequence[int] = ()

    @classmethod
    def of(cls, entries: Iterable[Entry]) -> BackupIndex:
        """Return an index without pages."""
        by_number = {entry.number: entry for entry in entries}
        return cls(by_number, (), list(by_number))

    @classmethod
    async def load(cls, store: ChunkStore, root: bytes) -> BackupIndex:
        """Read the index whose `encode` returned `root`; raises DamagedError."""
        names, tail = _decode(root)
        entries, pages = dict[int, Entry](), []
        for name, data in zip(names, await read_each(store, store.get, names), strict=True):
            page = {entry.number: entry for entry in _decode(data)[1]}
            pages.append(Page(name, list(page)))
            entries |= page
            await trio.lowlevel.checkpoint()
        entries |= {entry.number: entry for entry in tail}
        return cls(entries, pages, [entry.number for entry in tail])

    def encode(self) -> bytes:
        """Return the root: the names of the pages, and the tail."""
        return _encode([page.name for page in self.pages], [self.entries[n] for n in self.tail])

    def chunks(self) -> list[Entry]:
        """Return the entries that are not all zeroes, in order."""
        return sorted(entry for entry in self.entries.values() if entry.digest)

    def objects(self) -> set[str]:
        """Return the names of all objects that the backup needs."""
        layers = (layer for entry in self.entries.values() for layer in entry.layers)
        return {name for layer in layers for name in layer.objects} | {p.name for p in self.pages}

    async def successor(self, store: ChunkStore, current: Mapping[int, Entry]) -> BackupIndex:
        """Return the index of the next backup, and store its new pages."""
        entries = {**{number: Entry(number) for number in self.entries}, **current}
        changed = {n for n, entry in entries.items() if entry != self.entries.get(n)}
        tail = changed.union(self.tail)
        live = live_keys([page.numbers for page in self.pages], entries.keys() - tail)
        used = [(page, keys) for page, keys in zip(self.pages, live, strict=True) if keys]
        stored = sum(len(page.numbers) for page, _ in used)
        spare_bytes = sum(_size(entries[number]) for number in changed)
        for page, keys in sorted(used, key=lambda pair: len(pair[1]) / len(pair[0].numbers)):
            is_due = stored > STORED_FACTOR * len(entries) and spare_bytes > 0
            if is_due or not store.has(page.name):
                tail |= keys
                stored -= len(page.numbers)
                spare_bytes -= sum(_size(entries[number]) for number in keys)
        pages = [page for page, keys in used if not keys <= tail]
        numbers, size_bytes = [], 0
        for number in sorted(tail):
            numbers.append(number)
            size_bytes += _size(entries[number])
            if size_bytes >= PAGE_BYTES:
                data = _encode([], [entries[n] for n in numbers])
                pages.append(Page(store.name((await store.hash(data))[:HASH_BYTES]), numbers))
                await store.put(pages[-1].name, data)
                numbers, size_bytes = [], 0
        return BackupIndex(entries, pages, numbers)


def _size(entry: Entry) -> int:
    return len(msgpack.packb(entry))


def _encode(pages: Sequence[str], entries: Sequence[Entry]) -> bytes:
    return zstd.compress(msgpack.packb((pages, entries)))


def _decode(data: bytes) -> tuple[list[str], list[Entry]]:
    try:
        return _PART.validate_python(msgpack.unpackb(zstd.decompress(data)))
    except (ValueError, zstd.ZstdError) as error:
        raise DamagedError("the index is damaged") from error
