"""The hypervisors API. Disk sizes are always 0, because servers' disks are volumes."""

from __future__ import annotations

import json
from collections.abc import Sequence
from datetime import timedelta
from typing import Any

from sqlalchemy import select

from atoll.json_types import Json
from atoll.web import Call, ResponseBody, caller_of, next_links
from compute.api.calls import NovaListing, page_of, route
from compute.api.hosts.services import by_id, identify
from compute.errors import NotFoundError
from compute.facade import Compute
from compute.service.hosts import hosts
from compute.service.hosts.hosts import HOSTS, HostStatus
from compute.service.servers import SERVERS
from compute.service.transaction import Transaction


class _Hypervisor(HostStatus):
    """A host, with the ids and task states of its servers."""

    servers: list[Json]


def _with_servers(tx: Transaction, rows: Sequence[HostStatus]) -> list[_Hypervisor]:
    by_name: dict[str, _Hypervisor] = {row["name"]: {**row, "servers": []} for row in rows}
    query = select(SERVERS.c.id, SERVERS.c.host, SERVERS.c.task_state)
    for server in tx.rows(query.where(SERVERS.c.host.in_(by_name))):
        by_name[server["host"]]["servers"].append(server)
    return list(by_name.values())


def _summary(call: Call[Any], host: _Hypervisor) -> Json:
    view = {**identify(call, host), "hypervisor_hostname": host["name"]}
    with_servers = call.query.flag("with_servers") or call.request.url.path.endswith("/servers")
    if with_servers and (host["servers"] or call.at_least(75)):
        view["servers"] = [{"uuid": one["id"], "name": one["id"]} for one in host["servers"]]
    return view


def _sizes(rows: Sequence[_Hypervisor]) -> dict[str, int]:
    memory_mib = sum(row["memory_mib"] for row in rows)
    memory_used_mib = sum(row["memory_used_mib"] for row in rows)
    return {
        "vcpus": sum(row["vcpus"] for row in rows),
        "vcpus_used": sum(row["vcpus_used"] for row in rows),
        "memory_mb": memory_mib,
        "memory_mb_used": memory_used_mib,
        "free_ram_mb": memory_mib - memory_used_mib,
        **dict.fromkeys(("local_gb", "local_gb_used", "free_disk_gb", "disk_available_least"), 0),
        "running_vms": sum(len(row["servers"]) for row in rows),
        "current_workload": sum(bool(one["task_state"]) for row in rows for one in row["servers"]),
    }


def _uptime(host: HostStatus) -> str:
    heard_s = host["heard_ms"] // 1000
    uptime_s = heard_s - (host["facts"].get("booted_s") or heard_s)
    return f"up {timedelta(seconds=max(0, uptime_s))}"  # a recovery resets `heard_ms`


def _details(call: Call[Any], host: _Hypervisor) -> Json:
    facts, view = host["facts"], _summary(call, host)
    cpu = {"model": facts["cpu"], "accelerator": facts["accelerator"]}
    reason = host["disabled_reason"] or None
    return {
        **view,
        "hypervisor_type": facts["kind"],
        "hypervisor_version": facts["version"],
        "host_ip": hosts.address_of(host)[0],
        "service": {"id": view["id"], "host": host["name"], "disabled_reason": reason},
        **call.until(87, cpu_info=cpu, **_sizes([host])),
        **call.until(27, cpu_info=json.dumps(cpu)),
        **call.since(88, uptime=_uptime(host) if host["is_up"] else None),
    }


async def list_hypervisors(compute: Compute, call: Call[None]) -> ResponseBody:
    """List hypervisors, optionally only those whose name contains a string."""
    part = call.path.get("hypervisor_id") or call.query.get("hypervisor_hostname_pattern", "")

    def run(tx: Transaction) -> list[_Hypervisor]:
        rows = hosts.list_hosts(tx, HOSTS.c.name.contains(part, autoescape=True))
        if part and not rows:
            raise NotFoundError(f"No hypervisor matching '{part}' could be found.")
        key = "id" if call.at_least(53) else "number"
        return _with_servers(tx, page_of(call, rows, key) if call.at_least(33) else rows)

    show = _details if call.request.url.path.endswith("/detail") else _summary
    view = [show(call, row) for row in await compute.read(caller_of(call), run)]
    return {"hypervisors": view, **call.since(33, **next_links(call, "hypervisors", view))}


def _one(tx: Transaction, hypervisor_id: str) -> _Hypervisor:
    return _with_servers(tx, [by_id(tx, "Hypervisor", hypervisor_id)])[0]


async def get_hypervisor(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show a hypervisor."""
    return {"hypervisor": _details(call, await compute.read(caller_of(call), _one, **call.path))}


async def get_uptime(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show a host's uptime at its last report."""
    host = await compute.read(caller_of(call), _one, **call.path)
    return {"hypervisor": {**_summary(call, host), "uptime": _uptime(host)}}


async def get_statistics(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show the total capacity and usage of the enabled hypervisors."""
    enabled = await compute.read(caller_of(call), hosts.list_hosts, HOSTS.c.is_enabled)
    rows = await compute.read(caller_of(call), _with_servers, enabled)
    return {"hypervisor_statistics": {"count": len(rows), **_sizes(rows)}}


_ALL, _ONE, _SEE = "os-hypervisors", "os-hypervisors/{hypervisor_id}", "list_hypervisors"
_LISTING = NovaListing(also=("hypervisor_hostname_pattern", "with_servers"))
ROUTES = (
    route("GET", _ALL, list_hypervisors, _SEE, listing=_LISTING),
    route("GET", f"{_ALL}/detail", list_hypervisors, _SEE, listing=_LISTING),
    route("GET", f"{_ALL}/statistics", get_statistics, _SEE, until=87),
    route("GET", _ONE, get_hypervisor, _SEE),
    route("GET", f"{_ONE}/uptime", get_uptime, _SEE, until=87),
    route("GET", f"{_ONE}/search", list_hypervisors, _SEE, until=52),
    route("GET", f"{_ONE}/servers", list_hypervisors, _SEE, until=52),
)
