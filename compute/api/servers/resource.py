"""Handlers that list, create, show, update, rebuild and delete servers."""

from __future__ import annotations

from typing import Any

from starlette.responses import Response

from atoll.failures import InvalidError
from atoll.web import Call, Limits, ResponseBody, caller_of, enclosed, next_links
from compute.api.calls import (
    SERVER,
    action,
    links,
    payload,
    respond,
    route,
    server_of,
    with_owners_quotas,
    with_quotas,
)
from compute.api.servers.bodies import NewServerBody, Rebuild, ServerChanges
from compute.api.servers.listing import LISTING, find_servers
from compute.api.servers.mappings import find_image, with_bytes
from compute.api.servers.plan import key_columns, plan
from compute.api.servers.views import ATTRIBUTE, show, show_one, summary
from compute.facade import Compute
from compute.model.rows import DiskRow, ServerRow
from compute.service import servers
from compute.service.sagas import create
from compute.service.sagas import delete as delete_saga
from compute.service.sagas import rebuild as rebuild_saga
from compute.service.transaction import Transaction

_LARGE = Limits(body_size_bytes_max=256 * 1024)
"""Large enough for user data, files and metadata, each at its own limit."""


async def list_servers(compute: Compute, call: Call[None]) -> ResponseBody:
    """List servers."""
    rows = await find_servers(compute, call, "id", "name")
    root = call.url("")
    return {"servers": [summary(root, row) for row in rows], **next_links(call, "servers", rows)}


async def list_details(compute: Compute, call: Call[None]) -> ResponseBody:
    """List servers with details."""
    rows = await find_servers(compute, call)
    return {"servers": await show(compute, call, rows), **next_links(call, "servers", rows)}


def password_of(call: Call[Any], requested: str | None) -> str:
    """Return the `adminPass` for a response: the requested one, or else a random one."""
    return requested or call.random.randbytes(9).hex()


def _check_hostname(call: Call[Any], body: ServerChanges) -> None:
    if "." in body.hostname and not call.at_least(94):
        raise InvalidError("Invalid input for hostname: dots require microversion 2.94.")


async def create_server(compute: Compute, call: Call[NewServerBody]) -> ResponseBody | Response:
    """Create a server, or several."""
    call.own_project()
    caller, body = await with_quotas(compute, caller_of(call)), call.body.server
    if body.networks is None and call.at_least(37):
        raise InvalidError("Invalid input for server: 'networks' is a required property")
    if isinstance(body.networks, str) and not call.at_least(37):
        raise InvalidError(
            f"Invalid input for networks: '{body.networks}' needs microversion 2.37."
        )
    _check_hostname(call, body)
    body.adminPass = password_of(call, body.adminPass)
    new = await plan(compute, caller, call.body, call.require)
    first, *_ = await compute.write(caller, create.create, new)
    if body.return_reservation_id:
        return {
            "reservation_id": (await compute.read(caller, servers.find, first))["reservation_id"]
        }
    where = links(call, f"servers/{first}")
    view = {
        "id": first,
        "links": where,
        "OS-DCF:diskConfig": body.disk_config,
        "security_groups": [{"name": one.name} for one in body.security_groups]
        or [{"name": "default"}],
        "adminPass": body.adminPass,
    }
    return respond({"server": view}, 202, location=where[0]["href"])


async def get_server(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show a server."""
    return {"server": await show_one(compute, call, await server_of(compute, call))}


async def update_server(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Update a server's name, hostname, description or access addresses."""
    _check_hostname(call, payload(call))

    def run(tx: Transaction) -> ServerRow:
        server = servers.find(tx, call.path["server_id"])
        servers.change(tx, server["id"], **payload(call).columns())
        return servers.find(tx, server["id"])

    return {"server": await show_one(compute, call, await compute.write(caller_of(call), run))}


async def rebuild(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Rebuild a server from an image. Its addresses and other volumes are kept."""
    body: Rebuild = payload(call)
    caller, server_id = await with_owners_quotas(compute, call), call.path["server_id"]
    server = await compute.read(
        caller, servers.find_ready, server_id, "rebuild", *rebuild_saga.STATES
    )
    _check_hostname(call, body)
    root, *_ = await compute.read(caller, servers.disks_of, server_id)
    arguments = server["project_id"], body.imageRef, server["flavor"]
    image = with_bytes(await find_image(compute, *arguments, is_local=root["is_hidden"]))
    keeps_root = not root["is_hidden"] and not call.at_least(93)
    if keeps_root and await origin_of(compute, server, root) != image.id:
        raise InvalidError("Unable to rebuild with a different image for a volume-backed server.")
    password = password_of(call, body.adminPass)

    def run(tx: Transaction) -> ServerRow:
        columns = body.columns() | {
            "admin_password": password if server["has_config_drive"] else ""
        }
        if "key_name" in body.model_fields_set:
            columns |= key_columns(tx, body.key_name)
        keeps = {"keeps_root": keeps_root, "keeps_ephemeral": body.preserve_ephemeral}
        rebuild_saga.rebuild(tx, server_id, image, columns, **keeps)
        return servers.find(tx, server_id)

    row = await compute.write(caller, run)
    view = await show_one(compute, call, row)
    view.pop(f"{ATTRIBUTE}user_data", None)
    view |= call.since(54, key_name=row["key_name"] or None)
    view |= call.since(57, user_data=row["user_data"] or None)
    return {"server": {**view, "adminPass": password}}


async def origin_of(compute: Compute, server: ServerRow, root: DiskRow) -> str:
    """Return the id of the image from which a server's root disk was created, if any."""
    if root["is_hidden"]:
        return server["image_id"]
    volume = await compute.clients.volumes.get(server["project_id"], root["volume_id"])
    return volume.image_metadata.get("image_id", "")


async def delete_server(compute: Compute, call: Call[None]) -> None:
    """Delete a server, with the ports and volumes that are marked for deletion with it."""
    delete = delete_saga.delete_softly if compute.settings.reclaim_after_s else delete_saga.delete
    await compute.write(caller_of(call), delete, call.path["server_id"])


ROUTES = (
    route("GET", "servers", list_servers, "list_servers", listing=LISTING),
    route("GET", "servers/detail", list_details, "list_servers", listing=LISTING),
    route(
        "POST", "servers", create_server, "create_server", 202, body=NewServerBody, limits=_LARGE
    ),
    route("GET", SERVER, get_server, "get_server"),
    route("PUT", SERVER, update_server, "update_server", body=enclosed("server", ServerChanges)),
    route("DELETE", SERVER, delete_server, "delete_server", 204),
    action(
        "rebuild", rebuild, "rebuild_server", Rebuild, limits=_LARGE, requires=("image:get_image",)
    ),
)
