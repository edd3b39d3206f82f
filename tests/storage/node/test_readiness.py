"""`/healthcheck` follows what a node can serve, and the liveness check does not."""

from itertools import combinations
from random import Random

import pytest
import trio

from atoll.ticking import activity_count, set_idle, share_ticks
from storage.node.node import Intervals
from storage.node.readiness import quorum_share
from storage.proxy.engine import BytesBody
from storage.rpc.settings import RpcSettings
from storage.simulation import machine
from storage.simulation.cluster import Shape
from storage.simulation.doors.exchange import exchange
from tests.storage.fleet.fleet_samples import first_rings
from tests.storage.fleet.test_healer import play

pytestmark = pytest.mark.slow
THREE = Shape(3, 1, 3, 1)


@pytest.fixture(autouse=True)
def real_intervals(monkeypatch):
    monkeypatch.setattr(machine, "DUTIES", ())
    monkeypatch.setattr(machine, "RPC", RpcSettings())
    monkeypatch.setattr(machine, "INTERVALS", Intervals(rings_s=5.0, devices_s=1.0))
    monkeypatch.setattr("tests.storage.fleet.test_healer.NAMES", [])


async def statuses(scene, path="/healthcheck"):
    def get(worker):
        return worker.call(
            lambda _: exchange(worker.doors.app, "GET", path, "", {}, BytesBody(b""))
        )

    return [(await get(worker)).status for worker in scene.cluster.workers]


def cut_off(scene, number):
    hosts = [one.host for one in scene.cluster.machines]
    far = hosts.pop(number)
    scene.cluster.internet.change({way for one in hosts for way in ((one, far), (far, one))})


def test_only_the_node_that_is_cut_off_fails_and_it_stays_alive():
    async def story(scene):
        await trio.sleep(3)
        assert await statuses(scene) == [200, 200, 200]
        cut_off(scene, 1)
        await trio.sleep(10)
        assert await statuses(scene) == [200, 503, 200]
        assert await statuses(scene, "/minio/health/live") == [200, 200, 200]
        scene.cluster.internet.change(set())
        await trio.sleep(10)
        assert await statuses(scene) == [200, 200, 200]

    play(THREE, story)


def test_an_idle_node_is_not_woken_and_fails_in_time(monkeypatch):
    run = machine.Worker.run

    async def run_with_ticks(worker, process):
        share_ticks(Random(worker.machine.number))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(rest_later, worker)
            await run(worker, process)

    async def rest_later(worker):
        await trio.sleep(5)
        set_idle(idle=True)
        before = activity_count()
        await trio.sleep(20)
        woken.append(activity_count() - before)

    async def story(scene):
        await trio.sleep(5)
        while len(woken) < 3:
            assert await statuses(scene) == [200, 200, 200]
            await trio.sleep(0.5)
        assert woken == [0, 0, 0]
        peers = scene.cluster.workers[1].node.peers.known.values()
        await scene.until(lambda: all(trio.current_time() - one.heard_at < 0.5 for one in peers))
        cut_off(scene, 1)  # just after it has asked the others, which is the worst moment
        await trio.sleep(10)
        assert await statuses(scene) == [200, 503, 200]

    woken = []
    monkeypatch.setattr(machine.Worker, "run", run_with_ticks)
    play(THREE, story)


def test_a_standalone_node_fails_once_most_of_its_devices_have():
    async def story(scene):
        local = scene.worker.node.local
        await scene.until(lambda: len(local.by_number) == 3)
        for number, status in enumerate((200, 503)):
            local.by_number[number].replica.failed = "injected"
            assert await statuses(scene) == [status]

    play(Shape(1, 3, 3, 1), story)


def test_the_larger_side_of_a_split_has_most_majorities():
    rings = first_rings(5)
    placement, devices = rings.placement(), set(rings.devices)
    for side in map(set, combinations(devices, 3)):
        larger = quorum_share(placement, side, writes=False)
        assert 0.5 < larger < 1
        assert larger + quorum_share(placement, devices - side, writes=False) == pytest.approx(1)
