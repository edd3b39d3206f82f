"""The spool: files with the log lines that are not in a bucket yet. They survive their worker.

A file has a magic and a version, then a frame for each second in which there were lines: length,
checksum, and a msgpack list of (account, bucket, day, lines). Files are written but not synced, so
they survive the process, but not a power cut.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import msgpack
import trio
import xxhash

from atoll.log import get_logger
from atoll.world import DiskError, File, World

MAGIC = b"ATOLLAL\x01"
_FRAME = struct.Struct(">IQ")
_NAME_BYTES = 8
log = get_logger(part="access-logs")


class Source(NamedTuple):
    """A logged bucket, and the day of the logged requests."""

    account: str
    bucket: str
    day: str


Batch = tuple[Source, bytes]
"""A bucket with its lines, joined."""


class Spool:
    """The files of one worker.

    Args:
        world: provides disk and random numbers.
        folder: the folder of all workers' files.
        index: the worker's index.
        workers: the number of workers. The first worker takes over the files of workers that no
            longer exist.
    """

    def __init__(self, world: World, folder: Path, index: int = 0, workers: int = 1) -> None:
        self._disk = world.disk
        self._threads = world.threads
        self._random = world.random
        self._folder = folder
        self._index = index
        self._workers = workers
        self._file: File | None = None
        self._closed: list[Path] = []
        self._path = folder
        self._lock = trio.Lock()

    async def recover(self) -> list[Batch]:
        """Return the lines that earlier processes of this worker left.

        `settle` deletes their files.
        """
        async with self._lock:
            try:
                return await self._threads.run(self._recover)
            except DiskError as error:
                log.error("access logs not recovered", reason=str(error))
                return []

    async def append(self, batches: Sequence[Batch]) -> None:
        """Write lines, if there are any. On cancel: they are written first.

        If the disk fails, the lines are still in the worker's memory.
        """
        async with self._lock:
            await self._append(batches)

    async def rotate(self, batches: Sequence[Batch]) -> list[Path]:
        """Write the last lines of a file and close it; return all closed files."""
        async with self._lock:
            await self._append(batches)
            self._end_file()
            closed, self._closed = self._closed, []
            return closed

    async def settle(self, paths: Iterable[Path]) -> None:
        """Delete files whose lines are in their buckets, or were given up."""
        for path in paths:
            try:
                await self._threads.run(self._disk.unlink, path)
            except DiskError as error:
                log.error("access logs may be written twice", reason=str(error))

    def _recover(self) -> list[Batch]:
        self._disk.make_folder(self._folder)
        found: list[Batch] = []
        for name in self._disk.entries(self._folder):
            owner = name.partition("-")[0]
            if owner.isdigit() and self._takes(int(owner)):
                path = self._folder / name
                try:
                    found += unpack(self._read(path))
                except DiskError as error:  # the file stays for the worker's next start
                    log.error("access logs not recovered", reason=str(error))
                else:
                    self._closed.append(path)
        return found

    def _takes(self, owner: int) -> bool:
        return owner == self._index or (self._index == 0 and owner >= self._workers)

    def _read(self, path: Path) -> bytes:
        file = self._disk.open(path)
        try:
            data = bytearray(file.size())
            file.read_into(data, 0)
            return bytes(data)
        finally:
            file.close()

    async def _append(self, batches: Sequence[Batch]) -> None:
        if not batches:
            return
        try:
            await self._threads.run(self._write, pack(batches))
        except DiskError as error:
            self._end_file()  # an incomplete frame would hide later ones
            log.error("access logs not spooled", reason=str(error))

    def _end_file(self) -> None:
        if self._file is not None:
            self._file.close()
            self._closed.append(self._path)
            self._file = None

    def _write(self, frame: bytes) -> None:
        if self._file is None:
            self._path = self._folder / f"{self._index}-{self._random.randbytes(_NAME_BYTES).hex()}"
            self._file = self._disk.create(self._folder)
            self._file.link(self._path)
            frame = MAGIC + frame
        self._file.write(frame)


def pack(batches: Iterable[Batch]) -> bytes:
    """Encode a frame."""
    body: bytes = msgpack.packb([(*source, lines) for source, lines in batches])
    return _FRAME.pack(len(body), xxhash.xxh3_64_intdigest(body)) + body


def unpack(data: bytes) -> Iterator[Batch]:
    """Yield the batches in a file.

    Stop at an incomplete frame, left by a worker that was killed.
    """
    if not data.startswith(MAGIC):
        return
    place = len(MAGIC)
    while place + _FRAME.size <= len(data):
        length, digest = _FRAME.unpack_from(data, place)
        body = data[place + _FRAME.size : place + _FRAME.size + length]
        if len(body) < length or xxhash.xxh3_64_intdigest(body) != digest:
            return
        for account, bucket, day, lines in msgpack.unpackb(body):
            yield Source(account, bucket, day), lines
        place += _FRAME.size + length
