"""Which devices native block reads avoid."""

from unittest.mock import Mock

import pytest
import trio

from storage.model.latency import FRESH_S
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
