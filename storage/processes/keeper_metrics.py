"""The keeper's gauges: the state of nodes and devices, missing copies, and repair progress."""

from __future__ import annotations

from typing import Any

from atoll.metrics import Metrics
from storage import metrics as table
from storage.auditor.dates import AuditAges
from storage.duties.duty import Duties
from storage.fleet.healer import Healer, RepairState
from storage.fleet.healing import Guard
from storage.ledger.copy_count import CopyCounts
from storage.node.node import Node
from storage.node.roster import Roster


def report_node(metrics: Metrics, node: Node) -> None:
    """Set the gauges of the rings and of the other nodes."""
    peers = node.peers.known
    metrics.gauge(table.RINGS_EPOCH)[()] = node.epochs.current
    metrics.gauge(table.RINGS_CHANGING)[()] = int(node.follower.rings.file.is_busy)
    metrics.gauge(table.NODES)[()] = len(peers.keys() | {node.identity.address})
    metrics.gauge(table.NODES_SILENT)[()] = sum(not one.peer.is_up for one in peers.values())
    metrics.gauge(table.CLOCK_OFF)[()] = int(bool(node.clock.drift_ms))


def report_repair(metrics: Metrics, node: Node, state: RepairState | None, roster: Roster) -> None:
    """Set the gauges of automatic repair; `state` is None on all nodes but the leading one."""
    rings, state = node.follower.rings, state or RepairState()
    metrics.gauge(table.DEVICES_OUT)[()] = len(rings.out)
    metrics.gauge(table.REPAIR_RUNNING)[()] = int(bool(rings.newly_out))
    metrics.gauge(table.REPAIR_PENDING)[()] = len(state.down)
    held = state.hold.guard if state.hold else None
    metrics.gauge(table.REPAIR_HELD).set_all({(one.value,): int(one is held) for one in Guard})
    metrics.gauge(table.NODES_IN_MAINTENANCE)[()] = len(roster.maintenance)


def report_latencies(metrics: Metrics, healer: Healer) -> None:
    """Set the gauges of all devices and links, if this node leads."""
    devices, links = (healer.devices, healer.links) if healer.state is not None else ([], [])
    slow = {one.device for one in devices if one.usual_s is not None}
    metrics.gauge(table.DEVICE_LATENCY).set_all(
        {(str(one.device), one.operation): one.latency_s for one in devices}
    )
    metrics.gauge(table.DEVICE_SLOW).set_all(
        {(str(one.device),): int(one.device in slow) for one in devices}
    )
    metrics.gauge(table.LINK_LATENCY).set_all(
        {(one.node, one.peer): one.latency_s for one in links}
    )
    metrics.gauge(table.LINK_SLOW).set_all(
        {(one.node, one.peer): int(one.is_slow) for one in links}
    )
    metrics.gauge(table.LINK_LOSS).set_all({(one.node, one.peer): one.loss for one in links})


def report_audits(metrics: Metrics, audits: AuditAges) -> None:
    """Set the gauges of how long ago each device was verified."""
    ages_s, overdue = audits.ages_s, audits.overdue
    metrics.gauge(table.AUDIT_AGE).set_all({(str(one),): ages_s[one] for one in ages_s})
    metrics.gauge(table.AUDIT_OVERDUE).set_all({(str(one),): int(one in overdue) for one in ages_s})


def report_duties(metrics: Metrics, duties: Duties) -> None:
    """Set the gauges of the background duties."""
    for duty in duties:
        labels = (duty.name,)
        progress: dict[str, Any] = duty.progress.facts()
        metrics.gauge(table.KEEPER_PAUSED)[labels] = int(duty.is_paused)
        metrics.gauge(table.KEEPER_PROGRESS)[labels] = progress.get("percent", 100) / 100
        metrics.gauge(table.KEEPER_REMAINING)[labels] = progress.get("remaining_s", 0)
        if duty.round_ended_s:
            metrics.gauge(table.KEEPER_ROUND_ENDED)[labels] = duty.round_ended_s
            metrics.gauge(table.KEEPER_ROUND_SECONDS)[labels] = duty.round_s


def report_copy_counts(metrics: Metrics, node: Node, counts: CopyCounts) -> None:
    """Set the gauges of the copies that the ledger counts, and of this node's devices."""
    metrics.gauge(table.PARTITIONS_SHORT)[()] = counts.short
    metrics.gauge(table.PARTITIONS_UNREADABLE)[()] = counts.unreadable
    metrics.gauge(table.OBJECTS)[()] = counts.distances.total()
    metrics.gauge(table.OBJECTS_LOST)[()] = counts.lost
    metrics.gauge(table.OBJECTS_BY_REDUNDANCY).set_all(
        {(str(failures),): count for failures, count in counts.distances.items()}
    )
    metrics.gauge(table.DEVICE_DOWN).set_all(
        {
            (str(number),): int(number in counts.silent)
            for number, device in node.follower.rings.devices.items()
            if node.identity.owns(device)
        }
    )
