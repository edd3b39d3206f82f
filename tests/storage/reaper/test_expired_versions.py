"""An expired version gets one delete marker, which replaces no data."""

from unittest.mock import AsyncMock

import pytest
import trio

from atoll.world import wall_s
from storage.model.container import VERSIONING
from storage.model.object import NULL_VERSION
from storage.proxy.engine import Attributes, BytesBody, Versioning
from storage.reaper.due import settle_due
from storage.writer.client import CommitUnknownError
from tests.distinct import distinct_bytes
from tests.storage.proxy.moving_env import ACCOUNT, CONTAINER, moving

OLD, NEW = distinct_bytes(100, "old"), distinct_bytes(100, "new")


async def put_expired_version(env):
    await env.store.update_container(ACCOUNT, CONTAINER, {VERSIONING: "Enabled"})
    expiry = Attributes("", {}, {"x-delete-at": str(int(wall_s(env.memory.world.clock)) + 10)})
    container, body = await env.container(), BytesBody(NEW)
    await env.store.put_object(container, "o", expiry, body, versioned=Versioning.ENABLED)
    await trio.sleep(20)


def first_voter(env):
    voters = env.memory.placement.object(0, env.memory.hasher(ACCOUNT, CONTAINER, "o"))
    return env.memory.devices[voters[0]].replica


async def settle(env):
    return await settle_due(env.memory.world, env.store, [first_voter(env)])


async def test_the_marker_spares_the_null_version(autojump_clock):
    async with moving() as env:
        await env.put("o", OLD)
        await put_expired_version(env)
        assert (await settle(env)).expired == 1
        assert (await env.names(), await env.get("o", NULL_VERSION)) == ([], OLD)


async def test_an_expiry_that_was_not_cleared_spares_the_next_version(autojump_clock):
    async with moving() as env:
        await put_expired_version(env)
        with pytest.MonkeyPatch.context() as patch:
            failure = AsyncMock(side_effect=CommitUnknownError("no answer"))
            patch.setattr(first_voter(env), "commit", failure)
            assert (await settle(env)).postponed
        assert await env.names() == []
        await env.put("o", OLD, Versioning.ENABLED)
        assert not (await settle(env)).postponed
        assert await env.get("o") == OLD
