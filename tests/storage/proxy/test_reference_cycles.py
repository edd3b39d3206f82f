"""Requests free their buffers at once: the collector counts objects, not bytes, and rarely runs."""

from collections import Counter

import pytest
import trio

from atoll.aws import xml
from storage.model.listing import Query
from storage.model.paging import PagedRows
from tests.garbage import left_in_cycles
from tests.storage.proxy.erasure.erasure_env import coded, some_bytes


@pytest.mark.parametrize("size_bytes", [10, 100_000, 3_000_000])
@pytest.mark.parametrize("failed", [0, 1])
@pytest.mark.parametrize("policy", ["3", "ec:2+2"])
@pytest.mark.sample(failed=[1])
async def test_requests_leave_no_cycles(autojump_clock, policy, failed, size_bytes):
    async with coded(policy, devices=4) as env:
        store, data = env.memory.store, some_bytes(size_bytes)
        for number in range(failed):
            env.memory.devices[number].replica.failed = "away"
        with left_in_cycles() as garbage:
            for name in "abcd":
                await env.put(name, data)
                assert await env.get(name) == data
                await store.list_objects(env.container, Query())
                await store.delete_object(env.container, name)
            await trio.sleep(60)
        assert not Counter(type(one).__qualname__ for one in garbage)


def test_documents_and_pages_leave_no_cycles():
    with left_in_cycles() as garbage:
        assert xml.parse(b"<Delete><Key>a</Key></Delete>", "Delete").value("Key") == "a"
        assert PagedRows().source is not None
    assert garbage == []
