"""Turns the status of a cluster and the count of its copies into one verdict with reasons. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from enum import IntEnum
from typing import Any, NamedTuple

from atoll.crypto.certificate_expiry import expiry_text
from atoll.status import failover_view
from storage.fleet.repair_status import repair_findings
from storage.fleet.status import FILLING, UP, lag_text
from storage.fleet.upgrade_status import upgrade_findings
from storage.ledger.copy_count import CopyCounts

DUTY_FAILURES_MAX = 2


class Severity(IntEnum):
    """How bad a finding is. The values are the exit codes of `atoll health`."""

    OK = 0
    WARNING = 1
    CRITICAL = 3


class Reason(NamedTuple):
    """One finding; `check` is a stable name for programs."""

    severity: Severity
    check: str
    message: str


def verdict(reasons: Iterable[Reason]) -> Severity:
    """Return the worst severity."""
    return max((one.severity for one in reasons), default=Severity.OK)


def critical(check: str, message: str) -> Reason:
    """Return a finding that means lost or unavailable data, or the immediate risk of it."""
    return Reason(Severity.CRITICAL, check, message)


def _warning(check: str, message: str) -> Reason:
    return Reason(Severity.WARNING, check, message)


def check_copies(counts: CopyCounts, unreached: Collection[int] = ()) -> Iterator[Reason]:
    """Yield what is wrong with the copies of objects and volumes.

    Args:
        counts: a count by this command.
        unreached: the devices that it missed, although their own nodes can read them.
    """
    if unreached:
        yield _unreached("this command", unreached)
        return
    yield from check_objects(counts.summary())
    for volume, copies in sorted(counts.open.short.items()):
        if copies:
            yield _warning("volume_short", f"recent writes to volume {volume} lack a copy")
        else:
            yield critical("volume_lost", f"recent writes to volume {volume} have no readable copy")
    if counts.open.unknown:
        yield _warning("volumes_unknown", f"volumes cannot be checked: {counts.open.unknown}")


def check_counts(fleet: Mapping[str, Any]) -> Iterator[Reason]:
    """Yield what is wrong with the copies of objects, according to the keepers of a fleet."""
    yield from check_objects(fleet["durability"])
    for name, devices in fleet["unreached_devices"].items():
        yield _unreached(f"node {name}", devices)


def _unreached(counter: str, devices: Collection[int]) -> Reason:
    message = f"{counter} could not count copies, because running devices did not answer it"
    return _warning("devices_unreached", f"{message}: {', '.join(map(str, sorted(devices)))}")


def check_objects(counts: Mapping[str, Any]) -> Iterator[Reason]:
    """Yield what is wrong with the copies of objects, given a `CopyCounts.summary`."""
    if lost := counts.get("lost"):
        yield critical("objects_lost", f"objects without a readable copy: {lost}")
    if unreadable := counts.get("unreadable"):
        yield critical("unreadable", f"partitions without a readable device: {unreadable}")
    if short := counts.get("short"):
        # While all devices answer, an object with a single copy may just be a write in progress.
        if counts["silent"] and (last := counts["failures_from_loss"].get("1")):
            yield critical("last_copy", f"objects one failure from loss: {last}")
        yield _warning("copies_missing", f"partitions that lack a copy or fragment: {short}")


def check_fleet(fleet: Mapping[str, Any], clock_drift_s_max: float) -> Iterator[Reason]:
    """Yield what is wrong with the nodes and devices of `storage.fleet.status.fleet_status`."""
    # These come first, because `atoll status` shows only the first few warnings.
    if devices := [str(one["device"]) for one in fleet["devices"] if one.get("trash_restores")]:
        message = "a bug deleted needed data; it was restored from the trash of these devices"
        yield _warning("trash_restored", f"{message}: {', '.join(devices)}")
    if fleet.get("is_rotating_keys"):
        message = "the old keys are still valid; repeat atoll cluster rotate-keys unless it runs"
        yield _warning("key_rotation", message)
    for problem in fleet.get("backup_problems", ()):
        yield _warning("offsite_backup", problem)
    for lag in fleet.get("replication_lags", ()):
        if lag["is_late"]:
            yield _warning("replication_lag", lag_text(lag))
    for check, sentence in (*repair_findings(fleet), *upgrade_findings(fleet.get("upgrade", {}))):
        yield _warning(check, sentence)
    for sentence in fleet.get("disagreements", ()):
        yield _warning("settings_differ", sentence)
    for node in fleet["nodes"]:
        name = f"node {node['name']}" if len(fleet["nodes"]) > 1 else "this node"
        if node["state"] != UP:
            yield _warning("node_down", f"{name} is {node['state']}{_cause_of_silence(node)}")
        for entry in node.get("certificates", ()):
            yield from _check_certificate(name, entry)
        if problem := node.get("key_problem"):
            yield critical("master_key", f"{name} cannot unwrap a master key: {problem}")
        elif warning := node.get("key_warning"):
            message = f"{name} may be unable to unwrap its master key after a restart: {warning}"
            yield _warning("master_key_at_risk", message)
        if node["is_in_maintenance"]:
            yield _warning("maintenance", f"{name} is in maintenance: automatic repair is off")
        for trouble in node.get("troubles", ()):
            yield _warning("node_trouble", f"{name}: {trouble}")
        if abs(offset_s := node.get("clock_ahead_s") or 0) > clock_drift_s_max:
            yield _warning("clock", f"the clock of {name} is off by {offset_s:+.1f} s")
        if paused := [duty for duty, facts in node.get("duties", {}).items() if facts["paused"]]:
            yield _warning("paused", f"{name} has paused duties: {', '.join(paused)}")
        if overdue := ", ".join(map(str, node.get("audits_overdue", ()))):
            yield _warning("audit_overdue", f"{name} has devices whose audit is overdue: {overdue}")
        for failure in node.get("duty_failures", ()):
            yield _duty_failure(name, failure)
    for device in fleet["devices"]:
        yield from _check_device(device)
    for check, sentence in fleet.get("slow", ()):
        yield _warning(check, sentence)
    yield from check_rings(fleet.get("rings", {}))
    if obstacle := fleet.get("weights_obstacle"):
        yield _warning("weights", obstacle)


def check_rings(rings: Mapping[str, Any]) -> Iterator[Reason]:
    """Yield what is wrong with the rings and their changes."""
    if rings.get("is_adding_replicas"):  # filled devices get their votes later
        message = "replicas are still being added, and do not yet protect against a node's failure"
        yield _warning("adding_replicas", message)
    for entry in rings.get("critical_nodes", ()):
        message = (
            "{ring} does not survive the loss of node {node}; data moves by itself if the other "
            "nodes have their own zones, and {devices_needed} or more devices each"
        )
        yield _warning("dispersion", message.format_map(entry))
    if rings.get("queue") and rings["stage"] == "rest" and rings["waiting"]:
        yield _warning("change_on_hold", rings["waiting"])


def _cause_of_silence(node: Mapping[str, Any]) -> str:
    """Return the problem with a certificate that keeps us from a node, from OpenSSL's message."""
    reason = node.get("reason", "")
    if "certificate has expired" in reason:
        return ": its certificate has expired, or that of its authority"
    if "alert certificate expired" in reason:
        return ": it refuses this node's certificate or its authority as expired"
    return f": {reason}" if "certificate" in reason else ""


def _check_certificate(node: str, entry: Mapping[str, Any]) -> Iterator[Reason]:
    message = f"{node}: {expiry_text(entry)}"
    if entry["remaining_s"] < 0:  # an expired authority may be one that nothing uses any more
        severity = Severity.CRITICAL if entry["is_own"] else Severity.WARNING
        yield Reason(severity, "certificate_expired", message)
    elif entry["is_expiring"]:
        yield _warning("certificate_expiring", message)


def _duty_failure(node: str, failure: Mapping[str, Any]) -> Reason:
    duty, item = f"{node}: duty {failure['duty']}", failure["item"]
    details = f"(attempt {failure['count']}): {failure['error']}"
    if item:
        return _warning("item_failing", f"{duty} failed on {item} {details}")
    return _warning("duty_failing", f"{duty} failed {details}")


def _check_device(device: Mapping[str, Any]) -> Iterator[Reason]:
    name = f"device {device['device']}"
    if device["state"] == FILLING:
        yield _warning("device_filling", f"{name} is still being filled")
    elif device["state"] != UP:
        reason = f": {device['reason']}" if device["reason"] else ""
        out = " and marked out" * device["is_out"]
        yield _warning("device_down", f"{name} is down ({device['state']}){out}{reason}")
    elif device["is_full"]:
        yield critical("device_full", f"{name} is full: writes lack their copy on it, or fail")
    elif device["is_nearly_full"]:
        ratio = device["available_bytes"] / device["total_bytes"]
        yield _warning("device_nearly_full", f"{name} is nearly full: {ratio:.1%} is available")
    if warning := device.get("index_warning"):
        yield _warning("index_nearly_full", f"the index of {name} is nearly full: {warning}")
    if error := device.get("index_error"):
        yield _warning("index_compaction", f"the index of {name} cannot shrink: {error}")


def check_services(roles: Iterable[Mapping[str, Any]]) -> Iterator[Reason]:
    """Yield what is wrong with the duties and agents of the services in a supervisor's status."""
    for role in roles:
        if role["role"] != "control":
            continue
        for duty, report in role["status"].get("duties", {}).items():
            if (failures := report.get("failures", 0)) > DUTY_FAILURES_MAX:
                yield _warning("duty_failing", f"duty {duty} has failed {failures} times in a row")
            if down := report.get("agents_down"):
                yield _warning("agent_down", f"{duty.partition('.')[0]} agents down: {down}")


def check_failover(roles: Iterable[Mapping[str, Any]], nodes: int) -> Iterator[Reason]:
    """Yield what keeps the services of a cluster of so many nodes from running or failing over."""
    view = failover_view(roles)
    if view is None:
        return
    if view["problem"]:
        yield critical("services_down", f"no node runs the services: {view['problem']}")
    elif view["active"] and nodes > 1 and not (view["standbys"] or view["is_shared"]):
        message = f"no standby can take over the services if {view['active']} fails"
        yield _warning("no_standby", message)
    if view.get("obstacle"):
        yield _warning("not_standby", f"this node cannot take over: {view['obstacle']}")


def check_processes(roles: Iterable[Mapping[str, Any]]) -> Iterator[Reason]:
    """Yield the processes in a supervisor's status that are not running."""
    for role in roles:
        if role["phase"] != "running":
            yield _warning("process_down", f"{role['name']}: {role['reason'] or role['phase']}")
