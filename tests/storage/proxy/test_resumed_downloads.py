"""A download returns to devices that failed earlier, so it survives a rolling restart."""

from contextlib import asynccontextmanager

import pytest
import trio

from storage.model.errors import UnavailableError
from storage.replica.interface import ReplicaFailedError
from tests.storage.proxy.test_hedged_reads import DATA, Network, Remote, cluster

pytestmark = pytest.mark.parametrize("policy", ["3", "ec:2+2"])


class Outages(Network):
    def __init__(self):
        super().__init__()
        self.down_until = {}

    def stop(self, devices, duration_s):
        self.down_until = dict.fromkeys(devices, trio.current_time() + duration_s)

    async def travel(self, number):
        await super().travel(number)
        if trio.current_time() < self.down_until.get(number, 0):
            raise ReplicaFailedError(number, "its node is down")


@asynccontextmanager
async def download(policy):
    async with (
        cluster(policy, network := Outages()) as (memory, container),
        (await memory.store.get_object(container, "o"))[1] as payload,
    ):
        yield network, payload


async def read(payload):
    return b"".join([bytes(piece) async for piece in payload.read(0, len(DATA))])


async def test_a_download_survives_rolling_restarts(autojump_clock, policy):
    async with download(policy) as (network, payload):
        for device in [*range(4)] * 3:
            network.stop([device], 60)
            assert await read(payload) == DATA


async def test_a_download_waits_for_a_reconnection_but_not_for_long(autojump_clock, policy):
    async with download(policy) as (network, payload):
        network.stop(range(4), 3)
        assert await read(payload) == DATA
        network.stop(range(4), 60)
        with trio.fail_after(6), pytest.raises(UnavailableError):
            await read(payload)


async def test_a_download_ends_if_files_open_but_reads_fail(autojump_clock, monkeypatch, policy):
    async def fail(remote, *_):
        raise ReplicaFailedError(remote.number, "no answer")

    async with download(policy) as (_, payload):
        monkeypatch.setattr(Remote, "read_blocks", fail, raising=False)
        with trio.fail_after(6), pytest.raises(UnavailableError):
            await read(payload)
