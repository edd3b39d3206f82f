"""What tests of volumes share."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.volume.cinder import Cinder, cinder


@pytest.fixture
async def cloud(tmp_path: Path) -> AsyncIterator[Cinder]:
    async with cinder(tmp_path) as opened:
        yield opened
