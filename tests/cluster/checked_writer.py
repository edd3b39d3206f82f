"""Runs in a guest: overwrites a disk without ever flushing, and checks what was acknowledged."""

import mmap
import os
import random
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

MARK = b"the plaintext of a guest"
BLOCK_BYTES, BLOCKS, WRITERS = 4096, 512, 4
SHARED = Path("/mnt")


def content(number, block):
    """Return what a write puts into one block of the disk."""
    stamp = MARK + number.to_bytes(4) + block.to_bytes(4)
    return stamp * (BLOCK_BYTES // len(stamp)) if number else bytes(BLOCK_BYTES)


def work(writer):
    """Use one part of the disk until told to stop; return the seconds of the slowest step."""
    disk = os.open("/dev/vda", os.O_RDWR | os.O_DIRECT)
    buffer, base = memoryview(mmap.mmap(-1, BLOCKS * BLOCK_BYTES)), writer * BLOCKS * BLOCK_BYTES
    rng, numbers, number, slowest_s = random.Random(writer), [0] * BLOCKS, 0, 0

    def expected(first, count):
        blocks = range(first, first + count)
        return b"".join(content(numbers[block], writer * BLOCKS + block) for block in blocks)

    def check(first, count):
        view = buffer[: count * BLOCK_BYTES]
        assert os.preadv(disk, [view], base + first * BLOCK_BYTES) == len(view)
        assert bytes(view) == expected(first, count)

    while not (SHARED / "stop").exists():
        for _ in range(10):
            start_s, count, number = time.monotonic(), rng.choice((1, 1, 1, 8, 80)), number + 1
            first, view = rng.randrange(BLOCKS - count), buffer[: count * BLOCK_BYTES]
            check(first, count)  # so no overwrite hides a loss
            numbers[first : first + count] = [number] * count
            view[:] = expected(first, count)
            assert os.pwrite(disk, view, base + first * BLOCK_BYTES) == len(view)
            slowest_s = max(slowest_s, time.monotonic() - start_s)
        with (SHARED / "progress").open("a") as progress:
            progress.write(".")
    check(0, BLOCKS)
    return slowest_s


if __name__ == "__main__":
    with ThreadPoolExecutor(WRITERS) as pool:
        (SHARED / "slowest").write_text(str(max(pool.map(work, range(WRITERS)))))
