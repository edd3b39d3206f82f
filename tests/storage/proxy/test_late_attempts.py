"""Work that was overtaken leaves neither wrong rows nor containers that move for ever."""

import trio

from storage.model.container import Stage
from storage.model.due import ROW_PATIENCE_S
from storage.model.mutation import Authority, PutObject
from storage.model.reserved import parts_of
from storage.model.version_rows import VersionQuery
from storage.proxy.engine import Versioning
from storage.proxy.hidden_containers import purge_hidden
from storage.reaper.due import settle_due
from tests.distinct import distinct_bytes
from tests.storage.pauses import paused
from tests.storage.proxy.moving_env import ACCOUNT, CONTAINER, moving


async def test_a_version_is_listed_once_after_its_second_attempt_arrives(autojump_clock):
    """A returning device hands on the record that the writer had sent again with a new time."""
    async with moving() as env:
        store, body, container = env.store, distinct_bytes(100), await env.container()
        await env.put("o", body, Versioning.ENABLED)
        await trio.sleep(ROW_PATIENCE_S + 1)  # until the writer's own notes are cleared
        name, now = store.records.writes.name(container, "o"), store.clock.now()
        second = (await store.object(container, "o"))._replace(created=now, changed=now)
        put = PutObject(name.policy, name.hash, second, body, authority=Authority.PEER)
        replicas = [env.memory.devices[number].replica for number in name.voters]
        for replica in replicas:
            await replica.take([put], 5)
        await store.relist(container, "o", [now], now)
        await trio.sleep(ROW_PATIENCE_S + 1)
        await settle_due(env.memory.world, store, replicas)
        listed = await store.list_versions(container, VersionQuery())
        assert [entry.version for entry in listed] == [second.version_id]
        assert await env.get("o") == body


async def test_a_bucket_that_is_replaced_as_its_move_begins_leaves_nothing(autojump_clock):
    async with moving() as env:
        store, parts = env.store, parts_of(await env.container())
        await store.create_container(ACCOUNT, parts, {})
        await env.order("two")
        async with paused(env.mover().run_once, store.containers, "move"):
            await store.delete_container(ACCOUNT, CONTAINER)
            await store.create_container(ACCOUNT, CONTAINER, {})
        await purge_hidden(store, ACCOUNT, parts)
        assert await store.container(ACCOUNT, parts) is None


async def test_a_bucket_keeps_moving_until_a_late_hidden_container_has_moved(autojump_clock):
    """An upload that began earlier creates that container during the move's last fence."""
    async with moving() as env:
        store, parts, is_protected = env.store, parts_of(await env.container()), []
        old_policy = (await env.container()).policy

        async def at(stage):
            if await store.container(ACCOUNT, parts):
                is_protected.append((await env.container()).move is not None)
            elif stage is Stage.DONE:
                await store.create_container(ACCOUNT, parts, {}, old_policy)

        env.at = at
        await env.move("two")
        assert set(is_protected) == {True}
        assert (await store.container(ACCOUNT, parts)).policy != old_policy
