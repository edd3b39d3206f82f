"""The one screen that `atoll status` prints. Its length does not grow with the cluster. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from atoll.agent import census
from atoll.console import format_size, printable
from atoll.registry import AGENTS
from atoll.status import DUTIES, NOTES, failover_view, state_text
from storage.fleet.health import Reason, verdict
from storage.fleet.status import FILLING, UP, lag_text, rings_lines

REASONS_MAX: Final = 8
NAMES_MAX: Final = 5


def summary_lines(
    answer: Mapping[str, Any], reasons: Sequence[Reason], addresses: Sequence[tuple[str, str]]
) -> list[str]:
    """Return the verdict with its worst reasons, capacity, nodes, guests, addresses and agents.

    Args:
        answer: what `atoll status --json` prints.
        reasons: the findings of `atoll health`.
        addresses: label and URL of each.
    """
    worst_first = sorted(reasons, key=lambda one: -one.severity)
    lines = [f"{verdict(reasons).name}: {state_text(answer)}"]
    lines += [f"  {one.severity.name.lower()}: {one.message}" for one in worst_first[:REASONS_MAX]]
    if len(reasons) > REASONS_MAX:
        lines.append(f"  and {len(reasons) - REASONS_MAX} more; atoll health lists all")
    if "fleet" in answer and answer["fleet"]["rings"]["epoch"]:  # scripts wait here for a change
        lines += rings_lines(answer["fleet"]["rings"])
    rows = [*_store(answer), *_services(answer["roles"]), *_guests(answer["roles"]), *addresses]
    rows += [
        (one["name"], f"{one['phase']} on this host (agent)")
        for one in answer["roles"]
        if one["role"] in AGENTS
    ]
    rows += [("Note", warning) for warning in answer.get("warnings", ())]
    return [*map(printable, lines), "", *(f"{label:10} {text}" for label, text in rows)]


def _store(answer: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    running = sum(role["phase"] == "running" for role in answer["roles"])
    processes = f"{running} of {len(answer['roles'])} processes running here"
    if (fleet := answer.get("fleet")) is None:
        yield "Nodes", processes
        return
    devices = [one for one in fleet["devices"] if one["state"] in (UP, FILLING)]
    # Devices that share a file system each report all of its space.
    disks = {one.get("file_system") or one["device"]: one for one in devices}.values()
    available, total = (
        sum(one[key] for one in disks) for key in ("available_bytes", "total_bytes")
    )
    space = f"{format_size(available)} available of {format_size(total)}, before copies"
    yield "Capacity", f"{space}; {len(devices)} of {len(fleet['devices'])} devices up"
    up = sum(node["state"] == UP for node in fleet["nodes"])
    yield "Nodes", f"{up} of {len(fleet['nodes'])} up; {processes}"
    yield from version_rows(fleet["nodes"])
    for lag in fleet.get("replication_lags", ()):
        yield "Lag", printable(lag_text(lag))


def version_rows(nodes: Sequence[Mapping[str, Any]]) -> Iterator[tuple[str, str]]:
    """Yield a row for each version that nodes report, with the first of their names."""
    names: dict[str, list[str]] = {}
    for node in nodes:
        if "version" in node:
            names.setdefault(node["version"], []).append(node["name"])
    for version, all_names in sorted(names.items()):
        where = ", ".join(all_names[:NAMES_MAX])
        if len(all_names) > NAMES_MAX:
            where += f" and {len(all_names) - NAMES_MAX} more"
        yield "Version", printable(f"{version} on {where}" if len(nodes) > 1 else version)


def _services(roles: Sequence[Mapping[str, Any]]) -> Iterator[tuple[str, str]]:
    view = failover_view(roles)
    if view and view["active"] and not view["is_shared"]:
        standbys, more = view["standbys"][:NAMES_MAX], len(view["standbys"]) - NAMES_MAX
        names = (", ".join(standbys) or "none") + f" and {more} more" * (more > 0)
        yield "Services", printable(f"active on {view['active']}; standby: {names}")


def _guests(roles: Sequence[Mapping[str, Any]]) -> Iterator[tuple[str, str]]:
    statuses = {role["role"]: role["status"] for role in roles}
    counts = statuses.get("control", {}).get(DUTIES, {}).get(f"compute.{census.NAME}", {})
    agent = statuses.get("compute", {})
    emulated = "; emulated here, without KVM" if agent.get(NOTES) else ""
    if "servers" in counts:
        hosts = f"{counts['agents_up']} of {counts['agents_up'] + counts['agents_down']} hosts up"
        yield "Guests", f"{counts['active']} of {counts['servers']} active; {hosts}{emulated}"
    elif "guests" in agent:
        yield "Guests", f"{agent['running']} of {agent['guests']} running on this host{emulated}"
