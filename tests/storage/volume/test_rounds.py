"""Volumes are served in parallel, but each by one thread at a time."""

import random

import pytest
import trio

from atoll.world import real_world
from atoll.world.write_steps import WriteSteps
from native.volume_counters import Operation
from storage.volume.nbd import exports, rounds
from storage.volume.nbd.client import open_export
from storage.volume.nbd.server import serve
from tests.storage.volume.test_quick_path import on_real_files
from tests.storage.volume.volume_rig import B

SIZE = 2 * 4096


@pytest.mark.slow
async def test_connections_of_several_volumes_share_rounds(tmp_path, monkeypatch):
    def run_round(fronts, *more, real=rounds.run_round):
        widths.add(len(fronts))
        return real(fronts, *more)

    async def work(uri, offset):
        rng, steps = random.Random(f"{uri} {offset}"), 0
        async with open_export(real_world().network, uri) as client:
            while (steps := steps + 1) < 20 or 2 not in widths:
                await client.write(offset, data := rng.randbytes(SIZE))
                assert await client.read(offset, SIZE) == data

    widths = set()
    monkeypatch.setattr(rounds, "run_round", run_round)
    monkeypatch.setattr(rounds, "BUSY_BYTES_MIN", 0)
    monkeypatch.setattr(rounds.os, "sched_getaffinity", lambda _: range(4))
    async with on_real_files(tmp_path) as (node, first):
        monkeypatch.setattr(exports, "BUFFERS_SHARE", 1e-8)  # less than one request
        await node.volumes.create(B, 2 * SIZE)
        second = f"nbd+unix:///{await node.attach(B)}?socket={tmp_path}/nbd"
        with trio.fail_after(60):
            async with trio.open_nursery() as nursery:
                for uri in (first, second):
                    nursery.start_soon(work, uri, 0)
                    nursery.start_soon(work, uri, SIZE)
    assert max(widths) == 2


@pytest.mark.slow
async def test_a_write_beside_a_quiet_volume_takes_several_turns(tmp_path, monkeypatch):
    def run_round(fronts, *more, real=rounds.run_round):
        served = real(fronts, *more)
        unfinished.update(front.prepared().sliced_bytes for front in fronts)
        return served

    unfinished, rng, network = set(), random.Random(0), real_world().network
    settings = {"run_round": run_round, "SLICE_BLOCKS": 1, "SLICED_S": 600, "BUSY_BYTES_MIN": 4097}
    settings |= {"BUDGET_US": 0, "SHORT_BUDGET_US": 0, "SLICED_BUDGET_US": 0}
    for name, value in (settings | {"WRITE_STEPS": WriteSteps()}).items():
        monkeypatch.setattr(rounds, name, value)
    async with on_real_files(tmp_path) as (node, first):
        await node.volumes.create(B, 3 * SIZE)
        listener = await network.listen(f"{tmp_path}/other")
        node.process.nursery.start_soon(serve, listener, node.process.exports)
        second = f"nbd+unix:///{await node.attach(B)}?socket={tmp_path}/other"
        async with open_export(network, first) as quiet, open_export(network, second) as busy:
            for _ in range(20):
                await quiet.read(0, 4096)
                await busy.write(0, data := rng.randbytes(3 * SIZE))
                assert await busy.read(0, len(data)) == data
            totals = node.process.exports.counters[B].read()[Operation.WRITE]
    assert (totals.requests, totals.size_bytes) == (20, 20 * len(data))
    assert max(unfinished) > 0
    assert rounds.WRITE_STEPS.is_requested
