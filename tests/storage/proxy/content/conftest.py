"""The store that the tests of this folder read from."""

import pytest

from tests.storage.proxy.content.stage import open_stage


@pytest.fixture
async def stage(tmp_path):
    async with open_stage(tmp_path) as opened:
        yield opened
