"""Finds slow devices and links in the nodes' reports, by comparing each with its peers. Pure.

A device is timed on its own node, so neither its distance nor a slow link counts against it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from statistics import median_high
from typing import Any, Final, NamedTuple

from atoll.status import MEASURES
from storage.model.latency import DISK_TIMES, PACKETS, ROUND_TRIPS, SLOW_S_MIN, is_lossy
from storage.node.report import Report, keeper_status, roster_of, spaces_of
from storage.placement.device_classes import class_of
from storage.placement.node_file import rpc_address
from storage.placement.rings import Rings

SLOW_RATIO: Final = 5.0
EVIDENCE_S_MIN: Final = 1.0
"""A device's recent operations must have taken so long together; less may be a single hiccup."""

Reports = Mapping[str, Report | None]
_Ends = tuple[str, str]


class DeviceLatency(NamedTuple):
    """The mean time of an operation on a device, and the median of its peers' if it is slow."""

    device: int
    operation: str
    latency_s: float
    usual_s: float | None


class LinkLatency(NamedTuple):
    """The round trip between two nodes, and that of the best comparable link if it is slow.

    `loss` and `usual_loss` are the same for the share of packets that are lost.
    """

    node: str
    peer: str
    latency_s: float
    usual_s: float | None
    loss: float
    usual_loss: float | None

    @property
    def is_slow(self) -> bool:
        """Whether its delay or its loss stands out."""
        return self.usual_s is not None or self.usual_loss is not None


def device_latencies(rings: Rings, reports: Reports) -> Iterator[DeviceLatency]:
    """Compare each device with the others of its class. Those on one file system are no peers."""
    totals: dict[str, dict[int, tuple[int, float]]] = {}
    for _, measures in _measures(reports):
        for number, operation, count, total_s in measures.get(DISK_TIMES, ()):
            if count and number in rings.devices:
                before = totals.setdefault(operation, {}).get(number, (0, 0.0))
                totals[operation][number] = before[0] + count, before[1] + total_s
    disks = {number: one.file_system for number, one in spaces_of(reports.values()).items()}
    classes = {number: class_of(one) for number, one in rings.devices.items()}
    for operation, by_device in sorted(totals.items()):
        means_s = {n: total_s / count for n, (count, total_s) in by_device.items() if n in disks}
        for number, mean_s in sorted(means_s.items()):
            usual_s = None
            if mean_s > SLOW_S_MIN and by_device[number][1] >= EVIDENCE_S_MIN:
                alike = (one for one in means_s if classes[one] == classes[number])
                peers_s = [means_s[one] for one in alike if disks[one] != disks[number]]
                usual_s = _if_slow(mean_s, median_high(peers_s or [mean_s]))
            yield DeviceLatency(number, operation, mean_s, usual_s)


def link_latencies(rings: Rings, reports: Reports) -> Iterator[LinkLatency]:
    """Compare each link with the others that join the same sites, or that stay within a site."""
    sites, name = _sites(rings, reports), roster_of(reports).name
    groups: dict[frozenset[object], dict[_Ends, float]] = {}
    for address, measures in _measures(reports):
        for peer, latency_s in measures.get(ROUND_TRIPS, {}).items():
            if address in sites and peer in sites:
                links = groups.setdefault(frozenset({sites[address]} ^ {sites[peer]}), {})
                ends = min(address, peer), max(address, peer)
                links[ends] = min(latency_s, links.get(ends, latency_s))
    sent, lost = _packet_counts(reports)
    for links in groups.values():
        losses = {ends: lost[ends] / sent[ends] for ends in links if sent[ends]}
        best_s, best_loss = min(links.values()), min(losses.values(), default=0.0)
        for ends, latency_s in sorted(links.items()):
            usual_s, loss = _if_slow(latency_s, best_s), losses.get(ends, 0.0)
            usual_loss = best_loss if is_lossy(sent[ends], lost[ends], best_loss) else None
            yield LinkLatency(name(ends[0]), name(ends[1]), latency_s, usual_s, loss, usual_loss)


def _packet_counts(reports: Reports) -> tuple[Counter[_Ends], Counter[_Ends]]:
    """Return the packets sent and lost on each link, in both directions."""
    sent, lost = Counter[_Ends](), Counter[_Ends]()
    for address, measures in _measures(reports):
        for peer, counts in measures.get(PACKETS, {}).items():
            ends = min(address, peer), max(address, peer)
            sent[ends] += counts[0]
            lost[ends] += counts[1]
    return sent, lost


def slow_findings(rings: Rings, reports: Reports) -> list[tuple[str, str]]:
    """Return a check's name and a sentence for each slow device and link."""
    findings: dict[str, tuple[str, str]] = {}
    for number, operation, latency_s, usual_s in device_latencies(rings, reports):
        if usual_s is not None:
            times = f"a {operation} takes {_ms(latency_s)}, and {_ms(usual_s)} on similar devices"
            findings[f"device {number}"] = "device_slow", times
    for node, peer, latency_s, usual_s, loss, usual_loss in link_latencies(rings, reports):
        link = f"the link between {node} and {peer}"
        if usual_loss is not None:
            shares = f"{loss:.1%} of packets are lost, and {usual_loss:.1%} between other nodes"
            findings[link] = "link_slow", shares
        elif usual_s is not None:
            times = f"a round trip takes {_ms(latency_s)}, and {_ms(usual_s)} between other nodes"
            hint = "if that is expected, set storage.distant_zones"
            findings[link] = "link_slow", f"{times}; {hint}"
    return [(check, f"{part} is slow: {text}") for part, (check, text) in findings.items()]


def _sites(rings: Rings, reports: Reports) -> dict[str, object]:
    """Return the site of each node that has devices.

    By default each node has its own zone, which says nothing of distance. So a zone is a site only
    if it is declared distant, or if the operator has grouped nodes into zones.
    """
    zones = {rpc_address(one): (one.region, one.zone) for one in rings.devices.values()}
    are_grouped = len(set(zones.values())) < len(zones)
    keepers = (keeper_status(report) for report in reports.values())
    distant = {zone for one in keepers for zone in one.get(MEASURES, {}).get("distant_zones", ())}
    return {
        address: (region, zone if are_grouped or zone in distant else None)
        for address, (region, zone) in zones.items()
    }


def _measures(reports: Reports) -> Iterator[tuple[str, Mapping[str, Any]]]:
    for address, report in reports.items():
        for role in () if report is None else report["roles"]:
            if role["phase"] == "running":
                yield address, role["status"].get(MEASURES, {})


def _if_slow(latency_s: float, usual_s: float) -> float | None:
    return usual_s if latency_s > max(SLOW_RATIO * usual_s, SLOW_S_MIN) else None


def _ms(seconds: float) -> str:
    return f"{seconds * 1000:.{int(seconds < 0.01)}f} ms"
