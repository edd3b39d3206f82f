"""Writes blocks that all differ, and names each one that comes back wrong.

Data in which blocks are equal cannot show that one was stored in the place of another, and one
write at a time cannot show that a buffer was reused too early. So fio writes random data here,
in random order, with mixed sizes and many writes in flight. Its output depends only on the seed,
so a second run against a plain file gives the expected image.

    blocks = Blocks(seed=1)
    blocks.write("nbd+unix:///vol?socket=/run/nbd.sock")  # or the Path of a file or device
    blocks.check(Path("exported.raw"))
"""

import functools
import os
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

BLOCK_BYTES = 4096
SIZE_BYTES = 64 << 20
WRITES_IN_FLIGHT = 32
WRITE_SIZES = "4k/35:12k/15:64k/25:132k/15:512k/7:1m/3"
"""Sizes and their shares in percent. The odd ones make writes straddle every larger boundary."""
DEADLINE_S = 300
_NAMED_MAX = 10

Target = Path | str
"""A file or block device, or the URI of an NBD export."""


@dataclass(frozen=True)
class Blocks:
    """The content of a disk, in which each block differs from all others, of any seed.

    Attributes:
        base: what the disk holds already. Only a scattered eighth of it is then overwritten.
    """

    seed: int
    size_bytes: int = SIZE_BYTES
    base: "Blocks | None" = None

    @property
    def data(self) -> bytes:
        """What a target holds after `write`, for paths that take a whole image."""
        return _image(self)

    def command(self, target: Target, *options: str) -> list[str]:
        """Return the fio command that writes the blocks and flushes them.

        `options` override the defaults: `--direct=0` writes through the page cache. Those that
        set the sizes or the queue depth would change the data.
        """
        if isinstance(target, Path):
            path = str(target).replace(":", r"\:")
            engine = ["--ioengine=libaio", "--direct=1", f"--filename={path}"]
        else:
            engine = ["--ioengine=nbd", f"--uri={target}"]
        return [
            *("fio", "--name=blocks", "--thread", "--rw=randwrite", "--end_fsync=1"),
            *(f"--size={self.size_bytes}", f"--iodepth={WRITES_IN_FLIGHT}"),
            *(f"--bssplit={WRITE_SIZES}", f"--blockalign={BLOCK_BYTES}"),
            *(f"--randseed={self.seed}", "--refill_buffers", "--scramble_buffers=0"),
            f"--io_size={self.size_bytes // 8 if self.base else self.size_bytes}",
            *engine,
            *options,
        ]

    def write(self, target: Target, *options: str) -> None:
        """Write the blocks to the start of a target. A missing file is created."""
        _run(self.command(target, *options))

    def check(self, source: Target | bytes, *earlier: "Blocks") -> None:
        """Fail unless a source starts with these blocks.

        `earlier` is what was written there before, so that the failure can name stale blocks.
        """
        actual = source if isinstance(source, bytes) else read(source, self.size_bytes)
        actual = actual[: self.size_bytes]
        assert len(actual) == self.size_bytes, f"read {len(actual)} of {self.size_bytes} bytes"
        if actual != self.data:
            raise AssertionError(self._describe(actual, earlier))

    def _describe(self, actual: bytes, earlier: "tuple[Blocks, ...]") -> str:
        origins = {bytes(BLOCK_BYTES): "zeros"}
        for old in filter(None, (*earlier, self.base)):
            for number, block in enumerate(split(old.data)):
                origins[block] = f"stale block {number} of seed {old.seed}"
        for number, block in enumerate(split(self.data)):
            origins[block] = f"block {number}"
        pairs = enumerate(zip(split(actual), split(self.data), strict=True))
        errors = [
            f"block {number} holds {origins.get(block, 'unknown data')}"
            for number, (block, expected) in pairs
            if block != expected
        ]
        total = self.size_bytes // BLOCK_BYTES
        return "\n".join([f"{len(errors)} of {total} blocks are wrong:", *errors[:_NAMED_MAX]])


def split(data: bytes) -> Iterator[bytes]:
    """Yield the blocks of an image."""
    return (data[start : start + BLOCK_BYTES] for start in range(0, len(data), BLOCK_BYTES))


def read(source: Target, size_bytes: int) -> bytes:
    """Read the start of a source from its storage, not from the page cache."""
    if not isinstance(source, Path):
        # To a pipe, nbdcopy would send one request at a time.
        with tempfile.NamedTemporaryFile() as copy:
            _run(["nbdcopy", source, copy.name])
            return copy.read(size_bytes)
    with source.open("rb") as file:
        os.fsync(file.fileno())  # The kernel drops only clean pages.
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        return file.read(size_bytes)


@functools.lru_cache(maxsize=3)
def _image(blocks: Blocks) -> bytes:
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "image")
        if blocks.base:
            path.write_bytes(blocks.base.data)
        blocks.write(path, "--ioengine=psync", "--direct=0", "--end_fsync=0")
        data = path.read_bytes()
    distinct = set(split(data)) - {bytes(BLOCK_BYTES)}
    assert len(distinct) * BLOCK_BYTES == blocks.size_bytes, "fio skipped or repeated a block"
    return data


def _run(command: list[str]) -> bytes:
    result = subprocess.run(command, capture_output=True, timeout=DEADLINE_S, check=False)
    assert result.returncode == 0, f"{command[0]} failed: {result.stderr.decode()}"
    return result.stdout
