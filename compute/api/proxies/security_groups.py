"""Nova's proxy API for security groups. It shows only ingress rules."""

from __future__ import annotations

from collections.abc import Mapping
from operator import itemgetter
from typing import Annotated, Any

from pydantic import BeforeValidator, Field

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.web import Call, ResponseBody, caller_of, enclosed
from compute.api.bodies import Body, Id, OptionalId, Text
from compute.api.calls import SERVER, NovaListing, page_of, payload, route, server_of
from compute.api.proxies.forwarder import forward, without_id
from compute.api.proxies.networks import listed
from compute.facade import Compute

GROUPS, RULES = "security-groups", "security-group-rules"
EVERYWHERE = "0.0.0.0/0"
ANY = -1
"""The port number that means all ports, or all ICMP types and codes."""
_PORTS = (1, 65_535)


class Group(Body):
    """The name and description of a security group."""

    name: Annotated[Text, Field(pattern=r"\S")]
    description: Text = ""


class NewRule(Body):
    """A new ingress rule."""

    parent_group_id: Id
    ip_protocol: Text | None = None
    from_port: Annotated[int | None, Field(ge=ANY, le=65_535)] = None
    to_port: Annotated[int | None, Field(ge=ANY, le=65_535)] = None
    cidr: Annotated[Text | None, BeforeValidator(lambda text: text or None)] = None
    group_id: OptionalId = None


GroupBody = enclosed("security_group", Group)
RuleBody = enclosed("security_group_rule", NewRule)


def _show(group: Mapping[str, Any], names: Mapping[str, str]) -> Json:
    fields = {name: group[name] for name in ("id", "name", "description", "tenant_id")}
    rules = [one for one in group["security_group_rules"] if one["direction"] == "ingress"]
    return {
        **fields,
        "rules": [_show_rule(one, names) for one in rules],
    }


def _show_rule(rule: Mapping[str, Any], names: Mapping[str, str]) -> Json:
    first, last = rule["port_range_min"], rule["port_range_max"]
    if first is None and last is None and rule["protocol"]:
        first, last = _PORTS if rule["protocol"] in ("tcp", "udp") else (ANY, ANY)
    member_of = rule["remote_group_id"]
    members = {"name": names.get(member_of, ""), "tenant_id": rule["tenant_id"]}
    return {
        "id": rule["id"],
        "parent_group_id": rule["security_group_id"],
        "ip_protocol": rule["protocol"],
        "from_port": first,
        "to_port": last,
        "group": members if member_of else {},
        "ip_range": {} if member_of else {"cidr": rule["remote_ip_prefix"] or EVERYWHERE},
    }


async def _forward(compute: Compute, call: Call[Any], plural: str, **body: Json) -> Any:
    """Forward the request to the network API, with the same method and resource id."""
    target = call.request.method.replace("HEAD", "GET"), plural, *call.path.values()
    response = await forward(compute, call, "network", *target, body=body or None)
    return response and next(iter(response.values()))


async def _names(compute: Compute, call: Call[Any], project_id: str) -> Mapping[str, str]:
    """Return the names of a project's security groups, by id."""
    return {
        one["id"]: one["name"] for one in await listed(compute, call, GROUPS, project_id=project_id)
    }


async def list_groups(compute: Compute, call: Call[None]) -> ResponseBody:
    """List security groups."""
    is_of_all = caller_of(call).is_admin and call.query.flag("all_tenants")
    groups = await listed(
        compute, call, GROUPS, **({} if is_of_all else {"project_id": call.caller.project_id})
    )
    names = {one["id"]: one["name"] for one in groups}
    page = page_of(call, sorted(groups, key=itemgetter("project_id", "name")))
    return {"security_groups": [_show(group, names) for group in page]}


async def list_groups_of_server(compute: Compute, call: Call[None]) -> ResponseBody:
    """List the security groups of a server."""
    server = await server_of(compute, call)
    ports = (await compute.ports([server["id"]])).get(server["id"], ())
    ids = [id_ for port in ports for id_ in port.groups]
    groups = await listed(compute, call, GROUPS, id=ids) if ids else []
    names = await _names(compute, call, server["project_id"])
    return {"security_groups": [_show(one, names) for one in groups]}


async def pass_group(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Create, show, rename or delete a security group."""
    body = {"security_group": payload(call).model_dump(exclude_unset=True)} if call.body else {}
    if group := await _forward(compute, call, GROUPS, **body):
        return {"security_group": _show(group, await _names(compute, call, group["tenant_id"]))}
    return None


async def create_rule(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Add an ingress rule to a security group."""
    body = payload(call)
    if body.cidr and body.group_id:
        raise InvalidError("Specify either cidr or group_id, not both.")
    first, last = (None if one == ANY else one for one in (body.from_port, body.to_port))
    rule = {
        "security_group_id": body.parent_group_id,
        "direction": "ingress",
        "ethertype": "IPv6" if ":" in (body.cidr or "") else "IPv4",
        "protocol": body.ip_protocol,
        "port_range_min": first,
        "port_range_max": last,
        "remote_ip_prefix": None if body.group_id else body.cidr or EVERYWHERE,
        "remote_group_id": body.group_id,
    }
    created = await _forward(compute, call, RULES, security_group_rule=rule)
    return {
        "security_group_rule": _show_rule(
            created, await _names(compute, call, created["tenant_id"])
        )
    }


async def delete_rule(compute: Compute, call: Call[None]) -> None:
    """Delete a rule of a security group."""
    await _forward(compute, call, RULES)


_SEE, _CHANGE = "list_security_groups", "update_security_groups"
_GROUP, _RULE = f"os-{GROUPS}/{{security_group_id}}", f"os-{RULES}/{{security_group_rule_id}}"
ROUTES = (
    route("GET", f"{SERVER}/os-{GROUPS}", list_groups_of_server, "get_server"),
    route(
        "GET",
        f"os-{GROUPS}",
        list_groups,
        _SEE,
        until=35,
        listing=NovaListing(also=("all_tenants", "offset")),
    ),
    route("POST", f"os-{GROUPS}", pass_group, _CHANGE, body=GroupBody, until=35),
    route("GET", _GROUP, pass_group, _SEE, until=35),
    route("PUT", _GROUP, pass_group, _CHANGE, body=GroupBody, until=35),
    route("DELETE", _GROUP, pass_group, _CHANGE, 202, until=35),
    without_id(f"os-{GROUPS}"),
    route("POST", f"os-{RULES}", create_rule, _CHANGE, body=RuleBody, until=35),
    route("DELETE", _RULE, delete_rule, _CHANGE, 202, until=35),
)
