"""Each volume has metrics while it is in use, and `atoll volume top` shows their rates."""

import trio

from atoll.metrics import exposition
from native.volume_counters import Counters, Operation
from storage.volume.hosting.activity import INTERVAL_S, publish_activity
from storage.volume.top import Activity, rates, table_row
from tests.storage.volume.volume_rig import nodes


async def test_series_come_and_go_with_their_volume(autojump_clock, tmp_path):
    async with nodes() as (node,):
        exports, busiest = node.process.exports, []
        node.process.nursery.start_soon(
            publish_activity, node.volumes, exports, tmp_path, "nbd", busiest
        )
        async with exports.open(await node.attach()) as export:
            await trio.sleep(INTERVAL_S / 2)
            export.counters.add(Operation.READ, 3, 12288, 0.0001)
            await trio.sleep(INTERVAL_S)
            assert [round(one["read"]["bytes_per_s"] * INTERVAL_S) for one in busiest] == [12288]
            await trio.sleep(INTERVAL_S)
            assert not busiest
        labels = 'operation="read",pool="default",volume="a"}'
        assert set(exposition(tmp_path).decode().splitlines()) >= {
            f"atoll_volume_requests_total{{{labels} 3.0",
            f"atoll_volume_bytes_total{{{labels} 12288.0",
            f'atoll_volume_request_seconds_bucket{{le="6.4e-05",{labels} 0.0',
            f'atoll_volume_request_seconds_bucket{{le="0.000256",{labels} 3.0',
            f"atoll_volume_request_seconds_sum{{{labels} 0.0003",
            'atoll_volume_cleaning_debt_bytes{pool="default",volume="a"} 0.0',
        }
        await node.volumes.owner.close()
        await trio.sleep(2 * INTERVAL_S)
        assert b'volume="a"' not in exposition(tmp_path)


def test_top_shows_differences_and_survives_a_reset():
    def sample(pool, reads):
        (counters := Counters()).add(Operation.READ, reads, reads * 4096, 0.001)
        return Activity(pool, "v", {op.name.lower(): t for op, t in counters.read().items()}, 2048)

    before = [sample("cinder", 900), sample("default", 100)]
    views = rates(before, [sample("cinder", 2), sample("default", 300)], 2)
    assert [" ".join(table_row(view)) for view in views] == [
        "v 100 0 0 400K 0 1.000 - - 1.024 2K",
        "cinder/v 1 0 0 4K 0 1.000 - - 1.024 2K",
    ]
