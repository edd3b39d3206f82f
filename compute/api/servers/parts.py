"""The API for a server's metadata, tags, addresses and security groups."""

from __future__ import annotations

from functools import partial
from typing import Any
from urllib.parse import quote

from pydantic import TypeAdapter, ValidationError
from starlette.responses import Response

from atoll.failures import InvalidError
from atoll.web import Call, ResponseBody, caller_of, enclosed
from compute.api.bodies import AllMetadata, Body, Id, MetadataItem, Tag, Text
from compute.api.calls import (
    SERVER,
    VERSION,
    action,
    item_of,
    payload,
    respond,
    route,
    server_of,
    with_owners_quotas,
)
from compute.api.servers.bodies import GroupName, Tags
from compute.api.servers.views import addresses
from compute.clients.networks import Interfaces
from compute.errors import NotFoundError
from compute.facade import Compute
from compute.service import metadata, servers, tags
from compute.service.transaction import Transaction


class NetworkOfAddress(Body):
    """The network in which to add a fixed IP to a server."""

    networkId: Id  # noqa: N815 - Nova's


class FixedIpRemoval(Body):
    """The fixed IP to remove from a server."""

    address: Text


async def get_metadata(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show the metadata of a server."""
    return {"metadata": (await server_of(compute, call))["metadata"]}


async def set_metadata(compute: Compute, call: Call[AllMetadata]) -> ResponseBody:
    """Add to the metadata of a server (POST), or replace it (PUT)."""
    caller, replaces = await with_owners_quotas(compute, call), call.request.method == "PUT"
    what = call.path["server_id"], call.body.metadata
    return {"metadata": await compute.write(caller, metadata.change, *what, replaces=replaces)}


async def get_item(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show an item of the metadata of a server."""
    server, key = await server_of(compute, call), call.path["key"]
    return {"meta": {key: metadata.item(server["metadata"], key)}}


async def set_item(compute: Compute, call: Call[MetadataItem]) -> ResponseBody:
    """Set an item of the metadata of a server."""
    caller = await with_owners_quotas(compute, call)
    await compute.write(
        caller, metadata.change, call.path["server_id"], item_of(call, call.body.meta)
    )
    return {"meta": call.body.meta}


async def delete_item(compute: Compute, call: Call[None]) -> None:
    """Delete an item of the metadata of a server."""
    await compute.write(caller_of(call), metadata.remove, **call.path)


def _tags(tx: Transaction, server_id: str, tag: str = "") -> list[str]:
    """Return a server's tags. If `tag` is given, raise `NotFoundError` unless it is among them."""
    names = tags.of_servers(tx, servers.find(tx, server_id)["id"])[server_id]
    if tag and tag not in names:
        raise NotFoundError(f"Server {server_id} has no tag '{tag}'")
    return names


async def list_tags(compute: Compute, call: Call[None]) -> ResponseBody:
    """List the tags of a server."""
    return {"tags": await compute.read(caller_of(call), _tags, **call.path)}


async def check_tag(compute: Compute, call: Call[None]) -> None:
    """Check whether a server has a tag."""
    await compute.read(caller_of(call), _tags, **call.path)


async def replace_tags(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Replace the tags of a server."""
    server = await server_of(compute, call)
    await compute.write(caller_of(call), tags.replace, server["id"], payload(call))
    return {"tags": sorted(set(payload(call)))}


async def add_tag(compute: Compute, call: Call[None]) -> Response:
    """Add a tag to a server."""
    server_id, tag = call.path["server_id"], call.path["tag"]
    try:
        TypeAdapter(Tag).validate_python(tag)
    except ValidationError as error:
        raise InvalidError("A tag has up to 60 printable characters, and no ',' or '/'.") from error

    def run(tx: Transaction) -> bool:
        before = _tags(tx, server_id)
        tags.replace(tx, server_id, [*before, tag])
        return tag in before

    status = 204 if await compute.write(caller_of(call), run) else 201
    return respond(
        None, status, location=call.url(f"{VERSION}/servers/{server_id}/tags/{quote(tag)}")
    )


async def delete_tags(compute: Compute, call: Call[None]) -> None:
    """Delete one tag of a server, or all of them."""

    def run(tx: Transaction) -> None:
        kept = [one for one in _tags(tx, **call.path) if one != call.path.get("tag", one)]
        tags.replace(tx, call.path["server_id"], kept)

    await compute.write(caller_of(call), run)


async def list_addresses(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show the addresses of a server, in all networks or in one."""
    server_id, label = (await server_of(compute, call))["id"], call.path.get("network_label")
    by_network = addresses((await compute.ports([server_id])).get(server_id, ()), is_plain=True)
    if label is None:
        return {"addresses": by_network}
    if label not in by_network:
        raise NotFoundError("Instance is not a member of specified network")
    return {label: by_network[label]}


async def _interfaces(compute: Compute, call: Call[Any]) -> Interfaces:
    """Return the ports of the server in the path, unless it is locked."""
    server = await compute.read(caller_of(call), servers.find_unlocked, call.path["server_id"])
    return await compute.interfaces(server["id"])


async def add_address(compute: Compute, call: Call[Any]) -> None:
    """Add a fixed IP to a server's port in a network."""
    interfaces = await _interfaces(compute, call)
    await compute.clients.networks.add_address(interfaces, payload(call).networkId)


async def remove_address(compute: Compute, call: Call[Any]) -> None:
    """Remove a fixed IP from a server."""
    interfaces = await _interfaces(compute, call)
    await compute.clients.networks.remove_address(interfaces, payload(call).address)


async def add_group(compute: Compute, call: Call[Any]) -> None:
    """Add a security group to a server."""
    interfaces = await _interfaces(compute, call)
    await compute.clients.networks.join(interfaces, payload(call).name)


async def remove_group(compute: Compute, call: Call[Any]) -> None:
    """Remove a security group from a server."""
    interfaces = await _interfaces(compute, call)
    await compute.clients.networks.leave(interfaces, payload(call).name)


_METADATA, _TAGS = f"{SERVER}/metadata", f"{SERVER}/tags"
_ITEM, _TAG = f"{_METADATA}/{{key}}", f"{_TAGS}/{{tag}}"
_port_action = partial(action, requires=("network:update_port",))
ROUTES = (
    route("GET", _METADATA, get_metadata, "get_server"),
    route("POST", _METADATA, set_metadata, "update_server_metadata", body=AllMetadata),
    route("PUT", _METADATA, set_metadata, "update_server_metadata", body=AllMetadata),
    route("GET", _ITEM, get_item, "get_server"),
    route("PUT", _ITEM, set_item, "update_server_metadata", body=MetadataItem),
    route("DELETE", _ITEM, delete_item, "update_server_metadata", 204),
    route("GET", _TAGS, list_tags, "get_server", since=26),
    route("PUT", _TAGS, replace_tags, "update_server_tags", body=enclosed("tags", Tags), since=26),
    route("DELETE", _TAGS, delete_tags, "update_server_tags", 204, since=26),
    route("GET", _TAG, check_tag, "get_server", 204, since=26),
    route("PUT", _TAG, add_tag, "update_server_tags", 201, since=26),
    route("DELETE", _TAG, delete_tags, "update_server_tags", 204, since=26),
    route("GET", f"{SERVER}/ips", list_addresses, "get_server"),
    route("GET", f"{SERVER}/ips/{{network_label}}", list_addresses, "get_server"),
    _port_action("addFixedIp", add_address, "update_server_interfaces", NetworkOfAddress, until=43),
    _port_action(
        "removeFixedIp", remove_address, "update_server_interfaces", FixedIpRemoval, until=43
    ),
    _port_action("addSecurityGroup", add_group, "update_server_security_groups", GroupName),
    _port_action("removeSecurityGroup", remove_group, "update_server_security_groups", GroupName),
)
