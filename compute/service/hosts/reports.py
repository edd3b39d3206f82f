"""Takes in what the agent of a host tells: its size, its guests, and its live migrations."""

from __future__ import annotations

from dataclasses import asdict

from sqlalchemy import select

from atoll.json_types import Json
from compute.driver.interface import Found, Phase
from compute.protocol.desired_state import Power
from compute.protocol.reports import Report
from compute.service import actions, migrations, servers, states
from compute.service.hosts import hosts
from compute.service.hosts.hosts import HOSTS, TOMBSTONES
from compute.service.servers import SERVERS
from compute.service.transaction import Transaction
from compute.settings import ComputeSettings

TROUBLE_MS_MAX = 45_000
"""So long a host may fail at a guest, and try again, before that is the server's fault."""


def handle_report(tx: Transaction, report: Report, settings: ComputeSettings, known: int) -> None:
    """Take note of how things stand on a host.

    Args:
        tx: the transaction.
        settings: how much of it guests may have.
        known: the last revision of these tables that the agent knows.
    """
    moving = migrations.running_at(tx, report.name)
    for migration in moving.values():
        _take_migration(tx, report, migration)
    mine = tx.rows(select(SERVERS).where(SERVERS.c.host == report.name, SERVERS.c.is_defined))
    for server in mine:
        is_informed = known >= server["revision"]
        problem = report.problems.get(server["id"], "") if is_informed else ""
        _take_guest(tx, server, report.guests.get(server["id"]), problem)
    buried = tx.rows(select(TOMBSTONES).where(TOMBSTONES.c.host == report.name))
    for stone in buried:
        if stone["revision"] <= known and stone["id"] not in report.guests:
            hosts.remove_tombstone(tx, report.name, stone["id"])
    values = {
        "heard_ms": tx.now_ms,
        "vcpus": int(report.host.vcpus * settings.vcpus_a_processor),
        "memory_mib": max(0, report.host.memory_mib - settings.memory_reserved_mib),
        "facts": asdict(report.host),
        "unknown": sorted(report.guests.keys() - moving - {row["id"] for row in mine + buried}),
    }
    if not tx.update(HOSTS, HOSTS.c.name == report.name, **values):
        tx.insert(HOSTS, id=tx.new_id(), name=report.name, zone=hosts.ZONE, **values)


def _take_migration(tx: Transaction, report: Report, migration: Json) -> None:
    """Decide a live migration here, so that the answer to this report already ends the silence."""
    found = report.guests.get(migration["server_id"])
    has_arrived = found and (found.phase, found.migration_id) == (Phase.ARRIVED, migration["id"])
    if report.name == migration["destination"] and has_arrived:
        migrations.commit(tx, migration)
    elif reason := report.failed_migrations.get(migration["id"]):
        migrations.abort(tx, migration["server_id"], f"The live migration failed: {reason}.")


def _take_guest(tx: Transaction, server: Json, found: Found | None, problem: str) -> None:
    is_well = states.is_as_wanted(server["power"], server["starts"], found)
    told = _kept(found) | ({"problem": problem} if problem else {})
    if is_well:
        told["as_of"] = server["revision"]
    elif problem:
        told["troubled_ms"] = server["found"].get("troubled_ms", tx.now_ms)
    if told != server["found"]:
        tx.update(SERVERS, SERVERS.c.id == server["id"], found=told)
        tx.changed.add(server["id"])
    if server["task_state"] == states.SUSPENDING and problem and not is_well:
        _fail(tx, server, f"It cannot be suspended: {problem}.", 500)
        servers.notify_host(tx, server, power=Power.ON)
    elif is_troubled(tx, told) and _follows_guest(server):
        reason = f"Its host cannot run it: {problem}."
        _fail(tx, server, reason, states.TRANSIENT, vm_state=states.ERROR)
    else:
        _settle(tx, server, found, is_well=is_well)


def is_troubled(tx: Transaction, told: Json) -> bool:
    """Return whether a host has kept failing at a guest."""
    return "troubled_ms" in told and tx.now_ms - told["troubled_ms"] >= TROUBLE_MS_MAX


def _follows_guest(server: Json) -> bool:
    task = server["task_state"]
    return task in states.POWER_TASKS if task else server["vm_state"] == states.ACTIVE


def _fail(tx: Transaction, server: Json, reason: str, code: int, **values: object) -> None:
    actions.end_power(tx, server["id"], reason)
    servers.set_fault(tx, server["id"], reason, code, task_state="", **values)


def _settle(tx: Transaction, server: Json, found: Found | None, *, is_well: bool) -> None:
    is_transient = (server["fault"] or {}).get("code") == states.TRANSIENT
    before = states.State(server["vm_state"], server["task_state"], server["power"])
    may_heal = is_transient and before.vm == states.ERROR
    after = states.settle(before, server["starts"], found, may_heal=may_heal)
    if is_transient and is_well and after.vm != states.ERROR:
        servers.change(tx, server["id"], fault=None)
    if after == before:
        return
    servers.change(tx, server["id"], vm_state=after.vm, task_state=after.task)
    actions.end_power(tx, server["id"])
    if after.power != before.power:
        actions.record(tx, server, "guest_shutdown")
        servers.notify_host(tx, server, power=after.power)


def _kept(found: Found | None) -> Json:
    """Return what is kept of how a guest is."""
    if found is None:
        return {"phase": Phase.DEAD.value}
    return {
        "phase": found.phase.value,
        "starts": found.starts,
        "devices": sorted(found.devices),
        "halves": sorted(found.halves),
        "problem": found.reason,
        "size": {
            name: getattr(found, name)
            for name in ("vcpus", "vcpus_max", "memory_mib", "memory_mib_max")
        },
        "progress": asdict(found.progress) if found.progress else {},
    }
