"""QoS rules: bandwidth and packet rate limits, and DSCP marking."""

from __future__ import annotations

from collections.abc import Iterator

from net.agent.rules.table import IP
from net.protocol.networks import Limit, Network, Port, Qos

_PACKET_SIZE_BYTES_MAX = 65_536  # before segmentation; a smaller bucket would never let one pass
_BYTES_A_KBIT = 125


def egress(qos: Qos | None) -> Iterator[str]:
    """Yield the rules for what a guest sends."""
    if qos is not None:
        yield from _limits(qos.egress)
        if qos.dscp is not None:
            yield from (f"{ip} dscp set {qos.dscp}" for ip in IP.values())


def ingress(qos: Qos | None) -> Iterator[str]:
    """Yield the rules for what a guest receives."""
    return _limits(qos.ingress if qos else None)


def guarantees(network: Network) -> list[tuple[Port, int]]:
    """Return the local ports that have a minimum bandwidth, each with that rate in kbit/s.

    Only a flat network has a physical interface to itself, whose capacity can be divided.
    """
    if network.segment is None or network.segment.kind != "flat":
        return []
    return [
        (port, port.qos.egress_kbps_min)
        for port in network.ports
        if port.is_here and port.qos and port.qos.egress_kbps_min
    ]


def _limits(limit: Limit | None) -> Iterator[str]:
    """Yield token buckets; as in Neutron, a rate of 0 is no limit."""
    if limit is not None and limit.kbps:
        # The kernel's bucket holds one second's worth and the burst; it counts in nanoseconds.
        rate = min(limit.kbps * _BYTES_A_KBIT, 2**33)
        burst = min(max(limit.burst_kbits * _BYTES_A_KBIT - rate, _PACKET_SIZE_BYTES_MAX), 2**31)
        yield f"limit rate over {rate} bytes/second burst {burst} bytes counter drop"
    if limit is not None and limit.kpps:
        rate, burst = (min(n * 1000, 10**9) for n in (limit.kpps, limit.burst_kpackets or 1))
        yield f"limit rate over {rate}/second burst {burst} packets counter drop"
