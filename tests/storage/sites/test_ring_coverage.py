"""The change logs stay usable across ring changes, however rarely the standby reads them."""

from dataclasses import replace
from itertools import product
from types import SimpleNamespace

import pytest
import trio

from atoll.world.simulated import simulated_world
from storage.node.site_record import Checkpoint
from storage.simulation import operators
from storage.simulation.cluster import Cluster, Shape
from storage.simulation.faults import FaultInjector
from storage.simulation.seeded import run_seeded
from storage.sites.change_feed import ChangeFeed
from storage.sites.coverage import GAP_MS_MAX, SILENCE_MS_MAX, Coverage, RingBounds, coverage
from storage.sites.site import DeviceNumbers, Site, device_numbers
from tests.storage.sites.two_sites import two_sites


@pytest.mark.slow
def test_whole_ring_changes_between_two_passes():
    async def read(cluster, before):
        return await ChangeFeed(Site.of(cluster.workers[0].node)).read(before, b"", ())

    async def change(cluster, command):
        await cluster.workers[0].command(command)
        await trio.sleep(11)
        while cluster.workers[0].node.follower.rings.file.is_busy:
            await trio.sleep(1)

    async def main():
        random = simulated_world(0).random
        cluster = Cluster(Shape(3, 1, 3, 1), random, FaultInjector(random, 3, lambda *_: None))
        with trio.fail_after(300):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(cluster.run)
                await trio.sleep(3)
                first = (await read(cluster, Checkpoint())).checkpoint
                for command in operators._add, operators._remove(3):
                    await change(cluster, command)
                    page = await read(cluster, first)
                    assert page.checkpoint.layout != first.layout
                    assert page.coverage is Coverage.COMPLETE
                await change(cluster, operators._add)
                assert (await read(cluster, page.checkpoint)).coverage is Coverage.COMPLETE
                page = await read(cluster, first)
                assert "3" not in page.checkpoint.tokens
                assert page.coverage is Coverage.BROKEN  # 3 and 4 might have voted together
                nursery.cancel_scope.cancel()

    run_seeded(0, main)


def test_coverage_is_complete_only_if_every_possible_quorum_has_a_witness():
    old_fates, new_fates = ("kept", "reset", "silent", "left"), ("joined", "left")
    histories = [fates for n in range(3) for fates in product(*[old_fates] * 3, *[new_fates] * n)]
    for fates, old_quorum, gap_ms in product(histories, (1, 2, 3), (1, SILENCE_MS_MAX + 1)):
        tokens = dict.fromkeys("012", "kept") | RingBounds(3, old_quorum).as_tokens()
        before = Checkpoint(0, "old", tokens)
        silent = {str(number) for number, fate in enumerate(fates) if fate == "silent"}
        tokens = {str(number): fate for number, fate in enumerate(fates) if fate != "left"}
        tokens |= dict.fromkeys(silent, "kept") | RingBounds(len(fates), 3).as_tokens()
        result = coverage(before, Checkpoint(gap_ms, "new", tokens), silent, [(frozenset(), 3)])
        unread = len(fates) - fates.count("kept")
        assert (result is Coverage.COMPLETE) == (unread < old_quorum)
        may_recover = unread - len(silent) < old_quorum <= unread
        assert (result is Coverage.UNKNOWN) == (may_recover and gap_ms == 1)


@pytest.mark.parametrize("earlier", [{}, {"rings": "4 2"}], ids=["release 0.4.0", "newer rings"])
def test_without_comparable_bounds_only_a_short_gap_is_covered(earlier):
    tokens, quorums = dict.fromkeys("012", "kept"), [(frozenset("012"), 2)]
    assert RingBounds(3, 2).as_tokens() == {"rings": "3 2"}
    for layout, gap_ms, expected in (
        ("old", GAP_MS_MAX + 1, Coverage.COMPLETE),
        ("new", GAP_MS_MAX, Coverage.COMPLETE),
        ("new", GAP_MS_MAX + 1, Coverage.BROKEN),
    ):
        now = Checkpoint(gap_ms, layout, tokens | {"rings": "3 2"})
        assert coverage(Checkpoint(0, "old", tokens | earlier), now, set(), quorums) is expected


async def test_a_device_that_leaves_without_ever_responding_counts_as_lost(autojump_clock):
    async def read(before, *listed):
        numbers = DeviceNumbers(frozenset(listed), 2)
        site = replace(a.site, rings=lambda: repr(listed), devices=lambda: numbers)
        return await ChangeFeed(site).read(before, b"", ())

    async with two_sites() as (a, _):
        first = await read(Checkpoint(), 0, 1)
        assert (await read(first.checkpoint, 0)).coverage is Coverage.BROKEN


async def test_a_queued_device_counts_only_once_it_has_left_the_queue(monkeypatch, autojump_clock):
    async def read(before, step, listed, queued):
        ring = SimpleNamespace(data=SimpleNamespace(next_device_id=3 if step else 1))
        file = SimpleNamespace(queue=[SimpleNamespace(added=SimpleNamespace(id=n)) for n in queued])
        rings = SimpleNamespace(lost=(), by_name={"": ring}, other={}, file=file, devices=listed)
        site = replace(a.site, rings=lambda: str(step), devices=lambda: device_numbers(rings))
        return await ChangeFeed(site).read(before, b"", ())

    monkeypatch.setattr("storage.sites.site.decode", lambda data: data)
    async with two_sites() as (a, _):
        page = await read(Checkpoint(), 0, [0], [1, 2])
        for step in 1, 2:
            page = await read(page.checkpoint, step, [0], [1, 2])
            assert page.coverage is Coverage.COMPLETE
        assert (await read(page.checkpoint, 3, [0, 1], [2])).coverage is Coverage.UNKNOWN
        assert (await read(page.checkpoint, 3, [0], [2])).coverage is Coverage.BROKEN
