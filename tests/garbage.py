"""Keeps the garbage collector away from imported modules, as Atoll's own processes do.

Otherwise each full collection walks a million objects that live for the whole run, which takes a
fifth of the time of a service's test.
"""

import gc
from collections.abc import Generator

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
