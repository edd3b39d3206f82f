"""Requests with priority have their own connection, and keep their priority on the other node."""

import pytest
import trio

from atoll.fairness.priority import has_priority, start_priority
from storage.writer.client import DiskClient
from tests.storage.rpc.replica_pair import replica_pair
from tests.storage.rpc.rpc_pair import short


async def test_priority_bypasses_a_blocked_connection(autojump_clock, monkeypatch):
    async with replica_pair(settings=short(calls_max=1)) as seen:
        start_priority()
        await seen.put(*seen.made.put("first", b"x"), at=seen.remote)
        await trio.sleep(1)
        with monkeypatch.context() as patch:
            patch.setattr(seen.local, "start_commit", lambda *_: lambda: None)
            assert seen.remote.start_commit([], 60, lambda _: None)
            await trio.sleep(1)
        assert seen.pair.peer.ready is None  # the first request has kept its connection
        priority = start_priority()
        await seen.put(*seen.made.put("second", b"x"), at=seen.remote)
        priority.is_active = False  # a withdrawal must still follow its write
        await seen.put(*seen.made.put("third", b"x"), at=seen.remote)


async def test_a_request_continues_after_its_connection_was_closed(autojump_clock):
    async with replica_pair(settings=short(bulk_idle_s_max=2)) as seen:
        for pause_s in (1, 5):
            start_priority()
            await seen.remote.commit([], 5)
            await trio.sleep(pause_s)
        await seen.put(*seen.made.put("o", b"x"), at=seen.remote)


@pytest.mark.parametrize("method", ["commit", "take"])
async def test_priority_reaches_the_other_node_for_one_commit(autojump_clock, monkeypatch, method):
    def send_group(*arguments):
        priorities.append(has_priority())
        return real(*arguments)

    real, priorities = DiskClient._send_group, []
    async with replica_pair() as seen:
        monkeypatch.setattr(DiskClient, "_send_group", send_group)
        priority = start_priority()
        for name in "ab":
            await getattr(seen.remote, method)(seen.made.put(name, b"x"), 5)
            priority.is_active = False
    assert priorities == [True, False]
