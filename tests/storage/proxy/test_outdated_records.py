"""Background work finds its objects with a container record from before a policy move."""

import pytest

from storage.model.container import VERSIONING
from storage.model.errors import ContainerMissingError
from storage.model.object import NULL_VERSION
from storage.proxy.agreement.request_scope import RequestScope, request_scope
from storage.proxy.engine import Attributes, if_unchanged
from tests.distinct import distinct_bytes
from tests.storage.memory_store import BytesBody
from tests.storage.proxy.moving_env import ACCOUNT, CONTAINER, PLAIN, moving

DATA = distinct_bytes(20_000)


async def read(opened):
    async with opened as payload:
        return b"".join([bytes(one) async for one in payload.read(0, len(DATA))])


async def test_records_of_every_stage_serve_reads_and_writes(autojump_clock):
    async with moving() as env:
        store, record, known = env.store, await env.put("o", DATA), [await env.container()]

        async def check(_stage=None):
            known.append(await env.container())
            for old in known:
                assert await store.object(old, "o")
                assert await store.current_version(old, "o")
                assert any(copy.is_data for copy in await store.all_copies(old, "o"))
                assert await store.trace_object(old, "o", NULL_VERSION)
                assert await read((await store.get_object(old, "o"))[1]) == DATA
                assert await store.object(old, "missing") is None
            assert await read(store.open(known[0], record)) == DATA

        env.at = check
        await env.move("coded")
        await check()
        for old in known:
            new = await store.put_object(old, "new", PLAIN, BytesBody(DATA))
            await store.amend_object(old, "new", lambda _: Attributes("a/b", {}, {}))
            assert (await store.object(known[-1], "new")).content_type == "a/b"
            await store.delete_object(old, "new", if_unchanged(new.write_id))
        await store.delete_version(known[0], "o", NULL_VERSION)
        assert (await env.names(), env.left_in("three")) == ([], [])


@pytest.mark.parametrize("step", ["current", "current_with_payload", "open"])
async def test_a_whole_move_may_pass_during_one_read(step, autojump_clock, monkeypatch):
    async with moving() as env:
        await env.put("o", DATA)
        store, old = env.store, await env.container()
        owner, method = store.records.registers, step
        if step == "open":
            found = await store.objects.find_with_payload(old, "o")
            owner, method = type(found[1]), "__aenter__"

        async def move_first(*arguments, original=getattr(owner, method)):  # noqa: B008
            monkeypatch.undo()
            await env.move("coded")
            return await original(*arguments)

        monkeypatch.setattr(owner, method, move_first)
        assert await store.object(old, "o")
        assert await read((await store.get_object(old, "o"))[1]) == DATA
        assert (await env.container()).policy != old.policy


async def test_an_object_is_not_called_absent_from_a_replaced_container(autojump_clock):
    async with moving() as env:
        old = await env.container()
        await env.store.delete_container(ACCOUNT, CONTAINER)
        await env.store.create_container(ACCOUNT, CONTAINER, {})
        await env.put("o", DATA)
        with pytest.raises(ContainerMissingError):
            await env.store.object(old, "o")


async def test_following_a_move_does_not_hide_that_versioning_was_enabled(autojump_clock):
    async with moving() as env:
        await env.put("o", DATA)
        old = await env.container()
        await env.store.update_container(ACCOUNT, CONTAINER, {VERSIONING: "Enabled"})
        await env.move("two")
        assert (await env.store.moves.current(old)).latest == old.latest


async def test_a_client_request_reads_no_container(autojump_clock, monkeypatch):
    async with moving() as env:
        container = await env.container()
        monkeypatch.setattr(env.store.moves, "current", None)
        request_scope.set(RequestScope())
        await env.put("o", DATA)
        assert await env.get("o") == DATA
        await env.store.delete_object(container, "o")
        assert await env.store.object(container, "o") is None
