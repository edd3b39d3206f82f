"""Server actions that keep the host and flavor: power, locks, rescue and images."""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated, Any, Literal

from pydantic import BeforeValidator, Field
from starlette.responses import Response

from atoll.failures import InvalidError
from atoll.web import Call, ResponseBody, Versions, caller_of
from compute.api.bodies import Amount, Body, Line, Metadata, Name, Text
from compute.api.calls import Handler, action, payload, respond, with_owners_quotas
from compute.api.servers.mappings import find_image, with_bytes
from compute.api.servers.resource import origin_of, password_of
from compute.facade import Compute
from compute.service import locks, power, quotas, servers
from compute.service.sagas import delete, snapshots
from compute.service.sagas import rescue as rescue_saga
from compute.service.transaction import Transaction

NEW_IMAGE_PERMISSIONS = ("image:create_image", "image:upload_image")


class Reboot(Body):
    """The type of a reboot."""

    type: Annotated[
        Literal["SOFT", "HARD"],
        BeforeValidator(lambda text: text.upper() if isinstance(text, str) else text),
    ]


class Lock(Body):
    """The reason for locking a server."""

    locked_reason: Annotated[Line | None, Versions(73)] = None


class Reset(Body):
    """The state to reset a server to."""

    state: Literal["active", "error"]


class Rescue(Body):
    """The rescue image; by default the server's own image."""

    rescue_image_ref: Name | None = None
    adminPass: Text | None = None  # noqa: N815 - Nova's


class NewImage(Body):
    """The name and metadata of an image to create from a server."""

    name: Name
    metadata: Metadata = Field(default_factory=dict)


class NewBackup(NewImage):
    """A backup of a server. The newest `rotation` backups of its type are kept."""

    backup_type: Text
    rotation: Amount


def plain(change: Callable[[Transaction, str], None]) -> Handler:
    """Return the handler of an action without arguments, with the name and docs of `change`."""

    async def handle(compute: Compute, call: Call[Any]) -> None:
        await compute.write(caller_of(call), change, call.path["server_id"])

    handle.__name__, handle.__doc__ = change.__name__, change.__doc__
    return handle


async def reboot(compute: Compute, call: Call[Any]) -> None:
    """Reboot a server, with a graceful shutdown (SOFT) or by cutting its power (HARD)."""
    is_hard = payload(call).type == "HARD"
    await compute.write(caller_of(call), power.reboot, call.path["server_id"], is_hard=is_hard)


async def lock(compute: Compute, call: Call[Any]) -> None:
    """Lock a server, so that only administrators can act on it."""
    reason = (payload(call) or Lock()).locked_reason or ""
    await compute.write(caller_of(call), locks.lock, call.path["server_id"], reason)


async def reset_state(compute: Compute, call: Call[Any]) -> None:
    """Reset a server's state to active or error."""
    await compute.write(
        caller_of(call), power.reset_state, call.path["server_id"], payload(call).state
    )


def inject_network_info(tx: Transaction, server_id: str) -> None:
    """Resend a server's ports to its host. Guests read their network settings from metadata."""
    servers.notify_host(tx, servers.find_unlocked(tx, server_id))


async def rescue(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Boot a server from a rescue image, with its own disks still attached."""
    caller, server_id, body = caller_of(call), call.path["server_id"], payload(call) or Rescue()
    server = await compute.read(
        caller, servers.find_ready, server_id, "rescue", *rescue_saga.STATES
    )
    root, *_ = await compute.read(caller, servers.disks_of, server_id)
    if not (reference := body.rescue_image_ref or await origin_of(compute, server, root)):
        raise InvalidError(f"Instance {server_id} cannot be rescued: specify a rescue_image_ref.")
    image = with_bytes(await find_image(compute, server["project_id"], reference, server["flavor"]))
    password = password_of(call, body.adminPass)

    def run(tx: Transaction) -> None:
        rescue_saga.rescue(tx, server_id, image)
        if server["has_config_drive"]:
            servers.change(tx, server_id, admin_password=password)

    await compute.write(caller, run)
    return {"adminPass": password}


async def create_image(compute: Compute, call: Call[Any]) -> ResponseBody | Response:
    """Create an image or a backup of a server. A backup deletes those beyond its rotation."""
    caller, body = await with_owners_quotas(compute, call), payload(call)
    await compute.read(caller, quotas.check_contents, {"metadata": body.metadata})
    arguments = compute, caller, call.path["server_id"], body.name, body.metadata
    if isinstance(body, NewBackup):
        image_id = await snapshots.start_backup(*arguments, body.backup_type, body.rotation)
    else:
        _, (root, *_) = await compute.read(
            caller, snapshots.find_with_disks, call.path["server_id"], snapshots.SNAPSHOT.name
        )
        if not root["is_hidden"]:
            call.require("volume:create_snapshot")
        image_id = await snapshots.start_snapshot(*arguments, by_reference=True)
    if call.at_least(45):
        return {"image_id": image_id}
    return respond(None, 202, location=call.url(f"/images/{image_id}"))


_BACKUP_PERMISSIONS = (*NEW_IMAGE_PERMISSIONS, "image:delete_image")
ROUTES = (
    action("os-start", plain(power.start), "start_server"),
    action("os-stop", plain(power.stop), "stop_server"),
    action("reboot", reboot, "reboot_server", Reboot),
    action("pause", plain(power.pause), "pause_server"),
    action("unpause", plain(power.unpause), "pause_server"),
    action("suspend", plain(power.suspend), "suspend_server"),
    action("resume", plain(power.resume), "suspend_server"),
    action("lock", lock, "lock_server", Lock | None),
    action("unlock", plain(locks.unlock), "lock_server"),
    action("rescue", rescue, "rescue_server", Rescue | None, 200, requires=("image:get_image",)),
    action("unrescue", plain(rescue_saga.unrescue), "rescue_server"),
    action("restore", plain(power.restore), "restore_server"),
    action("forceDelete", plain(delete.delete), "delete_server"),
    action(
        "createImage", create_image, "create_server_image", NewImage, requires=NEW_IMAGE_PERMISSIONS
    ),
    action(
        "createBackup", create_image, "create_server_image", NewBackup, requires=_BACKUP_PERMISSIONS
    ),
    action("os-resetState", reset_state, "reset_server", Reset),
    action("injectNetworkInfo", plain(inject_network_info), "reset_server"),
)
