"""Identity in this process, with its API to be asked without a socket."""

from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest

from tests.identity.identity_cloud import IdentityCloud, open_cloud


@pytest.fixture
async def cloud(tmp_path: Path) -> AsyncIterator[IdentityCloud]:
    """Identity with what it has from its first start, on SQLite."""
    async with open_cloud(tmp_path) as cloud:
        yield cloud


@pytest.fixture
async def any_cloud(tmp_path: Path, database_url: str) -> AsyncIterator[IdentityCloud]:
    """The same on SQLite and on PostgreSQL."""
    async with open_cloud(tmp_path, {"database.url": database_url}) as cloud:
        yield cloud


@pytest.fixture
def open_with(tmp_path: Path) -> Callable[..., object]:
    """Opens identity with settings of a test's own."""
    return lambda **settings: open_cloud(
        tmp_path, {f"identity.{name}": value for name, value in settings.items()}
    )
