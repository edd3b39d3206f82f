"""Hosts as services that operators switch, as availability zones, and as `os-hosts`."""

from __future__ import annotations

from typing import Annotated, Any, Literal

from sqlalchemy import String, cast, select

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.web import Call, HttpError, ResponseBody, Versions, caller_of
from compute.api.bodies import Body, Name
from compute.api.calls import NovaListing, moment, route
from compute.errors import NotFoundError
from compute.facade import Compute
from compute.service.hosts import aggregates, hosts
from compute.service.hosts.hosts import HOSTS
from compute.service.servers import SERVERS
from compute.service.transaction import Transaction

BINARY = "nova-compute"
"""As operators and their scripts know the agent of a host."""
_OLD_ACTIONS = {
    "enable": ("status",),
    "disable": ("status",),
    "disable-log-reason": ("status", "disabled_reason"),
    "force-down": ("forced_down",),
}


class ServiceChanges(Body):
    """Whether a host gets new servers, and whether it counts as down."""

    status: Annotated[Literal["enabled", "disabled"] | None, Versions(53)] = None
    disabled_reason: Name = ""
    forced_down: Annotated[bool | None, Versions(11)] = None
    host: Annotated[Name, Versions(until=52)] = ""
    binary: Annotated[Name, Versions(until=52)] = BINARY


class HostChanges(Body):
    """Whether a host gets new servers."""

    status: Literal["enable", "disable"] | None = None
    maintenance_mode: Literal["enable", "disable"] | None = None


def identify(call: Call[Any], host: Json) -> Json:
    """Return what services and hypervisors both show of a host."""
    return {
        "id": host["id" if call.at_least(53) else "number"],
        "state": "up" if host["is_up"] else "down",
        "status": "enabled" if host["is_enabled"] else "disabled",
    }


def by_id(tx: Transaction, kind: str, id_: str) -> Json:
    """Return a host by its number or its UUID."""
    for host in hosts.list_hosts(tx, (HOSTS.c.id == id_) | (cast(HOSTS.c.number, String) == id_)):
        return host
    raise NotFoundError(f"{kind} with ID '{id_}' could not be found.")


def _show(call: Call[Any], host: Json) -> Json:
    return {
        **identify(call, host),
        "binary": BINARY,
        "host": host["name"],
        "zone": host["zone"],
        "updated_at": moment(host["heard_ms"]),
        "disabled_reason": host["disabled_reason"] or None,
        **call.since(11, forced_down=host["is_forced_down"]),
    }


async def list_services(compute: Compute, call: Call[None]) -> ResponseBody:
    """List services: the agent of each host."""
    query = call.query
    only = [HOSTS.c.name == name for name in query.getlist("host")[-1:]]
    rows = await compute.read(caller_of(call), hosts.list_hosts, *only)
    return {"services": [_show(call, row) for row in rows if query.get("binary", BINARY) == BINARY]}


def _columns(told: ServiceChanges, status: str | None) -> Json:
    if told.disabled_reason and status != "disabled":
        raise InvalidError("Specifying 'disabled_reason' needs the status 'disabled'.")
    found: Json = {} if told.forced_down is None else {"is_forced_down": told.forced_down}
    if status:
        found |= {"is_enabled": status == "enabled", "disabled_reason": told.disabled_reason}
    if not found:
        raise InvalidError(
            "No updates were requested. Fields 'status' or 'forced_down' should be specified."
        )
    return found


async def update_service(compute: Compute, call: Call[ServiceChanges]) -> ResponseBody:
    """Enable or disable a host, or declare it down. Until 2.52 the path names the action."""
    caller, told, named = caller_of(call), call.body, call.path["service_id"]
    if call.at_least(53):
        name = (await compute.read(caller, by_id, "Service", named))["name"]
        host = await compute.write(caller, hosts.change, name, **_columns(told, told.status))
        return {"service": _show(call, host)}
    if named not in _OLD_ACTIONS or told.binary != BINARY:
        raise NotFoundError(f"Could not find action {named} of binary {told.binary}.")
    status = None if named == "force-down" else f"{named.partition('-')[0]}d"
    shown = _show(
        call, await compute.write(caller, hosts.change, told.host, **_columns(told, status))
    )
    return {"service": {name: shown[name] for name in ("host", "binary", *_OLD_ACTIONS[named])}}


async def delete_service(compute: Compute, call: Call[None]) -> None:
    """Forget a host that has no servers. It comes back if its agent still runs."""
    host = await compute.read(caller_of(call), by_id, "Service", call.path["service_id"])
    await compute.write(caller_of(call), aggregates.forget_host, host["name"])


async def list_zones(compute: Compute, call: Call[None]) -> ResponseBody:
    """List availability zones."""
    rows = await compute.read(caller_of(call), hosts.list_hosts)
    return {"availabilityZoneInfo": [zone | {"hosts": None} for zone in _zones(rows)]}


async def list_zone_details(compute: Compute, call: Call[None]) -> ResponseBody:
    """List availability zones with their hosts."""
    return {"availabilityZoneInfo": _zones(await compute.read(caller_of(call), hosts.list_hosts))}


def _zones(rows: list[Json]) -> list[Json]:
    usable = {row["zone"] for row in rows if row["is_up"] and row["is_enabled"]}
    agents: dict[str, Json] = {name: {} for name in hosts.zones_of(rows)}
    for row in rows:
        state = {"available": row["is_up"], "active": row["is_enabled"]}
        agents[row["zone"]][row["name"]] = {
            BINARY: {**state, "updated_at": moment(row["heard_ms"])}
        }
    return [
        {"zoneName": name, "zoneState": {"available": name in usable}, "hosts": found}
        for name, found in agents.items()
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
    """Show what a host has, and what each project uses of it."""

    def run(transaction: Transaction) -> list[Json]:
        host = hosts.get(transaction, call.path["host_name"])
        sizes = {"(total)": (host["vcpus"], host["memory_mib"])}
        sizes["(used_now)"] = sizes["(used_max)"] = host["vcpus_used"], host["memory_used_mib"]
        for server in transaction.rows(select(SERVERS).filter_by(host=host["name"])):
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
    name, told = call.path["host_name"], call.body
    if told.maintenance_mode:
        await refuse_power(compute, call)
    if not told.status:
        raise InvalidError("'status' or 'maintenance_mode' needed for host update")
    await compute.write(
        caller_of(call), hosts.change, name, is_enabled=told.status == "enable", disabled_reason=""
    )
    return {"host": name, "status": f"{told.status}d"}


async def refuse_power(compute: Compute, call: Call[Any]) -> None:
    """Answer 501, as Nova does with libvirt: hosts are not switched through the API."""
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
