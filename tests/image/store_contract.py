"""What every store of images has to do."""

import random
from collections.abc import AsyncIterator, Awaitable, Callable

import pytest

from atoll.failures import InvalidError, NotFoundError, UnavailableError
from image.stores.interface import Store

DATA = random.Random(5).randbytes(2**22) + bytes(2**22) + b"the end"
"""More than one part of any store, with a hole."""


async def pieces(data: bytes, *, breaks: bool = False) -> AsyncIterator[bytes]:
    for start in range(0, len(data), 999_983):
        yield data[start : start + 999_983]
    if breaks:
        raise InvalidError("broken")


async def read(store: Store, name: str, start: int, stop: int) -> bytes:
    found = bytearray()

    async def keep(data: bytes | memoryview) -> None:
        found.extend(data)

    await store.read(name, start, stop, keep)
    return bytes(found)


async def try_reading(store: Store, name: str) -> None:
    """Read `DATA`, which a store has under a name."""
    for start, stop in ((0, len(DATA)), (0, 1), (2**22 - 5, 2**23 + 3), (len(DATA) - 1, len(DATA))):
        is_same = await read(store, name, start, stop) == DATA[start:stop]
        assert is_same, (start, stop)
    with pytest.raises((NotFoundError, UnavailableError)):
        await read(store, f"{name}-not", 0, 1)

    async def leave(_data: object) -> None:
        raise InvalidError("the reader left")

    with pytest.raises(InvalidError, match="left"):
        await store.read(name, 0, len(DATA), leave)


async def try_store(store: Store, held: Callable[[], Awaitable[list[object]]]) -> None:
    """Write, read and delete; `held` returns what is really there, unfinished things too."""
    with pytest.raises(InvalidError, match="broken"):
        await store.write("cut", pieces(DATA, breaks=True), None)
    await store.delete("cut")
    assert await held() == []
    await store.write("empty", pieces(b""), None)
    await store.write("a", pieces(DATA), len(DATA))
    await store.write("ab", pieces(DATA), None)
    assert len(await held()) == 3
    for name in ("a", "ab"):
        await try_reading(store, name)
        await store.delete(name)
        with pytest.raises(NotFoundError):
            await read(store, name, 0, 1)
    for _ in range(2):
        await store.delete("empty")
    assert await held() == []
