"""Locks by name. `atoll.saga.locks` has those between processes."""

from __future__ import annotations

from contextlib import AbstractAsyncContextManager
from typing import Protocol
from weakref import WeakValueDictionary

import trio


class NamedLocks(Protocol):
    """A lock for each name, as in `async with locks[project_id]`."""

    def __getitem__(self, name: str) -> AbstractAsyncContextManager[None]: ...


class Locks:
    """Locks within one process. Each exists only while somebody has it or waits for it."""

    def __init__(self) -> None:
        self._locks: WeakValueDictionary[str, trio.Lock] = WeakValueDictionary()

    def __getitem__(self, name: str) -> trio.Lock:
        return self._locks.setdefault(name, trio.Lock())
