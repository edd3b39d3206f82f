"""The APIs for compute services, availability zones and `os-hosts`."""

from __future__ import annotations

from typing import Annotated, Any, Literal

from sqlalchemy import String, cast

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.web import Call, HttpError, ResponseBody, Versions, caller_of
from compute.api.bodies import Body, Name
from compute.api.calls import NovaListing, format_time, route
from compute.errors import NotFoundError
from compute.facade import Compute
from compute.service.hosts import aggregates, hosts
from compute.service.hosts.hosts import HOSTS, HostStatus
from compute.service.servers import SERVERS
from compute.service.transaction import Transaction

BINARY = "nova-compute"
"""The name under which operators and their scripts know a host's agent."""
_OLD_ACTIONS = {
    "enable": ("status",),
    "disable": ("status",),
    "disable-log-reason": ("status", "disabled_reason"),
    "force-down": ("forced_down",),
}


class ServiceChanges(Body):
    """Whether a host is enabled for scheduling, and whether it is forced down."""

    status: Annotated[Literal["enabled", "disabled"] | None, Versions(53)] = None
    disabled_reason: Name = ""
    forced_down: Annotated[bool | None, Versions(11)] = None
    host: Annotated[Name, Versions(until=52)] = ""
    binary: Annotated[Name, Versions(until=52)] = BINARY


class HostChanges(Body):
    """Whether a host is enabled for scheduling."""

    status: Literal["enable", "disable"] | None = None
    maintenance_mode: Literal["enable", "disable"] | None = None


def identify(call: Call[Any], host: HostStatus) -> Json:
    """Return the fields that a host's service view and hypervisor view share."""
    return {
        "id": host["id"] if call.at_least(53) else host["number"],
        "state": "up" if host["is_up"] else "down",
        "status": "enabled" if host["is_enabled"] else "disabled",
    }


def by_id(tx: Transaction, kind: str, id_: str) -> HostStatus:
    """Return a host by its number or its UUID."""
    for host in hosts.list_hosts(tx, (HOSTS.c.id == id_) | (cast(HOSTS.c.number, String) == id_)):
        return host
    raise NotFoundError(f"{kind} with ID '{id_}' could not be found.")


def _show(call: Call[Any], host: HostStatus) -> Json:
    return {
        **identify(call, host),
        "binary": BINARY,
        "host": host["name"],
        "zone": host["zone"],
        "updated_at": format_time(host["heard_ms"]),
        "disabled_reason": host["disabled_reason"] or None,
        **call.since(11, forced_down=host["is_forced_down"]),
    }


async def list_services(compute: Compute, call: Call[None]) -> ResponseBody:
    """List compute services: one agent per host."""
    query = call.query
    only = [HOSTS.c.name == name for name in query.getlist("host")[-1:]]
    rows = await compute.read(caller_of(call), hosts.list_hosts, *only)
    return {"services": [_show(call, row) for row in rows if query.get("binary", BINARY) == BINARY]}


def _columns(body: ServiceChanges, status: str | None) -> Json:
    if body.disabled_reason and status != "disabled":
        raise InvalidError("Specifying 'disabled_reason' needs the status 'disabled'.")
    columns: Json = {} if body.forced_down is None else {"is_forced_down": body.forced_down}
    if status:
        columns |= {"is_enabled": status == "enabled", "disabled_reason": body.disabled_reason}
    if not columns:
        raise InvalidError(
            "No updates were requested. Fields 'status' or 'forced_down' should be specified."
        )
    return columns


async def update_service(compute: Compute, call: Call[ServiceChanges]) -> ResponseBody:
    """Enable, disable or force down a host. Up to microversion 2.52, the path names the action."""
    caller, body, named = caller_of(call), call.body, call.path["service_id"]
    if call.at_least(53):
        name = (await compute.read(caller, by_id, "Service", named))["name"]
        host = await compute.write(caller, hosts.change, name, **_columns(body, body.status))
        return {"service": _show(call, host)}
    if named not in _OLD_ACTIONS or body.binary != BINARY:
        raise NotFoundError(f"Could not find action {named} of binary {body.binary}.")
    status = None if named == "force-down" else f"{named.partition('-')[0]}d"
    view = _show(
        call, await compute.write(caller, hosts.change, body.host, **_columns(body, status))
    )
    return {"service": {name: view[name] for name in ("host", "binary", *_OLD_ACTIONS[named])}}


async def delete_service(compute: Compute, call: Call[None]) -> None:
    """Delete the service of a host without servers. It reappears if its agent still runs."""
    host = await compute.read(caller_of(call), by_id, "Service", call.path["service_id"])
    await compute.write(caller_of(call), aggregates.forget_host, host["name"])


async def list_zones(compute: Compute, call: Call[None]) -> ResponseBody:
    """List availability zones."""
    rows = await compute.read(caller_of(call), hosts.list_hosts)
    return {"availabilityZoneInfo": [zone | {"hosts": None} for zone in _zones(rows)]}


async def list_zone_details(compute: Compute, call: Call[None]) -> ResponseBody:
    """List availability zones with their hosts."""
    return {"availabilityZoneInfo": _zones(await compute.read(caller_of(call), hosts.list_hosts))}


def _zones(rows: list[HostStatus]) -> list[Json]:
    usable = {row["zone"] for row in rows if row["is_up"] and row["is_enabled"]}
    agents: dict[str, Json] = {name: {} for name in hosts.zones_of(rows)}
    for row in rows:
        state = {"available": row["is_up"], "active": row["is_enabled"]}
        agents[row["zone"]][row["name"]] = {
            BINARY: {**state, "updated_at": format_time(row["heard_ms"])}
        }
    return [
        {"zoneName": name, "zoneState": {"available": name in usable}, "hosts": by_host}
        for name, by_host in agents.items()
    ]


async def list_hosts(compute: Compute, call: Call[None]) -> ResponseBody:
    """List hosts."""
    only = [HOSTS.c.zone == zone for zone in call.query.getlist("zone")[-1:] if zone]
    rows = await compute.read(caller_of(call), hosts.list_hosts, *only)
    return {
        "hosts": [
            {"host_name": row["name"], "service": "compute", "zone": row["zone"]} for row in rows
        ]
    }


async def get_host(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show a host's capacity, and each project's usage of it."""

    def run(tx: Transaction) -> list[Json]:
        host = hosts.get(tx, call.path["host_name"])
        sizes = {"(total)": (host["vcpus"], host["memory_mib"])}
        sizes["(used_now)"] = sizes["(used_max)"] = host["vcpus_used"], host["memory_used_mib"]
        for server in tx.where(SERVERS, host=host["name"]):
            (vcpus, memory_mib), flavor = sizes.get(server["project_id"], (0, 0)), server["flavor"]
            sizes[server["project_id"]] = vcpus + flavor["vcpus"], memory_mib + flavor["memory_mib"]
        return [
            {
                "host": host["name"],
                "project": name,
                "cpu": vcpus,
                "memory_mb": memory_mib,
                "disk_gb": 0,
            }
            for name, (vcpus, memory_mib) in sizes.items()
        ]

    return {"host": [{"resource": one} for one in await compute.read(caller_of(call), run)]}


async def update_host(compute: Compute, call: Call[HostChanges]) -> ResponseBody:
    """Enable or disable a host."""
    name, body = call.path["host_name"], call.body
    if body.maintenance_mode:
        await refuse_power(compute, call)
    if not body.status:
        raise InvalidError("'status' or 'maintenance_mode' needed for host update")
    await compute.write(
        caller_of(call), hosts.change, name, is_enabled=body.status == "enable", disabled_reason=""
    )
    return {"host": name, "status": f"{body.status}d"}


async def refuse_power(compute: Compute, call: Call[Any]) -> None:
    """Respond with 501, as Nova does with libvirt: host power actions are not supported."""
    await compute.read(caller_of(call), hosts.get, call.path["host_name"])
    raise HttpError(501, "The requested functionality is not supported.")


_SERVICE, _HOST = "os-services/{service_id}", "os-hosts/{host_name}"
ROUTES = (
    route(
        "GET",
        "os-services",
        list_services,
        "list_services",
        listing=NovaListing(also=("host", "binary")),
    ),
    route("PUT", _SERVICE, update_service, "update_services", body=ServiceChanges),
    route("DELETE", _SERVICE, delete_service, "update_services", 204),
    route("GET", "os-availability-zone", list_zones, "list_availability_zones"),
    route("GET", "os-availability-zone/detail", list_zone_details, "list_services"),
    route("GET", "os-hosts", list_hosts, "list_services", until=42),
    route("GET", _HOST, get_host, "list_services", until=42),
    route("PUT", _HOST, update_host, "update_services", body=HostChanges, until=42),
    *(
        route("GET", f"{_HOST}/{verb}", refuse_power, "update_services", until=42)
        for verb in ("startup", "shutdown", "reboot")
    ),
)
