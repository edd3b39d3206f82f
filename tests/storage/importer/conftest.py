"""Fixtures of the tests of imports."""

from collections.abc import AsyncIterator

import pytest

from tests.storage.importer.migration import Migration, migration


@pytest.fixture
async def both() -> AsyncIterator[Migration]:
    """A source, and a store with one replica that imports from it."""
    async with migration() as opened:
        yield opened
