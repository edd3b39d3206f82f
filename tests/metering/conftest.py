"""A cloud that counts, in the test's own process."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from metering.declaration import SERVICE
from tests.identity.identity_cloud import IdentityCloud, open_cloud


@pytest.fixture
async def cloud(tmp_path: Path) -> AsyncIterator[IdentityCloud]:
    """Identity, the store, and metering."""
    async with open_cloud(tmp_path, metering=SERVICE) as cloud:
        yield cloud
