"""Availability zones, pools with their capacity and capabilities, and hosts."""

from __future__ import annotations

from collections import Counter, defaultdict

from atoll.json_types import Json
from atoll.times import format_time_ms
from atoll.web import Call, ResponseBody
from volume import model
from volume.api.backends.services import BINARY
from volume.api.calls import operation, transaction
from volume.service import backends, types
from volume.service.scheduler import BACKEND_NAME, mismatch, pool_name
from volume.service.transaction import Transaction

_USAGE = ("volume_count", "total_volume_gb", "snapshot_count", "total_snapshot_gb")


@transaction
def list_zones(tx: Transaction, _call: Call[None]) -> ResponseBody:
    """List availability zones."""
    known = backends.by_name(tx).values()
    available = {one.zone for one in known if one.is_up and one.is_enabled}
    zones = sorted({one.zone for one in known})
    view = [{"zoneName": zone, "zoneState": {"available": zone in available}} for zone in zones]
    return {"availabilityZoneInfo": view}


@transaction
def list_pools(tx: Transaction, call: Call[None]) -> ResponseBody:
    """List pools by name, capability or `volume_type`; with `detail=true` also their capacity."""
    specs: Json = {key: value for key, value in call.query.items() if key != "detail"}
    name = specs.pop("name", None)
    if volume_type := specs.pop("volume_type", None):
        specs |= types.named(tx, volume_type)["extra_specs"]
    view = {}
    for backend in sorted(backends.measured(tx), key=lambda backend: backend.is_up):
        if name in (None, pool_name(backend.name)) and not mismatch(backend, specs):
            detail: Json = {
                "capabilities": backend.capabilities
                | {"timestamp": format_time_ms(backend.heard_ms, Transaction.TIME_FORMAT)}
            }
            view[backend.pool] = {"name": pool_name(backend.name)} | (
                detail if call.query.flag("detail") else {}
            )
    return {"pools": list(view.values())}


@transaction
def get_capabilities(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show the capabilities of a back end that extra specs can match."""
    backend = backends.get(tx, call.path["host"])
    capabilities, same = backend.capabilities, (BACKEND_NAME, "vendor_name", "driver_version")
    return {
        **{name: capabilities[name] for name in (*same, "storage_protocol")},
        **dict.fromkeys(("description", "display_name", "visibility")),
        "namespace": f"OS::Storage::Capabilities::{backend.name}",
        "pool_name": backend.pool,
        "replication_targets": [],
        "properties": {
            name: {"title": name, "description": f"It is {value}.", "type": "boolean"}
            for name, value in capabilities.items()
            if isinstance(value, bool)
        },
    }


@transaction
def list_hosts(tx: Transaction, call: Call[None]) -> ResponseBody:
    """List the back ends as hosts."""
    view = [
        {
            "host_name": one.name,
            "service": BINARY,
            "zone": one.zone,
            "service-status": "available" if one.is_up else "unavailable",
            "service-state": "enabled" if one.is_enabled else "disabled",
            "last-update": format_time_ms(one.heard_ms, Transaction.TIME_FORMAT),
        }
        for one in backends.by_name(tx).values()
        if call.query.get("zone", one.zone) == one.zone
    ]
    return {"hosts": view}


@transaction
def get_host(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show a back end's usage, in total and for each project."""
    name = backends.get(tx, call.path["host"]).name
    usage: defaultdict[str, Counter[str]] = defaultdict(Counter, {"(total)": Counter()})
    for kind, table in (("volume", model.volumes), ("snapshot", model.snapshots)):
        for row in tx.where(table, host=name):
            for owner in ("(total)", row["project_id"]):
                usage[owner].update({f"{kind}_count": 1, f"total_{kind}_gb": row["size_gib"]})
    view = [
        {"resource": {"host": name, "project": owner, **{key: str(sums[key]) for key in _USAGE}}}
        for owner, sums in usage.items()
    ]
    return {"host": view}


ROUTES = (
    operation("GET os-availability-zone", list_zones, "list_zones"),
    operation("GET scheduler-stats/get_pools", list_pools, "list_services"),
    operation("GET capabilities/{host}", get_capabilities, "list_services"),
    operation("GET os-hosts", list_hosts, "list_services"),
    operation("GET os-hosts/{host}", get_host, "list_services"),
)
