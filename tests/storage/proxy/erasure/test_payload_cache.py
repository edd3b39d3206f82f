"""The same reads with memcached, and while it lies, hangs or dies."""

import getpass
import signal
import subprocess
from contextlib import asynccontextmanager, closing

import pytest
from pymemcache import Client

from atoll.world import real_world
from benchmarks.load import free_port, wait_until_it_accepts
from storage.proxy.payloads import cache
from tests.storage.proxy.erasure.erasure_env import coded, some_bytes

DATA = some_bytes(200_000)


@pytest.fixture
def memcached(monkeypatch):
    monkeypatch.setattr(cache, "DEADLINE_S", 30)
    port = free_port()
    command = ["memcached", "-l", "127.0.0.1", "-p", str(port), "-u", getpass.getuser()]
    with subprocess.Popen(command) as process:
        wait_until_it_accepts(port, process, 30)
        process.address = f"127.0.0.1:{port}"
        yield process
        process.kill()


@asynccontextmanager
async def cached(memcached, policy="ec:4+2"):
    with closing(cache.PayloadCache(real_world().threads, [memcached.address])) as made:
        async with coded(policy) as store:
            store.memory.store.payloads.cache = made
            record = await store.put("o", DATA)
            assert await store.get("o") == DATA
            yield store, record


@pytest.mark.server
@pytest.mark.parametrize("policy", ["ec:4+2", "3"])
async def test_a_second_read_needs_no_file_and_is_never_stale(memcached, policy):
    async with cached(memcached, policy) as (store, _):
        store.memory.disk.files.clear()
        assert await store.get("o", 5, 70_000) == DATA[5:70_000]
        await store.put("o", DATA[::-1])
        assert await store.get("o") == DATA[::-1]


@pytest.mark.server
async def test_a_lie_is_not_served_but_replaced(memcached):
    async with cached(memcached) as (store, record):
        key = f"atoll:1:{record.payload_digest.hex()}"
        with closing(Client(memcached.address, default_noreply=False)) as client:
            assert client.replace(key, DATA[::-1])
            assert await store.get("o") == DATA
            assert client.get(key) == DATA


@pytest.mark.server
@pytest.mark.parametrize("fate", [signal.SIGKILL, signal.SIGSTOP])
async def test_reads_go_on_without_it(memcached, fate, monkeypatch):
    async with cached(memcached) as (store, _):
        monkeypatch.setattr(cache, "DEADLINE_S", 0.05)
        memcached.send_signal(fate)
        for _ in range(3):
            assert await store.get("o") == DATA
