"""Objects that services lend to volumes. Such an object is deleted by the last who needs it.

    CONTAINER/NAME/to/FAMILY     volumes read the object
    CONTAINER/NAME/discarded     its owner needs it no longer

Each side changes its own mark first, and then looks for those of the other. Everything can be
repeated, and raises as `atoll.object_store.Account`.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Final

from atoll.object_store import Account

CONTAINER: Final = "loans"


async def borrow(account: Account, container: str, name: str, family: str) -> bool:
    """Ask for an object. If this returns true and it is there afterwards, it stays."""
    await account.write(CONTAINER, f"{container}/{name}/to/{family}", _mark())
    return not await _has(account, f"{container}/{name}/discarded")


async def give_back(account: Account, container: str, name: str, family: str) -> None:
    """End a loan, also one that was refused."""
    await account.delete(CONTAINER, f"{container}/{name}/to/{family}")
    if await _has(account, f"{container}/{name}/discarded"):
        await _delete_unless_lent(account, container, name)


async def discard(account: Account, container: str, name: str) -> None:
    """Have an object deleted, now or when its last loan ends. Its name is never written again."""
    await account.write(CONTAINER, f"{container}/{name}/discarded", _mark())
    await _delete_unless_lent(account, container, name)


async def _delete_unless_lent(account: Account, container: str, name: str) -> None:
    if not await _has(account, f"{container}/{name}/to/"):
        await account.delete(container, name)
        await account.delete(CONTAINER, f"{container}/{name}/discarded")


async def _has(account: Account, prefix: str) -> bool:
    return bool(await account.list(CONTAINER, prefix=prefix, limit=1))


async def _mark() -> AsyncIterator[bytes]:
    yield b"-"
