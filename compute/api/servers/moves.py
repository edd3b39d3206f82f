"""What gives a server another size or another host."""

from __future__ import annotations

# ruff: noqa: N815 - the names are Nova's
from typing import Annotated, Any, Literal

from atoll.failures import ForbiddenError, InvalidError
from atoll.web import Call, Versions, caller_of
from compute.api.bodies import Body, Name, Text
from compute.api.calls import action, asked, with_owners_quotas
from compute.api.servers.actions import plain
from compute.api.servers.bodies import DiskConfig
from compute.facade import Compute
from compute.service.sagas import evacuate as evacuating
from compute.service.sagas import live_migration
from compute.service.sagas import resize as resizing
from compute.service.sagas import shelve as shelving


class Resize(Body):
    """The flavor that a server is to have."""

    flavorRef: str | int
    disk_config: DiskConfig = "AUTO"


class Migrate(Body):
    """Where a server is to go; by default to the best host."""

    host: Name | None = None


class MigrateLive(Body):
    """Where a server is to go. No disk is ever copied, and no host is ever overbooked."""

    host: Name | None = None
    block_migration: bool | Literal["auto"] = "auto"
    disk_over_commit: Annotated[bool, Versions(until=24)] = False
    force: Annotated[bool, Versions(30, 67)] = False


class Evacuate(Body):
    """Where a server is to go. Its disks are always on shared storage."""

    host: Name | None = None
    adminPass: Text | None = None
    onSharedStorage: Annotated[bool, Versions(until=13)] = True
    force: Annotated[bool, Versions(29, 67)] = False


class Unshelve(Body):
    """Where a server is to come back."""

    availability_zone: Annotated[Name | None, Versions(77)] = None
    host: Annotated[Name, Versions(91)] = ""


async def resize(compute: Compute, call: Call[Any]) -> None:
    """Give a server another flavor: without a reboot, if it grows and its guest takes that."""
    caller, told = await with_owners_quotas(compute, call), asked(call)
    more = (
        {"is_auto_disk": told.disk_config == "AUTO"}
        if "disk_config" in told.model_fields_set
        else {}
    )
    await compute.write(
        caller, resizing.resize, call.path["server_id"], str(told.flavorRef), **more
    )


async def revert_resize(compute: Compute, call: Call[Any]) -> None:
    """Give a server its old size and host again; what it wrote meanwhile stays."""
    await compute.write(
        await with_owners_quotas(compute, call), resizing.revert, call.path["server_id"]
    )


async def migrate(compute: Compute, call: Call[Any]) -> None:
    """Stop a server, and start it on another host."""
    host = (asked(call) or Migrate()).host or ""
    if host and not call.at_least(56):  # clients send null in every version
        raise InvalidError("Invalid input for migrate: a host can be named from 2.56 on.")
    await compute.write(caller_of(call), resizing.migrate, call.path["server_id"], host)


async def migrate_live(compute: Compute, call: Call[Any]) -> None:
    """Move a server to another host while it runs."""
    host = asked(call).host or ""
    await compute.write(caller_of(call), live_migration.migrate, call.path["server_id"], host)


async def evacuate(compute: Compute, call: Call[Any]) -> None:
    """Move a server away from a host that is down. From 2.95 on it arrives stopped."""
    if asked(call).adminPass:
        raise InvalidError("admin password can't be changed on existing disk")
    where, stops = (call.path["server_id"], asked(call).host or ""), call.at_least(95)
    await compute.write(caller_of(call), evacuating.evacuate, *where, stops=stops)


async def shelve(compute: Compute, call: Call[Any]) -> None:
    """Have a server give up its host; its disks and addresses stay."""
    await shelving.shelve(compute, caller_of(call), call.path["server_id"])


async def unshelve(compute: Compute, call: Call[Any]) -> None:
    """Start a shelved server."""
    caller, told = caller_of(call), asked(call) or Unshelve()
    if told.host and not caller.is_admin:
        raise ForbiddenError("Only administrators choose the host of a server.")
    zone = told.availability_zone or "" if "availability_zone" in told.model_fields_set else None
    await compute.write(caller, shelving.unshelve, call.path["server_id"], zone, told.host)


ROUTES = (
    action("resize", resize, "resize_server", Resize),
    action("confirmResize", plain(resizing.confirm), "resize_server", status=204),
    action("revertResize", revert_resize, "resize_server"),
    action("migrate", migrate, "migrate_server", Migrate | None),
    action("os-migrateLive", migrate_live, "migrate_server", MigrateLive),
    action("evacuate", evacuate, "evacuate_server", Evacuate, 200),
    action("shelve", shelve, "shelve_server"),
    action("shelveOffload", plain(shelving.offload), "shelve_server"),
    action("unshelve", unshelve, "shelve_server", Unshelve | None),
)
