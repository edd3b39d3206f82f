"""Which devices native block reads avoid."""

from collections import defaultdict
from unittest.mock import Mock

import pytest
import trio

from storage.model.latency import FRESH_S, Meter
from storage.replica.latencies import Latencies
from storage.volume.cluster import Site
from storage.volume.segments.block_latency import BlockLatency

SSD, HDD = [0.0002] * 8, [0.01] * 8


def report(latency, number, waits_s, hedged_s=0.0):
    channel = Mock(waits_s=lambda _: waits_s, take_hedges=lambda: (bool(hedged_s), hedged_s))
    latency.update(number, channel, len(waits_s))


@pytest.mark.parametrize(
    ("waits_s", "segments", "slow"),
    [
        pytest.param([SSD, SSD, HDD], [(0, 1, 2)], [2], id="a slow disk"),
        pytest.param([SSD, SSD, [0.2, *SSD] * 2], [(0, 1, 2)], [2], id="lost packets, not hedged"),
        pytest.param([SSD, SSD, SSD, HDD, HDD], [(0, 1, 2), (3, 4)], [], id="two pools"),
        pytest.param([SSD, HDD], [(0,), (1,)], [], id="the only copy"),
    ],
)
async def test_a_device_is_compared_with_its_alternatives(autojump_clock, waits_s, segments, slow):
    latency, numbers = BlockLatency(Latencies({}, {}).blocks), range(len(waits_s))
    for holders in segments:
        latency.add_holders(Site("node", number) for number in holders)
    for number, own_s in enumerate(waits_s):
        report(latency, number, own_s)
    assert list(filter(latency.is_slow, numbers)) == slow
    await trio.sleep(FRESH_S)
    assert not any(map(latency.is_slow, numbers))


@pytest.mark.parametrize(
    ("probes_s", "slow"),
    [
        pytest.param([[0.003] * 4] * 2, [], id="ordinary probes"),
        pytest.param([[0.05] * 4] * 2, [], id="this process is busy, or all peers are distant"),
        pytest.param([[0.05] * 4], [], id="the only peer"),
        pytest.param([[0.003] * 4, [0.001, *[0.05] * 4]], [], id="one peer is briefly busy"),
        pytest.param([[0.003] * 4, [0.2] * 4], [2], id="one peer is distant"),
    ],
)
async def test_a_fast_local_device_does_not_make_unused_ones_slow(autojump_clock, probes_s, slow):
    links, now_s = defaultdict(Meter), trio.current_time()
    for number, own_s in enumerate(probes_s, 1):
        for probe_s in own_s:
            links[number].record(now_s - probe_s, now_s)
    latency = BlockLatency(Latencies({}, links).blocks)
    latency.add_holders(Site(str(one * (one in links)), one) for one in (0, 8, 9, *links))
    report(latency, 0, SSD)
    assert list(filter(latency.is_slow, links)) == slow


@pytest.mark.parametrize("disks", [1, 2, 5])
async def test_all_disks_of_a_distant_node_are_slow(autojump_clock, disks):
    near, far, now_s = Meter(), Meter(), trio.current_time()
    for _ in range(4):
        near.record(now_s - 0.003, now_s)
        far.record(now_s - 0.2, now_s)
    distant = list(range(2, 2 + disks))
    latency = BlockLatency(Latencies({}, {1: near} | dict.fromkeys(distant, far)).blocks)
    latency.add_holders([Site("own", 0), Site("near", 1), *(Site("far", one) for one in distant)])
    assert list(filter(latency.is_slow, range(2 + disks))) == distant


@pytest.mark.parametrize("hedged_s", [0.025, 0.25, 0.7])
@pytest.mark.parametrize(("interval_s", "is_repeated"), [(1, True), (15, True), (60, False)])
async def test_only_repeated_stalls_have_a_long_penalty(
    autojump_clock, hedged_s, interval_s, is_repeated
):
    latency = BlockLatency(Latencies({}, {}).blocks)
    latency.add_holders([Site("a", 0), Site("b", 1)])
    for is_slow in (False, is_repeated):
        for number in (0, 1):
            report(latency, number, SSD)
        await trio.sleep(hedged_s)
        report(latency, 1, [], hedged_s)
        assert latency.is_slow(1)
        await trio.sleep(0.7 - hedged_s)
        report(latency, 1, [0.7, *SSD])
        await trio.sleep(0.5)
        assert latency.is_slow(1) == is_slow
        await trio.sleep(interval_s)


@pytest.mark.parametrize("hiccup_s", [0.03, 0.15, 0.7])
async def test_a_stall_is_forgiven_after_many_timely_responses(autojump_clock, hiccup_s):
    latency = BlockLatency(Latencies({}, {}).blocks)
    latency.add_holders([Site("a", 0), Site("b", 1)])
    for stall_s in (hiccup_s, 0.7, 0.7):
        for number in (0, 1) * 4:
            report(latency, number, SSD * 4)
        await trio.sleep(stall_s)
        report(latency, 1, [stall_s, *SSD], stall_s)
        await trio.sleep(0.5)
        assert not latency.is_slow(1)


async def test_a_device_that_stays_slow_is_rarely_tried(autojump_clock):
    latency, trials_s = BlockLatency(Latencies({}, {}).blocks), []
    latency.add_holders([Site("a", 0), Site("b", 1)])
    report(latency, 1, SSD)
    while trio.current_time() < 100:
        report(latency, 0, SSD)
        await trio.sleep(0.25)
        if not latency.is_slow(1):
            trials_s.append(trio.current_time())
            report(latency, 1, [0.05] * 4, 0.05)
    assert len(trials_s) < 20
    assert trials_s[-1] - trials_s[-2] >= FRESH_S
