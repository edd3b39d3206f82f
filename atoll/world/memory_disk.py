"""A disk in memory that distinguishes synced data from data that was only written.

`MemoryDisk.crash` loses bytes, names and removals that no sync has covered, as a power cut may.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, MutableMapping, Sequence
from contextlib import AbstractContextManager, closing, nullcontext
from dataclasses import dataclass, field
from pathlib import Path

from typing_extensions import Buffer

from atoll.world.interface import DiskError, DiskFullError, FileFeature, Random

SECTOR_BYTES = 512
_PAGE_BYTES = 4096


@dataclass(slots=True)
class _Content:
    """A file's bytes: as written, and as they would be after a power cut."""

    written: bytearray = field(default_factory=bytearray)
    synced: bytes | None = None
    pins: dict[MemoryFile, list[range]] = field(default_factory=dict, kw_only=True)

    @property
    def room_bytes(self) -> int:
        """What it takes on the disk."""
        return len(self.written)

    @property
    def on_disk(self) -> Buffer:
        """What a power cut would leave for certain."""
        return self.synced or b""

    def after_crash(self, rng: Random) -> _Content:
        """Return what a power cut leaves: what was synced, and maybe more of what follows."""
        if self.synced == bytes(self.written):
            return self
        torn = self.written[: rng.randrange(len(self.written) + 1)]
        left = max(self.synced or b"", bytes(torn), key=len)
        return _Content(bytearray(left), left)


@dataclass(slots=True)
class _Blocks(_Content):
    """The same of a file of blocks.

    Attributes:
        lasting: sector → what the disk has there, where that is not what was written last.
        forgotten: sectors that a failed sync did not write; no later one does.
        held: pages that take room.
    """

    lasting: dict[int, bytes] = field(default_factory=dict)
    forgotten: set[int] = field(default_factory=set)
    held: set[int] = field(default_factory=set)

    @property
    def room_bytes(self) -> int:
        """What it takes on the disk, less its holes."""
        return len(self.held) * _PAGE_BYTES

    @property
    def on_disk(self) -> bytearray:
        """What a power cut would leave for certain."""
        content = bytearray(self.written)
        for sector, data in self.lasting.items():
            content[sector * SECTOR_BYTES : (sector + 1) * SECTOR_BYTES] = data
        return content

    def change(self, offset: int, data: Buffer) -> None:
        """Write, and remember what the disk has in these sectors."""
        view = memoryview(data).cast("B")
        stop = offset + len(view)
        self.written += bytes(max(0, stop - len(self.written)))
        sectors = range(offset // SECTOR_BYTES, -(-stop // SECTOR_BYTES))
        old = bytes(self.written[sectors.start * SECTOR_BYTES : sectors.stop * SECTOR_BYTES])
        for sector, start in enumerate(range(0, len(old), SECTOR_BYTES), sectors.start):
            self.lasting.setdefault(sector, old[start : start + SECTOR_BYTES])
        if self.forgotten:
            self.forgotten.difference_update(sectors)
        self.written[offset:stop] = view

    def settle(self, *, failed: bool) -> None:
        """Bring to the disk what was written, or fail to, and forget that it was to be done."""
        if failed:
            self.forgotten |= set(self.lasting)
        else:
            self.lasting = {one: self.lasting[one] for one in self.forgotten}

    def undo(self, sectors: set[int]) -> None:
        """Have in these sectors what the disk has."""
        for sector in sectors:
            start = sector * SECTOR_BYTES
            self.written[start : start + SECTOR_BYTES] = self.lasting.pop(sector)
        self.forgotten -= sectors

    def after_crash(self, rng: Random) -> _Content:
        """Return what a power cut leaves: any of the sectors that were not synced."""
        lasting, held = dict(self.lasting), set(self.held)
        left = _Blocks(bytearray(self.written), None, lasting, set(self.forgotten), held)
        chance = rng.randrange(3) / 2  # none, some or all
        lost = {one for one in sorted(lasting) if one in left.forgotten or rng.random() < chance}
        left.undo(lost)
        left.lasting.clear()
        return left


class _Names(MutableMapping[Path, _Content]):
    """Files by path, grouped by folder, because most queries are about one folder."""

    def __init__(self) -> None:
        self._folders: dict[str, dict[str, _Content]] = {}
        self._size_bytes: int | None = None

    def __getitem__(self, path: Path) -> _Content:
        folder, name = _split(path)
        return self._folders.get(folder, _NO_FILES)[name]

    def __setitem__(self, path: Path, content: _Content) -> None:
        folder, name = _split(path)
        self._folders.setdefault(folder, {})[name] = content
        self.forget_size()

    def __delitem__(self, path: Path) -> None:
        folder, name = _split(path)
        files = self._folders.get(folder, _NO_FILES)
        del files[name]
        self.forget_size()
        if not files:
            del self._folders[folder]

    def __iter__(self) -> Iterator[Path]:
        for folder, files in self._folders.items():
            for name in files:
                yield Path(folder, name)

    def __len__(self) -> int:
        return sum(map(len, self._folders.values()))

    @property
    def size_bytes(self) -> int:
        """The size of all files. It is computed on demand, and only if a file has changed since."""
        if self._size_bytes is None:
            contents = (one for files in self._folders.values() for one in files.values())
            self._size_bytes = sum(one.room_bytes for one in contents)
        return self._size_bytes

    def forget_size(self) -> None:
        """Note that a file has changed."""
        self._size_bytes = None

    def inside(self, folder: Path) -> list[str]:
        """Return the sorted names in a folder."""
        return sorted(self._folders.get(str(folder), ()))


_NO_FILES: dict[str, _Content] = {}


def _split(path: Path) -> tuple[str, str]:
    """Do as `os.path.split` does, in a fifth of the time."""
    folder, slash, name = str(path).rpartition("/")
    return folder or slash, name


class MemoryFile:
    """An open file in memory."""

    def __init__(self, disk: MemoryDisk, content: _Content, path: Path) -> None:
        self._disk = disk
        self._content = content
        self._path = path
        self._is_named = False
        self._is_open = True
        disk.open_files += 1

    def write(self, data: Buffer, /) -> None:
        """Append all of the data."""
        self._disk.before("write", self._path)
        view = memoryview(data).cast("B")
        room = self._disk.free_bytes(self._path)
        if not self._is_named:
            room -= len(self._content.written)  # the disk does not count these bytes yet
        if len(view) > room:
            raise DiskFullError("write", self._path, "no space left")
        self._content.written += view
        if self._is_named:
            self._disk.files.forget_size()

    def avoid_cache(self) -> None:
        """Do nothing: memory has no cache."""

    def flush_soon(self) -> None:
        """Do nothing: memory needs no write-back."""

    def sync(self) -> None:
        """Make all writes durable."""
        self._disk.before("sync", self._path)
        self._content.synced = bytes(self._content.written)

    def link(self, path: Path) -> None:
        """Give an unnamed file its name."""
        self._disk.before("link", path)
        if path in self._disk.files:
            raise FileExistsError(path)
        self._disk.files[path] = self._content
        self._is_named = True

    def read_into(self, buffer: Buffer, offset: int, *, wait: bool = True) -> int:
        """Fill the buffer from the offset."""
        if not (wait or self._disk.is_cached(self._path)):
            raise BlockingIOError
        self._disk.before("read", self._path)
        view = memoryview(buffer).cast("B")
        data = self._content.written[offset : offset + len(view)]
        view[: len(data)] = data
        return len(data)

    def pin(self, offset: int, size_bytes: int) -> None:
        """Note that a range is in use."""
        self._content.pins.setdefault(self, []).append(range(offset, offset + size_bytes))

    def size(self) -> int:
        """Return the size in bytes."""
        return len(self._content.written)

    def close(self) -> None:
        """Note that the file is closed."""
        self._disk.open_files -= self._is_open
        self._is_open = False
        self._content.pins.pop(self, None)


class MemoryBlockFile(MemoryFile):
    """An open file of blocks in memory."""

    def __init__(self, disk: MemoryDisk, content: _Blocks, path: Path) -> None:
        super().__init__(disk, content, path)
        self._blocks = content

    def write_at(self, pieces: Sequence[Buffer], offset: int) -> None:
        """Write the buffers one behind the other, up to the sector where a fault strikes."""
        data = b"".join(pieces)
        if offset > len(self._blocks.written):
            raise ValueError(f"{self._path} ends before {offset}")
        try:
            self._disk.before("write", self._path)
        except DiskError:
            self._blocks.change(offset, data[: len(data) // SECTOR_BYTES // 2 * SECTOR_BYTES])
            raise
        pages = set(range(offset // _PAGE_BYTES, -(-(offset + len(data)) // _PAGE_BYTES)))
        if pages := pages - self._blocks.held:
            if len(pages) * _PAGE_BYTES > self._disk.free_bytes(self._path):
                raise DiskFullError("write", self._path, "no space left")
            self._blocks.held |= pages
            self._disk.files.forget_size()
        self._blocks.change(offset, data)

    def sync(self) -> None:
        """Make all writes durable. What a failed sync did not write, no later one writes."""
        try:
            self._disk.before("sync", self._path)
        except DiskError:
            self._blocks.settle(failed=True)
            raise
        self._blocks.settle(failed=False)

    def write_uncached(self, data: memoryview, offset: int) -> None:
        """Write as usual: memory has no cache."""
        self.write_at([data], offset)

    def sync_bulk(self, offset: int, size_bytes: int) -> None:
        """Sync."""
        self.sync()

    def start_write_back(self) -> None:
        """Do nothing: memory needs no write-back."""

    def free(self, offset: int, size_bytes: int) -> None:
        """Give whole pages back, and have zeroes there."""
        self._disk.before("free", self._path)
        self._blocks.change(offset, bytes(size_bytes))
        first, last = -(-offset // _PAGE_BYTES), (offset + size_bytes) // _PAGE_BYTES
        self._blocks.held -= set(range(first, last))
        self._disk.files.forget_size()

    def is_pinned(self, offset: int, size_bytes: int) -> bool:
        """Return whether an open file has pinned any byte of a range."""
        pins = (pin for some in self._blocks.pins.values() for pin in some)
        return any(pin.start < offset + size_bytes and offset < pin.stop for pin in pins)

    def held_bytes(self) -> int:
        """Return the size of the pages that it holds."""
        return self._blocks.room_bytes

    def supports_hard_links(self) -> bool:
        """Return true."""
        return True

    def descriptor(self) -> int | None:
        """Return none."""
        return None


def _no_fault(operation: str, path: Path) -> None:
    return


@dataclass(slots=True)
class _Platter:
    size_bytes: int
    files: _Names = field(default_factory=_Names)
    durable: _Names = field(default_factory=_Names)
    flags: set[str] = field(default_factory=set)


class MemoryDisk:
    """Files in memory.

    Args:
        size_bytes: the capacity of the disk.

    Attributes:
        before: called before each operation with its name and path; it raises to make the operation
            fail.
        open_files: files that are not closed yet.
    """

    def __init__(self, size_bytes: int = 1 << 30) -> None:
        self._platter = _Platter(size_bytes)
        self.before: Callable[[str, Path], None] = _no_fault
        self.is_cached: Callable[[Path], bool] = lambda _: True
        self.open_files = 0

    def seen_by(self, before: Callable[[str, Path], None]) -> MemoryDisk:
        """Return the same disk as seen by another process, with separate fault injection."""
        view = MemoryDisk()
        view._platter = self._platter
        view.before = before
        return view

    @property
    def files(self) -> _Names:
        """The files as processes see them."""
        return self._platter.files

    @property
    def durable(self) -> MutableMapping[Path, _Content]:
        """The names that a sync of their folder has covered, with their content."""
        return self._platter.durable

    @property
    def size_bytes(self) -> int:
        """The capacity of the disk. It may be changed, even to less than is in use."""
        return self._platter.size_bytes

    @size_bytes.setter
    def size_bytes(self, size_bytes: int) -> None:
        self._platter.size_bytes = size_bytes

    def crash(self, rng: Random, keep: Callable[[Path], bool] = lambda _: True) -> None:
        """Lose unsynced changes, each with a probability of one half.

        Args:
            rng: decides what is lost.
            keep: selects the paths on the disk that lost its power.
        """
        for path in sorted({*self.files, *self.durable}):
            if not keep(path):
                continue
            seen, lasting = self.files.get(path), self.durable.get(path)
            if seen is not lasting and rng.random() < 0.5:
                if lasting is None:
                    del self.files[path]
                else:
                    self.files[path] = lasting
        for path, content in self.files.items():
            if keep(path) and (left := content.after_crash(rng)) is not content:
                self.files[path] = left
        self._platter.flags.clear()
        self.durable.clear()
        self.durable.update(self.files)

    def make_folder(self, path: Path, inner: Sequence[str] = ()) -> None:
        """Do nothing: folders need not be created."""
        self.before("make", path)

    def entries(self, folder: Path) -> list[str]:
        """Return the sorted names in a folder."""
        self.before("list", folder)
        return self._platter.files.inside(folder)

    def create(self, folder: Path) -> MemoryFile:
        """Open a new unnamed file."""
        self.before("create", folder)
        return MemoryFile(self, _Content(), folder)

    def open(self, path: Path) -> MemoryFile:
        """Open a file for reading."""
        self.before("open", path)
        content = self.files.get(path)
        if content is None:
            raise FileNotFoundError(path)
        if isinstance(content, _Blocks):
            return MemoryBlockFile(self, content, path)
        return MemoryFile(self, content, path)

    def read_range(self, path: Path, offset: int, size_bytes: int) -> bytes:
        """Return bytes of a file."""
        buffer = bytearray(size_bytes)
        with closing(self.open(path)) as file:
            return bytes(buffer[: file.read_into(buffer, offset)])

    def create_blocks(self, folder: Path, size_bytes: int) -> MemoryBlockFile:
        """Open a new unnamed file of zeroes."""
        self.before("create", folder)
        if size_bytes > self.free_bytes(folder):
            raise DiskFullError("reserve room in", folder, "no space left")
        held = set(range(-(-size_bytes // _PAGE_BYTES)))
        return MemoryBlockFile(self, _Blocks(bytearray(size_bytes), held=held), folder)

    def open_blocks(self, path: Path) -> MemoryBlockFile:
        """Open a file of blocks."""
        self.before("open", path)
        content = self.files.get(path)
        if content is None:
            raise FileNotFoundError(path)
        if not isinstance(content, _Blocks):
            raise TypeError(f"{path} is no file of blocks")
        return MemoryBlockFile(self, content, path)

    def unlink(self, path: Path) -> None:
        """Remove a file."""
        self.before("unlink", path)
        self.files.pop(path, None)

    def rename(self, source: Path, target: Path) -> None:
        """Move a file."""
        self.before("rename", source)
        if source not in self.files:
            raise FileNotFoundError(source)
        self.files[target] = self.files.pop(source)

    def sync_folder(self, folder: Path) -> None:
        """Make the folder's entries durable."""
        self.before("sync", folder)
        files, durable = self._platter.files, self._platter.durable
        for name in {*files.inside(folder), *durable.inside(folder)}:
            path = folder / name
            if path in files:
                durable[path] = files[path]
            else:
                del durable[path]

    def replace(self, path: Path, data: bytes) -> None:
        """Write a small file whole, durably."""
        self.before("replace", path)
        if len(data) > self.free_bytes(path):
            raise DiskFullError("replace", path, "no space left")
        content = _Content(bytearray(data), data)
        self.files[path] = self.durable[path] = content

    def locked(self, folder: Path) -> AbstractContextManager[None]:
        """Do nothing: simulated processes do not take turns inside a blocking function."""
        return nullcontext()

    def set_flag(self, name: str, is_set: bool) -> None:
        """Set or clear a flag. No fault of the disk affects this."""
        if is_set:
            self._platter.flags.add(name)
        else:
            self._platter.flags.discard(name)

    def has_flag(self, name: str) -> bool:
        """Return whether a flag is set."""
        return name in self._platter.flags

    def missing_features(self, path: Path) -> dict[FileFeature, str]:
        """Return none."""
        return {}

    def total_bytes(self, path: Path) -> int:
        """Return the size of the disk."""
        return self.size_bytes

    def file_system(self, path: Path) -> int:
        """Return a number that no other disk has."""
        return id(self._platter)

    def misses(self) -> int:
        """Return 0: all is in memory."""
        return 0

    def free_bytes(self, path: Path) -> int:
        """Return how many bytes can still be written."""
        return max(0, self.size_bytes - self._platter.files.size_bytes)
