"""Server actions that change the flavor or the host: resize, migration, evacuation, shelving."""

from __future__ import annotations

# ruff: noqa: N815 - the names are Nova's
from typing import Annotated, Any, Literal

from atoll.failures import ForbiddenError, InvalidError
from atoll.web import Call, Versions, caller_of
from compute.api.bodies import Body, Name, Text
from compute.api.calls import action, payload, server_of, with_owners_quotas
from compute.api.servers.actions import NEW_IMAGE_PERMISSIONS, plain
from compute.api.servers.bodies import DiskConfig
from compute.facade import Compute
from compute.service import servers
from compute.service.sagas import evacuate as evacuate_saga
from compute.service.sagas import live_migration
from compute.service.sagas import resize as resize_saga
from compute.service.sagas import shelve as shelve_saga


class Resize(Body):
    """The new flavor of a server."""

    flavorRef: str | int
    disk_config: DiskConfig = "AUTO"


class Migrate(Body):
    """The destination of a cold migration; by default the scheduler chooses it."""

    host: Name | None = None


class MigrateLive(Body):
    """The destination of a live migration. Disks are never copied, nor hosts overbooked."""

    host: Name | None = None
    block_migration: bool | Literal["auto"] = "auto"
    disk_over_commit: Annotated[bool, Versions(until=24)] = False
    force: Annotated[bool, Versions(30, 67)] = False


class Evacuate(Body):
    """The destination of an evacuation. Disks are always on shared storage."""

    host: Name | None = None
    adminPass: Text | None = None
    onSharedStorage: Annotated[bool, Versions(until=13)] = True
    force: Annotated[bool, Versions(29, 67)] = False


class Unshelve(Body):
    """The availability zone or host in which to unshelve a server."""

    availability_zone: Annotated[Name | None, Versions(77)] = None
    host: Annotated[Name, Versions(91)] = ""


async def resize(compute: Compute, call: Call[Any]) -> None:
    """Resize a server. It is not rebooted if it grows and its guest supports live resize."""
    caller, body = await with_owners_quotas(compute, call), payload(call)
    more = (
        {"is_auto_disk": body.disk_config == "AUTO"}
        if "disk_config" in body.model_fields_set
        else {}
    )
    await compute.write(
        caller, resize_saga.resize, call.path["server_id"], str(body.flavorRef), **more
    )


async def revert_resize(compute: Compute, call: Call[Any]) -> None:
    """Revert a server to its old flavor and host. Data written since the resize is kept."""
    await compute.write(
        await with_owners_quotas(compute, call), resize_saga.revert, call.path["server_id"]
    )


async def migrate(compute: Compute, call: Call[Any]) -> None:
    """Cold-migrate a server: stop it, and start it on another host."""
    host = (payload(call) or Migrate()).host or ""
    if host and not call.at_least(56):  # clients send null in every version
        raise InvalidError("Invalid input for migrate: 'host' requires microversion 2.56.")
    await compute.write(caller_of(call), resize_saga.migrate, call.path["server_id"], host)


async def migrate_live(compute: Compute, call: Call[Any]) -> None:
    """Live-migrate a server to another host."""
    host = payload(call).host or ""
    await compute.write(caller_of(call), live_migration.migrate, call.path["server_id"], host)


async def evacuate(compute: Compute, call: Call[Any]) -> None:
    """Evacuate a server from a host that is down. From microversion 2.95, it arrives stopped."""
    if payload(call).adminPass:
        raise InvalidError("admin password can't be changed on existing disk")
    where, stops = (call.path["server_id"], payload(call).host or ""), call.at_least(95)
    await compute.write(caller_of(call), evacuate_saga.evacuate, *where, stops=stops)


async def shelve(compute: Compute, call: Call[Any]) -> None:
    """Shelve a server. It releases its host, and keeps its disks and addresses."""
    caller, server_id = caller_of(call), (await server_of(compute, call))["id"]
    disks = await compute.read(caller, servers.disks_of, server_id)
    if disks and disks[0]["is_hidden"]:  # the root disk becomes an image that the user can download
        call.require(*NEW_IMAGE_PERMISSIONS)
    await shelve_saga.shelve(compute, caller, server_id)


async def unshelve(compute: Compute, call: Call[Any]) -> None:
    """Start a shelved server."""
    caller, body = caller_of(call), payload(call) or Unshelve()
    if body.host and not caller.is_admin:
        raise ForbiddenError("Only administrators can choose the host of a server.")
    zone = body.availability_zone or "" if "availability_zone" in body.model_fields_set else None
    await compute.write(caller, shelve_saga.unshelve, call.path["server_id"], zone, body.host)


ROUTES = (
    action("resize", resize, "resize_server", Resize),
    action("confirmResize", plain(resize_saga.confirm), "resize_server", status=204),
    action("revertResize", revert_resize, "resize_server"),
    action("migrate", migrate, "migrate_server", Migrate | None),
    action("os-migrateLive", migrate_live, "migrate_server", MigrateLive),
    action("evacuate", evacuate, "evacuate_server", Evacuate, 200),
    action("shelve", shelve, "shelve_server"),
    action("shelveOffload", plain(shelve_saga.offload), "shelve_server"),
    action("unshelve", unshelve, "shelve_server", Unshelve | None),
)
