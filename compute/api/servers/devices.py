"""The API for a server's volume attachments and interfaces, and for external events."""

from __future__ import annotations

# ruff: noqa: N815 - the names are Nova's
from collections.abc import Sequence
from typing import Annotated, Any, Literal

from pydantic import Field
from starlette.responses import Response

from atoll import failures
from atoll.failures import ConflictError, Failure, InvalidError
from atoll.json_types import Json
from atoll.sql.transaction import Caller
from atoll.web import Call, ResponseBody, Versions, caller_of, enclosed
from compute.api.bodies import EMPTY_IS_NULL, Body, Id, OptionalId, Tag, Text
from compute.api.calls import SERVER, NovaListing, page_of, payload, respond, route, server_of
from compute.api.servers.bodies import Address
from compute.api.servers.plan import port_permission
from compute.clients.networks import PortRequest
from compute.errors import NotFoundError
from compute.facade import Compute
from compute.model.rows import DiskRow
from compute.service import power, servers
from compute.service.sagas import attach, swap
from compute.service.servers import DISKS
from compute.service.transaction import Transaction


class NewVolumeAttachment(Body):
    """A volume to attach. As with libvirt, the guest chooses the device name."""

    volumeId: Id
    device: Annotated[Text | None, EMPTY_IS_NULL] = None
    tag: Annotated[Tag | None, Versions(49)] = None
    delete_on_termination: Annotated[bool, Versions(79)] = False


class VolumeAttachmentChanges(NewVolumeAttachment):
    """An update of a volume attachment. Another `volumeId` requests a swap."""

    delete_on_termination: Annotated[bool, Versions(85)] = False
    serverId: Id = ""
    id: Id = ""


class FixedAddress(Body):
    """The fixed IP of a new interface."""

    ip_address: Address


class NewInterface(Body):
    """An interface to attach to a server."""

    net_id: OptionalId = None
    port_id: OptionalId = None
    fixed_ips: Annotated[Sequence[FixedAddress], Field(max_length=1)] = ()
    tag: Annotated[Tag, Versions(49)] = ""


class Event(Body):
    """An external event about a server's port, volume or power state."""

    server_uuid: Id
    name: Literal[
        "network-changed",
        "network-vif-plugged",
        "network-vif-unplugged",
        "network-vif-deleted",
        "volume-extended",
        "volume-reimaged",
        "power-update",
        "accelerator-request-bound",
    ]
    status: Literal["completed", "failed", "in-progress"] = "completed"
    tag: Text | None = None


def _show_disk(call: Call[Any], row: DiskRow) -> Json:
    ids = {"id": row["volume_id"]}
    if call.at_least(89) and call.request.method == "GET":
        ids = {"attachment_id": row["attachment_id"], "bdm_uuid": row["id"]}
    return {
        **ids,
        "volumeId": row["volume_id"],
        "serverId": row["server_id"],
        "device": row["device"],
        **call.since(70, tag=row["tag"] or None),
        **call.since(79, delete_on_termination=row["dies_with_server"]),
    }


async def list_volumes(compute: Compute, call: Call[None]) -> ResponseBody:
    """List the volumes of a server."""
    server = await server_of(compute, call)
    rows = await compute.read(caller_of(call), servers.disks_of, server["id"])
    page = page_of(call, [row for row in rows if not row["is_hidden"]])
    return {"volumeAttachments": [_show_disk(call, row) for row in page]}


async def get_volume(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show a volume attachment."""
    row = await compute.read(caller_of(call), attach.find_disk, **call.path)
    return {"volumeAttachment": _show_disk(call, row)}


async def attach_volume(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Attach a volume to a server."""
    body = payload(call)
    if body.delete_on_termination:
        call.require("volume:delete_volume")
    what = caller_of(call), call.path["server_id"], body.volumeId
    row = await attach.attach(
        compute, *what, tag=body.tag or "", dies_with_server=body.delete_on_termination
    )
    return {"volumeAttachment": _show_disk(call, row)}


async def update_volume(compute: Compute, call: Call[Any]) -> None:
    """Set whether a volume is deleted with its server, or swap it for another volume."""
    caller, new_id, new = caller_of(call), payload(call).volumeId, None
    if new_id != call.path["volume_id"]:
        await compute.read(caller, attach.find_disk, **call.path)
        call.require("compute:swap_volume", *_ATTACH)
        project_id = (await server_of(compute, call))["project_id"]
        try:
            new = await swap.new_disk(compute, project_id, new_id)
            await swap.check_encryption(compute, project_id, call.path["volume_id"], new_id)
        except failures.NotFoundError as error:
            raise InvalidError(str(error)) from error

    def run(tx: Transaction) -> None:
        row = attach.find_disk(tx, **call.path)
        servers.find_unlocked(tx, row["server_id"])
        body = payload(call).model_dump(exclude_unset=True, exclude={"volumeId"})
        dies = body.pop("delete_on_termination", row["dies_with_server"])
        if dies and not row["dies_with_server"]:
            call.require("volume:delete_volume")
        for name, _ in body.items() - _show_disk(call, row).items():
            raise InvalidError(f"The {name} property is immutable.")
        tx.update(DISKS, DISKS.c.id == row["id"], dies_with_server=dies)
        if new:
            swap.start(tx, row["server_id"], row["volume_id"], new)

    await compute.write(caller, run)


async def detach_volume(compute: Compute, call: Call[None]) -> None:
    """Detach a volume from a server."""
    await compute.write(caller_of(call), attach.detach, **call.path)


async def _interfaces(compute: Compute, call: Call[Any]) -> dict[str, Json]:
    server_id = (await server_of(compute, call))["id"]
    rows = await compute.read(caller_of(call), servers.interfaces_of, server_id)
    tags = {row["id"]: row["tag"] for row in rows}
    return {
        port.id: {
            "port_id": port.id,
            "net_id": port.network_id,
            "mac_addr": port.mac,
            "port_state": port.status,
            "fixed_ips": [
                {"ip_address": one.ip, "subnet_id": one.subnet_id}
                for one in port.addresses
                if not one.is_floating
            ],
            **call.since(70, tag=tags.get(port.id) or None),
        }
        for port in (await compute.ports([server_id])).get(server_id, ())
    }


async def list_interfaces(compute: Compute, call: Call[None]) -> ResponseBody:
    """List the interfaces of a server."""
    return {"interfaceAttachments": list((await _interfaces(compute, call)).values())}


async def get_interface(compute: Compute, call: Call[Any], port_id: str = "") -> ResponseBody:
    """Show an interface of a server."""
    by_port, port_id = await _interfaces(compute, call), port_id or call.path["port_id"]
    if port_id not in by_port:
        raise NotFoundError(
            f"Instance {call.path['server_id']} does not have a port with id {port_id}"
        )
    return {"interfaceAttachment": by_port[port_id]}


async def attach_interface(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Attach an existing port, or a new port in a network, to a server."""
    body = payload(call)
    if body.net_id and body.port_id:
        raise InvalidError("Must not input both network_id and port_id")
    if body.fixed_ips and not body.net_id:
        raise InvalidError("Must input network_id when request IP address")
    request = PortRequest(
        network_id=body.net_id or "",
        port_id=body.port_id or "",
        address=body.fixed_ips[0].ip_address if body.fixed_ips else "",
        tag=body.tag,
    )
    call.require(port_permission(request))
    port_id = await attach.plug_in(compute, caller_of(call), call.path["server_id"], request)
    return await get_interface(compute, call, port_id)


async def detach_interface(compute: Compute, call: Call[None]) -> None:
    """Detach an interface from a server."""
    await compute.write(caller_of(call), attach.unplug, **call.path)


async def create_events(compute: Compute, call: Call[Any]) -> Response:
    """Notify servers of external events, such as a deleted port or an extended volume."""
    results = []
    for event in payload(call):
        try:
            await _deliver(compute, caller_of(call), event)
            outcome: Json = {"code": 200}
        except Failure as failure:
            outcome = {
                "code": 404 if isinstance(failure, failures.NotFoundError) else 422,
                "status": "failed",
            }
        results.append(event.model_dump(exclude_none=True) | outcome)
    return respond({"events": results}, 200 if all(one["code"] == 200 for one in results) else 207)


async def _deliver(compute: Compute, caller: Caller, event: Event) -> None:
    server = await compute.read(caller, servers.find, event.server_uuid)
    if not server["host"]:
        raise ConflictError(f"Event {event.name}: server {server['id']} has no host.")
    match event.name, event.tag:
        case "network-vif-deleted", _:
            await attach.forget_lost_ports(compute, [server["id"]])
        case "volume-extended", str(volume_id):
            volume = await compute.clients.volumes.get(server["project_id"], volume_id)
            await compute.write(
                caller, attach.record_extension, server["id"], volume_id, volume.size_gib
            )
        case "power-update", "POWER_ON" | "POWER_OFF":
            await compute.write(
                caller, power.start if event.tag == "POWER_ON" else power.stop, server["id"]
            )
        case "power-update" | "volume-extended" | "accelerator-request-bound", _:
            raise InvalidError(
                f"Event {event.name}: tag {event.tag!r} does not apply to server {server['id']}."
            )
        case _:
            await compute.write(caller, servers.notify_host, server)


_VOLUMES, _INTERFACES = f"{SERVER}/os-volume_attachments", f"{SERVER}/os-interface"
_VOLUME, _INTERFACE = f"{_VOLUMES}/{{volume_id}}", f"{_INTERFACES}/{{port_id}}"
_NEW_VOLUME = enclosed("volumeAttachment", NewVolumeAttachment)
_CHANGES = enclosed("volumeAttachment", VolumeAttachmentChanges)
_NEW_INTERFACE = enclosed("interfaceAttachment", NewInterface)
_EVENTS = enclosed("events", Annotated[list[Event], Field(min_length=1)])
_ATTACH = ("volume:attach_volume",)
ROUTES = (
    route("GET", _VOLUMES, list_volumes, "get_server", listing=NovaListing(also=("offset",))),
    route(
        "POST", _VOLUMES, attach_volume, "update_server_volumes", body=_NEW_VOLUME, requires=_ATTACH
    ),
    route("GET", _VOLUME, get_volume, "get_server"),
    route("PUT", _VOLUME, update_volume, "update_server_volumes", 202, body=_CHANGES),
    route("DELETE", _VOLUME, detach_volume, "update_server_volumes", 202, requires=_ATTACH),
    route("GET", _INTERFACES, list_interfaces, "get_server"),
    route("POST", _INTERFACES, attach_interface, "update_server_interfaces", body=_NEW_INTERFACE),
    route("GET", _INTERFACE, get_interface, "get_server"),
    route(
        "DELETE",
        _INTERFACE,
        detach_interface,
        "update_server_interfaces",
        202,
        requires=("network:update_port",),
    ),
    route(
        "POST", "os-server-external-events", create_events, "create_external_events", body=_EVENTS
    ),
)
