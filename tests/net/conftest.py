"""What tests of networks share."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.net.neutron import Neutron, neutron


@pytest.fixture
async def cloud(tmp_path: Path) -> AsyncIterator[Neutron]:
    async with neutron(tmp_path) as opened:
        yield opened
