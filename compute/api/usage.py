"""The API `os-simple-tenant-usage`: server hours per project."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import groupby

from sqlalchemy import ColumnElement, or_, select

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.listing import ALL
from atoll.sql.transaction import SYSTEM
from atoll.times import format_time_ms
from atoll.web import Call, ResponseBody, caller_of, next_links
from compute.api.calls import NovaListing, format_time, parse_ms, route
from compute.errors import NotFoundError
from compute.facade import Compute
from compute.model.rows import ServerRow
from compute.service import servers
from compute.service.hosts import hosts
from compute.service.servers import SERVERS

_HOUR_MS = 3_600_000
_MONTH_MS = 30 * 24 * _HOUR_MS


async def list_usage(compute: Compute, call: Call[None]) -> ResponseBody:
    """List the server usage of all projects."""
    call.allow()
    usages, rows = await _find(compute, call)
    if not call.query.flag("detailed"):
        for usage in usages:
            del usage["server_usages"]
    return {"tenant_usages": usages, **call.since(40, **next_links(call, "tenant_usages", rows))}


async def get_usage(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show the server usage of a project."""
    call.allow(project=call.path["project_id"])
    usages, rows = await _find(compute, call, SERVERS.c.project_id == call.path["project_id"])
    more = call.since(40, **next_links(call, "tenant_usage", rows))
    return {"tenant_usage": usages[0] if usages else {}, **more}


async def _find(
    compute: Compute, call: Call[None], *conditions: ColumnElement[bool]
) -> tuple[list[Json], list[ServerRow]]:
    """Return each project's usage, by default for the last 30 days, and the servers counted."""
    query, now_ms = call.query, compute.now_ms()
    if call.request.url.path.endswith("/"):
        raise NotFoundError("The resource could not be found.")
    end_ms = parse_ms(query["end"]) if "end" in query else now_ms
    begin_ms = parse_ms(query["start"]) if "start" in query else end_ms - _MONTH_MS
    if begin_ms >= end_ms:
        raise InvalidError("Invalid start time. The start time cannot occur after the end time.")
    end_ms = min(end_ms, now_ms)
    overlaps = (
        SERVERS.c.launched_at != "",
        SERVERS.c.launched_at <= format_time_ms(end_ms),
        or_(SERVERS.c.deleted_at == "", SERVERS.c.deleted_at > format_time_ms(begin_ms)),
    )
    page = replace(call.page if call.at_least(40) else ALL, sort=(("project_id", False),))
    statement = select(SERVERS).where(*overlaps, *conditions)
    rows = await compute.read(SYSTEM, servers.list_servers, page, statement)
    usages = (_server(row, begin_ms, end_ms) for row in rows)
    period = {"start": format_time(max(1, begin_ms)), "stop": format_time(end_ms)}
    return [
        _sum(list(some)) | period for _, some in groupby(usages, lambda one: one["tenant_id"])
    ], rows


def _sum(usages: Sequence[Json]) -> Json:
    """Sum up the usage of one project's servers."""
    return {
        "tenant_id": usages[0]["tenant_id"],
        "total_hours": sum(one["hours"] for one in usages),
        **{
            f"total_{name}_usage": sum(one["hours"] * one[name] for one in usages)
            for name in ("vcpus", "memory_mb", "local_gb")
        },
        "server_usages": usages,
    }


def _server(row: ServerRow, begin_ms: int, end_ms: int) -> Json:
    launched_ms, flavor = parse_ms(row["launched_at"]), row["flavor"]
    ended_ms = parse_ms(row["deleted_at"]) if row["deleted_at"] else end_ms
    return {
        "instance_id": row["id"],
        "name": row["name"],
        "tenant_id": row["project_id"],
        "state": "terminated" if row["deleted_at"] else row["vm_state"],
        "flavor": flavor["name"],
        "vcpus": flavor["vcpus"],
        "memory_mb": flavor["memory_mib"],
        "local_gb": flavor["disk_gib"] + flavor["ephemeral_gib"],
        "started_at": format_time(launched_ms),
        "ended_at": format_time(ended_ms) if row["deleted_at"] else None,
        "hours": max(0, min(ended_ms, end_ms) - max(launched_ms, begin_ms)) / _HOUR_MS,
        "uptime": (ended_ms - launched_ms) // 1000,
    }


async def get_audit_log(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show an empty usage audit log, as Nova does by default. Use metering for usage."""
    names = [host["name"] for host in await compute.read(caller_of(call), hosts.list_hosts)]
    before_ms = parse_ms(call.path["before"]) if call.path else compute.now_ms()
    end = datetime.fromtimestamp(before_ms // 1000, UTC).date().replace(day=1)
    view = {
        "period_beginning": f"{(end - timedelta(days=1)).replace(day=1)} 00:00:00",
        "period_ending": f"{end} 00:00:00",
        "hosts_not_run": names,
        "log": {},
        "overall_status": f"0 of {len(names)} hosts done. 0 errors.",
        **dict.fromkeys(("num_hosts", "num_hosts_not_run"), len(names)),
        **dict.fromkeys(
            ("num_hosts_done", "num_hosts_running", "total_errors", "total_instances"), 0
        ),
    }
    return {"instance_usage_audit_log" if call.path else "instance_usage_audit_logs": view}


_PERIOD, _USAGE = NovaListing(also=("start", "end", "detailed")), "os-simple-tenant-usage"
ROUTES = (
    route("GET", _USAGE, list_usage, "list_usage", listing=_PERIOD),
    route("GET", f"{_USAGE}/{{project_id}}", get_usage, "get_usage", listing=_PERIOD),
    route("GET", "os-instance_usage_audit_log", get_audit_log, "list_usage"),
    route("GET", "os-instance_usage_audit_log/{before}", get_audit_log, "list_usage"),
)
