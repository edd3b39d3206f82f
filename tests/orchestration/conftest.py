"""What tests of stacks share."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.orchestration.heat_cloud import Heat, heat_cloud


@pytest.fixture
async def heat(tmp_path: Path) -> AsyncIterator[Heat]:
    """A cloud with a host."""
    async with heat_cloud(tmp_path) as opened:
        yield opened


@pytest.fixture
async def alone(tmp_path: Path) -> AsyncIterator[Heat]:
    """Stacks with nothing beside them but identity."""
    async with heat_cloud(tmp_path, has_hosts=False) as opened:
        yield opened
