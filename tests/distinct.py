"""Test data in which no block, part or range equals another.

With `b"x" * n`, zeros or a short pattern, a test passes although a block was misplaced.
"""

from blake3 import blake3


def distinct_bytes(size_bytes: int, seed: object = 0, offset: int = 0) -> bytes:
    """Return a range of an endless pseudo-random stream. Each seed has a stream of its own."""
    return blake3(repr(seed).encode()).digest(size_bytes, seek=offset)
