"""Keeps the garbage collector away from imported modules, as Atoll's own processes do.

Otherwise each full collection walks a million objects that live for the whole run, which takes a
fifth of the time of a service's test.
"""

import gc
from collections.abc import Generator, Iterator
from contextlib import contextmanager

import pytest

ALLOCATIONS_PER_COLLECTION = 20_000


def pytest_configure() -> None:
    gc.set_threshold(ALLOCATIONS_PER_COLLECTION)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


@pytest.fixture(scope="module", autouse=True)
def _caches_are_frozen() -> None:
    """Earlier files leave parsed sources and SQL statements, which each simulation would walk."""
    gc.collect()
    gc.freeze()


@contextmanager
def left_in_cycles() -> Iterator[list[object]]:
    """Yield a list that ends up with the objects of the block that only a collection would free."""
    found: list[object] = []
    gc.collect()
    gc.disable()
    try:
        yield found
        gc.set_debug(gc.DEBUG_SAVEALL)
        gc.collect()
        found += gc.garbage
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
        gc.enable()
