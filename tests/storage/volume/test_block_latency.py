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


@pytest.mark.parametrize(
    ("waits_s", "segments", "slow"),
    [
        pytest.param([SSD, SSD, HDD], [(0, 1, 2)], [2], id="a slow disk"),
        pytest.param([SSD, SSD, [0.2, *SSD]], [(0, 1, 2)], [2], id="a lost packet, not hedged"),
        pytest.param([SSD, SSD, SSD, HDD, HDD], [(0, 1, 2), (3, 4)], [], id="two pools"),
        pytest.param([SSD, HDD], [(0,), (1,)], [], id="the only copy"),
    ],
)
async def test_a_device_is_compared_with_its_alternatives(autojump_clock, waits_s, segments, slow):
    latency, numbers = BlockLatency(Latencies({}, {}).blocks), range(len(waits_s))
    for holders in segments:
        latency.add_holders(Site("node", number) for number in holders)
    for number, own_s in enumerate(waits_s):
        channel = Mock(waits_s=Mock(return_value=own_s), take_hedges=lambda: (0, 0.0))
        latency.update(number, channel, len(own_s))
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
    latency.add_holders(Site("node", number) for number in (0, 8, 9, *links))
    latency.update(0, Mock(waits_s=lambda _: SSD, take_hedges=lambda: (0, 0.0)), len(SSD))
    assert list(filter(latency.is_slow, links)) == slow
