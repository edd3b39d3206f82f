"""What a process reports of its disks and links; `storage.fleet.slow_parts` compares them."""

from __future__ import annotations

import trio

from storage.model.activity import DEVICE_RATES
from storage.model.latency import DISK_TIMES, PACKETS, ROUND_TRIPS, shortest_round_trip_s
from storage.node.node import Node


def latency_measures(node: Node) -> dict[str, object]:
    """Return the measures for a status. The shortest round trip does not depend on the load."""
    now_s = trio.current_time()
    links = {at: shortest_round_trip_s(one.link, now_s) for at, one in node.peers.known.items()}
    return {
        DISK_TIMES: [
            (number, name, *timer.totals())
            for number, one in node.local.by_number.items()
            for name, timer in (
                ("read", one.replica.read_timer),
                ("write", one.replica.write_timer),
            )
        ],
        DEVICE_RATES: {
            str(number): one.replica.read_timer.rates() + one.replica.write_timer.rates()
            for number, one in node.local.by_number.items()
        },
        ROUND_TRIPS: {at: one for at, one in links.items() if one is not None},
        PACKETS: {at: one.loss.recent(now_s) for at, one in node.peers.known.items()},
    }
