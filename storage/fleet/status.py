"""Summarizes the whole cluster from the reports of its nodes. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

from atoll.releases import recognize
from atoll.status import MEASURES, progress_text
from storage.fleet import progress
from storage.fleet.agreement import disagreements
from storage.fleet.copy_verdict import weigh_counts
from storage.fleet.repair_status import repair_findings, repair_status
from storage.fleet.slow_parts import slow_findings
from storage.fleet.upgrade_status import upgrade_status, waiting_lines
from storage.model.policies import Policies
from storage.node.report import Report, keeper_status, roster_of, space_in
from storage.node.roster import Roster
from storage.placement.device_classes import class_of
from storage.placement.dispersion import find_critical_nodes
from storage.placement.node_file import rpc_address
from storage.placement.rings import Rings
from storage.placement.rings_file import Stage

UP = "up"
SILENT = "silent"
FAILED = "failed"
FILLING = "filling"


def fleet_status(
    rings: Rings, reports: Mapping[str, Report | None], clocks: Mapping[str, float]
) -> dict[str, Any]:
    """Return nodes, devices and rings, and a list of problems.

    Args:
        rings: the newest.
        reports: each node's report, by its address; None for a silent node.
        clocks: how many seconds each node's clock is ahead of ours.
    """
    keepers = [keeper_status(reports[address]) for address in sorted(reports)]
    roster = roster_of(reports)
    devices = [
        _device(rings, number, reports.get(rpc_address(device)))
        | {"node_name": roster.name(rpc_address(device)), "is_out": number in rings.out}
        for number, device in sorted(rings.devices.items())
    ]
    measures = {
        roster.name(at): keeper_status(one).get(MEASURES, {}) for at, one in reports.items()
    }
    prints = {name: one["settings"] for name, one in measures.items() if "settings" in one}
    copies = weigh_counts(
        {address: keeper_status(one).get("durability", {}) for address, one in reports.items()},
        {one["device"]: one["node"] for one in devices if one["state"] in (UP, FILLING)},
    )
    return {
        "cluster": rings.file.cluster_id,
        "rings": _rings(rings, reports, roster),
        "nodes": [
            _node(at, one, clocks.get(at))
            | {"name": roster.name(at), "is_in_maintenance": at in roster.maintenance}
            for at, one in sorted(reports.items())
        ],
        "repair": repair_status(rings, keepers),
        "upgrade": upgrade_status(reports),
        "disagreements": list(disagreements(prints)),
        "devices": devices,
        "slow": slow_findings(rings, reports),
        "weights_obstacle": max(
            keeper_status(one).get("weights_obstacle", "") for one in reports.values()
        ),
        "backup_problems": max(
            (keeper_status(one).get("backup_problems", []) for one in reports.values()), key=len
        ),
        "replication_lags": _worst_lags(keepers),
        "under_replicated": copies.worst.get("short"),
        "durability": copies.worst,
        "readable_devices": sorted(copies.readable),
        "unreached_devices": {roster.name(at): some for at, some in copies.unreached.items()},
        "outbox": sum(one["outbox"] for one in devices),
        "quarantined": sum(one["quarantined"] for one in devices),
    }


def _worst_lags(keepers: Sequence[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
    lags = [lag for keeper in keepers for lag in keeper.get("replication_lags", ())]
    lags.sort(key=lambda lag: (lag["is_late"], lag["lag_s"]))
    return list({lag["kind"]: lag for lag in lags}.values())


def lag_text(lag: Mapping[str, Any]) -> str:
    """Format an entry of `replication_lags`."""
    text = f"{lag['subject']} is {lag['lag_s']:.0f} s behind, with a backlog of {lag['backlog']:,}"
    return f"{text}: {lag['problem']}" if lag["problem"] else text


def _rings(rings: Rings, reports: Mapping[str, Report | None], roster: Roster) -> dict[str, Any]:
    waits = [
        one["status"]["rings_wait"]
        for report in reports.values()
        if report is not None
        for one in report["roles"]
        if "rings_wait" in one["status"]
    ]
    if rings.file.queue and rings.file.stage is Stage.REST:
        keepers = map(keeper_status, reports.values())
        waits = [one["queue_obstacle"] for one in keepers if "queue_obstacle" in one]
    measured = progress.reported_progress(reports.values())
    return {
        "epoch": rings.file.epoch,
        "stage": rings.file.stage.name.lower(),
        "is_adding_replicas": any(
            name in rings.by_name and ring.replicas > rings.by_name[name].replicas
            for name, ring in rings.target.items()
        ),
        "critical_nodes": [
            {"ring": title, "node": roster.name(address), "devices_needed": devices}
            for title, address, devices in find_critical_nodes(rings)
        ],
        "waiting": " ".join(map(roster.name, waits[0].split())) if waits else "",
        "progress": None if rings.file.stage is Stage.REST else measured,
        "queue": [request.title for request in rings.file.queue],
        "files": {
            name: {"version": ring.version, "lineage": ring.lineage, "checksum": ring.checksum}
            for name, ring in rings.by_name.items()
        },
    }


def _node(address: str, report: Report | None, clock_ahead_s: float | None) -> dict[str, Any]:
    if report is None:
        return {"address": address, "state": SILENT}
    return {
        "address": address,
        "state": UP if report["is_up"] and not report["is_stopping"] else "starting or stopping",
        "version": recognize(report.get("version", "")),
        "listen": report["listen"],
        "key_problem": report.get("key_problem", ""),
        "key_warning": report.get("key_warning", ""),
        "certificates": [
            *report.get("certificates", ()),
            *keeper_status(report).get("certificates", ()),
        ],
        "uptime_s": report["uptime_s"],
        "clock_ahead_s": None if clock_ahead_s is None else round(clock_ahead_s, 3),
        "epoch": min((one["status"].get("rings", 0) for one in _living(report)), default=0),
        "duties": keeper_status(report).get("duties", {}),
        "audits_overdue": keeper_status(report).get("audits_overdue", []),
        "duty_failures": keeper_status(report).get("duty_failures", []),
        "troubles": [
            f"{one['name']}: {one['reason'] or one['phase']}"
            for one in report["roles"]
            if one["phase"] != "running" or one["reason"]
        ]
        + _clock_troubles(report)
        + _volume_troubles(report),
    }


def _clock_troubles(report: Report) -> list[str]:
    """Report that the clock was ahead, as long as timestamps from that time are in the future."""
    ahead_s = max(
        (one["status"].get("timestamps_ahead_s", 0) for one in _living(report)), default=0
    )
    return [f"its clock was ahead: timestamps are by {ahead_s:.0f} s"] if ahead_s else []


def _volume_troubles(report: Report) -> list[str]:
    short = sum(one["status"].get("volumes_short", 0) for one in report["roles"])
    return [f"the newest writes of {short} volumes lack a copy"] if short else []


def _living(report: Report) -> list[Mapping[str, Any]]:
    return [one for one in report["roles"] if one["role"] in ("worker", "keeper")]


def _device(rings: Rings, number: int, report: Report | None) -> dict[str, Any]:
    known = rings.devices[number]
    roles = [] if report is None else report["roles"]
    disk = next((one for one in roles if one["name"] == f"disk-{number}"), None)
    keeper = keeper_status(report)
    compared = keeper.get("replication", {}).get(f"replication_device_{number}", {})
    facts = Counter() if disk is None else disk["status"]
    if report is None:
        state = SILENT
    elif disk is None or disk["phase"] != "running" or disk["reason"]:
        state = FAILED
    else:
        state = UP if facts.get("is_filled", True) else FILLING
    return {
        "device": number,
        "node": rpc_address(known),
        "region": known.region,
        "zone": known.zone,
        "weight": known.weight,
        "class": class_of(known),
        "state": state,
        "reason": "" if disk is None else disk["reason"],
        "objects": facts.get("objects", 0),
        "free_bytes": facts.get("free_bytes", 0),
        "total_bytes": facts.get("total_bytes", 0),
        "file_system": facts.get("file_system", ""),
        "available_bytes": space_in(facts).available_bytes,
        "is_nearly_full": space_in(facts).is_nearly_full,
        "is_full": facts.get("is_full", False),
        "index_bytes": facts.get("index_bytes", 0),
        **{name: facts.get(name, "") for name in ("index_folder", "index_warning", "index_error")},
        "outbox": facts.get("outbox", 0),
        "quarantined": facts.get("quarantined", 0),
        **{name: facts.get(name, 0) for name in ("trash_bytes", "trash_restores")},
        "lacking": compared.get("lacking", 0),
        "foreign": compared.get("foreign", 0),
        "audit": keeper.get("audits", {}).get(f"device_{number}", {}),
    }


def rings_lines(rings: Mapping[str, Any]) -> list[str]:
    """Format the rings' epoch, what a running change waits for, its progress, and the queue."""
    lines = [f"rings of epoch {rings['epoch']}"]
    if rings["stage"] != "rest":
        lines[0] += f", {progress.step_text(rings['stage'], rings['waiting'])}"
    if rings.get("progress") and rings["progress"]["total_bytes"]:
        lines.append(f"  {progress.progress_text(rings['progress'])}")
    if rings.get("queue") and rings["stage"] == "rest":
        lines[0] += f", {rings['waiting'] or 'starting the next change'}"
    lines += [f"  queued: {title}" for title in rings.get("queue", ())]
    return lines


def fleet_lines(fleet: Mapping[str, Any]) -> list[str]:
    """Format the status of the cluster as text."""
    short = fleet["under_replicated"]
    short = "nothing is known of copies yet" if short is None else f"{short} partitions short"
    owed = f"{fleet['outbox']} reports owed, {fleet['quarantined']} payloads in quarantine"
    return [
        *rings_lines(fleet["rings"]),
        f"{short}, {owed}",
        *(sentence for _, sentence in repair_findings(fleet)),
        *waiting_lines(fleet.get("upgrade", {})),
        *_table(
            ("NODE", "STATE", "LISTEN", "CLOCK", "RINGS", "NAME", "VERSION", "TROUBLES"),
            [
                (
                    one["address"],
                    one["state"] + " (maintenance)" * one["is_in_maintenance"],
                    one.get("listen", "-"),
                    _clock(one.get("clock_ahead_s")),
                    one.get("epoch", "-"),
                    one["name"],
                    one.get("version", "-"),
                    "; ".join(one.get("troubles", ())),
                )
                for one in fleet["nodes"]
            ],
        ),
        *device_lines(fleet),
        *filter(None, [fleet.get("weights_obstacle")]),
        *(
            f"{one['name'] or 'keeper'}: {duty} {progress_text(facts)}"
            for one in fleet["nodes"]
            for duty, facts in one.get("duties", {}).items()
        ),
    ]


def device_lines(fleet: Mapping[str, Any]) -> list[str]:
    """Format the devices as text."""
    return _table(
        (
            "DEVICE",
            "NODE",
            "ZONE",
            "WEIGHT",
            "STATE",
            "OBJECTS",
            "FREE",
            "LACKING",
            "AUDITED",
            "CLASS",
        ),
        [
            (
                one["device"],
                one["node_name"],
                f"{one['region']}/{one['zone']}",
                "out" if one["is_out"] else f"{one['weight']:g}",
                f"{one['state']} {one['reason']}".strip(),
                one["objects"],
                _free_text(one),
                one["lacking"],
                one["audit"].get("records", "-"),
                one.get("class") or "-",
            )
            for one in fleet["devices"]
        ],
    )


def policy_status(policies: Policies) -> list[dict[str, Any]]:
    """Return the storage policies as commands show them."""
    return [
        {
            "name": one.name,
            "shape": one.shape,
            "is_default": one.is_default,
            "device_class": one.device_class,
            "storage_classes": list(one.storage_classes),
        }
        for one in policies.all
    ]


def policy_lines(policies: list[dict[str, Any]]) -> list[str]:
    """Format the storage policies as text."""
    return _table(
        ("POLICY", "SHAPE", "DEVICES", "STORAGE CLASSES"),
        [
            (
                one["name"] + (" (default)" if one["is_default"] else ""),
                one["shape"],
                one["device_class"] or "any",
                ",".join(one["storage_classes"]) or "-",
            )
            for one in policies
        ],
    )


def _free_text(device: Mapping[str, Any]) -> str:
    warning = " (full)" if device["is_full"] else " (nearly full)" * device["is_nearly_full"]
    return f"{device['free_bytes'] / 2**30:.1f} GiB{warning}"


def _clock(ahead_s: float | None) -> str:
    return "-" if ahead_s is None else f"{ahead_s:+.3f} s"


def _table(head: tuple[str, ...], rows: list[tuple[object, ...]]) -> list[str]:
    """Format rows as aligned columns."""
    cells = [head, *(tuple(map(str, row)) for row in rows)]
    widths = [max(len(row[column]) for row in cells) for column in range(len(head))]
    return [
        "  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip()
        for row in cells
    ]
