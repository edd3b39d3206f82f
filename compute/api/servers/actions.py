"""What is done to a server on its host: power, locks, rescue, images."""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated, Any, Literal

from pydantic import BeforeValidator, Field
from starlette.responses import Response

from atoll.failures import InvalidError
from atoll.web import Call, ResponseBody, Versions, caller_of
from compute.api.bodies import Amount, Body, Line, Metadata, Name, Text
from compute.api.calls import Handler, action, answer, asked, with_owners_quotas
from compute.api.servers.mappings import find_image, with_bytes
from compute.api.servers.resource import origin_of, password_of
from compute.facade import Compute
from compute.service import locks, power, quotas, servers
from compute.service.sagas import delete, snapshots
from compute.service.sagas import rescue as rescuing
from compute.service.transaction import Transaction


class Reboot(Body):
    """How to reboot."""

    type: Annotated[
        Literal["SOFT", "HARD"],
        BeforeValidator(lambda text: text.upper() if isinstance(text, str) else text),
    ]


class Lock(Body):
    """Why a server is locked."""

    locked_reason: Annotated[Line | None, Versions(73)] = None


class Reset(Body):
    """The state that a server is to have."""

    state: Literal["active", "error"]


class Rescue(Body):
    """What a server is to boot from; by default the image that it was made of."""

    rescue_image_ref: Name | None = None
    adminPass: Text | None = None  # noqa: N815 - Nova's


class NewImage(Body):
    """An image that is to be made of a server."""

    name: Name
    metadata: Metadata = Field(default_factory=dict)


class NewBackup(NewImage):
    """An image of a series, of which the newest `rotation` are kept."""

    backup_type: Text
    rotation: Amount


def plain(change: Callable[[Transaction, str], None]) -> Handler:
    """Return the handler of an action without arguments, named and described as the change is."""

    async def handle(compute: Compute, call: Call[Any]) -> None:
        await compute.write(caller_of(call), change, call.path["server_id"])

    handle.__name__, handle.__doc__ = change.__name__, change.__doc__
    return handle


async def reboot(compute: Compute, call: Call[Any]) -> None:
    """Reboot a server: let it do so itself (SOFT), or cut its power (HARD)."""
    is_hard = asked(call).type == "HARD"
    await compute.write(caller_of(call), power.reboot, call.path["server_id"], is_hard=is_hard)


async def lock(compute: Compute, call: Call[Any]) -> None:
    """Have nothing done to a server until it is unlocked."""
    reason = (asked(call) or Lock()).locked_reason or ""
    await compute.write(caller_of(call), locks.lock, call.path["server_id"], reason)


async def reset_state(compute: Compute, call: Call[Any]) -> None:
    """Set a server's state by hand."""
    await compute.write(
        caller_of(call), power.reset_state, call.path["server_id"], asked(call).state
    )


def inject_network_info(tx: Transaction, server_id: str) -> None:
    """Send a server's ports to its host again. Guests read their networks from the metadata."""
    servers.notify_host(tx, servers.find_unlocked(tx, server_id))


async def rescue(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Boot a server from a fresh disk, with its own disks behind that."""
    caller, server_id, told = caller_of(call), call.path["server_id"], asked(call) or Rescue()
    server = await compute.read(caller, servers.find_ready, server_id, "rescue", *rescuing.STATES)
    root, *_ = await compute.read(caller, servers.disks_of, server_id)
    if not (reference := told.rescue_image_ref or await origin_of(compute, server, root)):
        raise InvalidError(f"Instance {server_id} cannot be rescued: name a rescue_image_ref.")
    image = with_bytes(await find_image(compute, server["project_id"], reference, server["flavor"]))
    password = password_of(call, told.adminPass)

    def run(transaction: Transaction) -> None:
        rescuing.rescue(transaction, server_id, image)
        if server["has_config_drive"]:
            servers.change(transaction, server_id, admin_password=password)

    await compute.write(caller, run)
    return {"adminPass": password}


async def create_image(compute: Compute, call: Call[Any]) -> ResponseBody | Response:
    """Make an image of a server, which may run. A backup replaces the oldest of its kind."""
    caller, told = await with_owners_quotas(compute, call), asked(call)
    await compute.read(caller, quotas.check_contents, {"metadata": told.metadata})
    what = compute, caller, call.path["server_id"], told.name, told.metadata
    if isinstance(told, NewBackup):
        image_id = await snapshots.start_backup(*what, told.backup_type, told.rotation)
    else:
        _, (root, *_) = await compute.read(
            caller, snapshots.find_with_disks, call.path["server_id"], snapshots.SNAPSHOT.name
        )
        if not root["is_hidden"]:
            call.require("volume:create_snapshot")
        image_id = await snapshots.start_snapshot(*what, by_reference=True)
    if call.at_least(45):
        return {"image_id": image_id}
    return answer(None, 202, location=call.url(f"/images/{image_id}"))


_NEW_IMAGE = ("image:create_image", "image:upload_image")
_NEW_BACKUP = (*_NEW_IMAGE, "image:delete_image")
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
    action("unrescue", plain(rescuing.unrescue), "rescue_server"),
    action("restore", plain(power.restore), "restore_server"),
    action("forceDelete", plain(delete.delete), "delete_server"),
    action("createImage", create_image, "create_server_image", NewImage, requires=_NEW_IMAGE),
    action("createBackup", create_image, "create_server_image", NewBackup, requires=_NEW_BACKUP),
    action("os-resetState", reset_state, "reset_server", Reset),
    action("injectNetworkInfo", plain(inject_network_info), "reset_server"),
)
