"""Processes an agent's report: its host's capacity, its guests and its live migrations."""

from __future__ import annotations

from dataclasses import asdict

from atoll.features import Announcement
from atoll.json_types import Json
from compute.driver.interface import Found, Phase
from compute.model.rows import MigrationRow, ServerRow
from compute.protocol.desired_state import Power
from compute.protocol.reports import Report
from compute.service import actions, hardware, migrations, servers, states, swaps
from compute.service.hosts import hosts
from compute.service.hosts.hosts import HOSTS, TOMBSTONES
from compute.service.servers import SERVERS
from compute.service.transaction import Transaction
from compute.settings import ComputeSettings

TROUBLE_MS_MAX = 45_000
"""How long a host may keep failing to run a guest before the server gets a fault."""


def handle_report(
    tx: Transaction, report: Report, settings: ComputeSettings, known: int, agent: Announcement
) -> None:
    """Update hosts, servers, migrations and tombstones from a report.

    `known` is the latest revision of the desired state that the agent has received.
    """
    moving = migrations.running_at(tx, report.name)
    for migration in moving.values():
        _handle_migration(tx, report, migration)
    defined = tx.where(SERVERS, is_defined=True, host=report.name)
    for server in defined:
        is_informed = known >= server["revision"]
        problem = report.problems.get(server["id"], "") if is_informed else ""
        guest = report.guests.get(server["id"])
        if guest and server["id"] not in moving and hardware.record(tx, server, guest):
            server["revision"] = servers.find(tx, server["id"])["revision"]
        _handle_guest(tx, server, guest, problem)
        if server["task_state"] == states.SWAPPING:
            swaps.handle_report(tx, server, guest, problem)
    tombstones = tx.where(TOMBSTONES, host=report.name)
    for tombstone in tombstones:
        if tombstone["revision"] <= known and tombstone["id"] not in report.guests:
            hosts.remove_tombstone(tx, report.name, tombstone["id"])
    expected = {row["id"] for row in defined} | {row["id"] for row in tombstones}
    values = {
        "heard_ms": tx.now_ms,
        "vcpus": int(report.host.vcpus * settings.vcpus_a_processor),
        "memory_mib": max(0, report.host.memory_mib - settings.memory_reserved_mib),
        "facts": asdict(report.host) | {"agent": [agent.release, sorted(agent.features)]},
        "baseline": hardware.baseline_of(report.host),
        "unknown": sorted(report.guests.keys() - moving - expected),
    }
    if not tx.update_by(HOSTS, "name", report.name, **values):
        tx.insert(HOSTS, id=tx.new_id(), name=report.name, zone=hosts.ZONE, **values)


def _handle_migration(tx: Transaction, report: Report, migration: MigrationRow) -> None:
    """Commit or abort a live migration now, so that this report's response resumes the guest."""
    guest = report.guests.get(migration["server_id"])
    has_arrived = guest and (guest.phase, guest.migration_id) == (Phase.ARRIVED, migration["id"])
    if report.name == migration["destination"] and has_arrived:
        migrations.commit(tx, migration)
    elif reason := report.failed_migrations.get(migration["id"]):
        migrations.abort(tx, migration["server_id"], f"The live migration failed: {reason}.")


def _handle_guest(tx: Transaction, server: ServerRow, guest: Found | None, problem: str) -> None:
    is_as_desired = states.is_as_desired(server["power"], server["starts"], guest)
    reported = _stored_state(guest) | ({"problem": problem} if problem else {})
    if is_as_desired:
        reported["as_of"] = server["revision"]
    elif problem:
        reported["troubled_ms"] = server["found"].get("troubled_ms", tx.now_ms)
    if reported != server["found"]:
        tx.update_by(SERVERS, "id", server["id"], found=reported)
        tx.changed.add(server["id"])
    if server["task_state"] == states.SUSPENDING and problem and not is_as_desired:
        _fail(tx, server, f"Server {server['id']} could not be suspended: {problem}.", 500)
        servers.notify_host(tx, server, power=Power.ON)
    elif is_troubled(tx, reported) and _follows_guest(server):
        reason = f"The host cannot run server {server['id']}: {problem}."
        _fail(tx, server, reason, states.TRANSIENT, vm_state=states.ERROR)
    else:
        _reconcile(tx, server, guest, is_as_desired=is_as_desired)


def is_troubled(tx: Transaction, reported: Json) -> bool:
    """Return whether a host has been failing to run a guest for `TROUBLE_MS_MAX`."""
    return "troubled_ms" in reported and tx.now_ms - reported["troubled_ms"] >= TROUBLE_MS_MAX


def _follows_guest(server: ServerRow) -> bool:
    task = server["task_state"]
    return task in states.POWER_TASKS if task else server["vm_state"] == states.ACTIVE


def _fail(tx: Transaction, server: ServerRow, reason: str, code: int, **values: object) -> None:
    actions.end_power(tx, server["id"], reason)
    servers.set_fault(tx, server["id"], reason, code, task_state="", **values)


def _reconcile(
    tx: Transaction, server: ServerRow, guest: Found | None, *, is_as_desired: bool
) -> None:
    is_transient = servers.has_transient_fault(server)
    before = states.State(server["vm_state"], server["task_state"], server["power"])
    may_heal = is_transient and before.vm == states.ERROR
    after = states.reconcile(before, server["starts"], guest, may_heal=may_heal)
    if is_transient and is_as_desired and after.vm != states.ERROR:
        servers.change(tx, server["id"], fault=None)
    if after == before:
        return
    servers.change(tx, server["id"], vm_state=after.vm, task_state=after.task)
    actions.end_power(tx, server["id"])
    if after.power != before.power:
        actions.record(tx, server, "guest_shutdown")
        servers.notify_host(tx, server, power=after.power)


def _stored_state(guest: Found | None) -> Json:
    """Return the part of a guest's reported state that is stored with its server."""
    if guest is None:
        return {"phase": Phase.DEAD.value}
    return {
        "phase": guest.phase.value,
        "starts": guest.starts,
        "devices": sorted(guest.devices),
        "halves": sorted(guest.halves),
        "problem": guest.reason,
        "size": {
            name: getattr(guest, name)
            for name in ("vcpus", "vcpus_max", "memory_mib", "memory_mib_max")
        },
        "progress": asdict(guest.progress) if guest.progress else {},
        **({"mirrors": sorted(guest.mirrors)} if guest.mirrors else {}),
    }
