"""Remembers the results of pure functions that simulated processes call over and over.

A cache must never change a run: it holds only what follows from its key, and skips no step at which
a fault could happen.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import lru_cache
from pathlib import PurePath
from typing import Any

from ring.builder import Builder
from ring.table import Table
from storage.simulation.patches import Patch, Real

ENTRIES_MAX = 16_384
_tables: dict[object, Table] = {}
_join = lru_cache(ENTRIES_MAX, typed=True)(PurePath.__truediv__)


@contextmanager
def cached() -> Iterator[None]:
    """Use the caches while the context is open."""
    paths: Any = PurePath
    paths.__truediv__ = lambda path, name: _join(path, name)
    try:
        with Patch(Builder, "_move", _move).applied():
            yield
    finally:
        paths.__truediv__ = _join.__wrapped__


def _move(real: Real, builder: Builder, root: Any, slots: int, is_open: Any, shuffler: Any) -> Any:
    """Most rings of a cluster are equal, and operators repeat commands that have failed."""
    ring = builder.table.tobytes(), builder.power, builder.devices, builder.overload
    key = ring, slots, is_open.tobytes(), shuffler._state
    if key not in _tables:
        if len(_tables) >= ENTRIES_MAX:
            _tables.clear()
        _tables[key] = real(builder, root, slots, is_open, shuffler)
    return _tables[key].copy()
