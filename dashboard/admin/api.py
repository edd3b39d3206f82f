"""The routes and the service declaration of the administrators' API.

`fleet` is imported late because it loads the storage engine, which would slow down startup.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, cast

import trio
from pydantic import BaseModel, Field, NonNegativeInt

from atoll.audit_record import QUEUE
from atoll.errors import OperatorError
from atoll.failures import ConflictError, NotFoundError, UnavailableError
from atoll.listing import Listing
from atoll.reconciler import Report
from atoll.sql import DatabaseError
from atoll.web import Call, ResponseBody, Route, Service, ServiceContext
from atoll.web.errors import plain_body
from atoll.world import wall_s
from dashboard.admin import capacity
from dashboard.admin.audit import AuditIndex
from dashboard.admin.faults import Faults
from dashboard.admin.model import SCHEMA
from dashboard.admin.performance import SAMPLE_INTERVAL_S, Performance, Reports
from dashboard.admin.performance import SERVICE as TRAFFIC
from identity.facade import Identity
from storage.auth import key_usage
from storage.auth.authenticator import ACCOUNT_PREFIX
from storage.model.errors import StoreError
from storage.volume.errors import UnreachableError

if TYPE_CHECKING:
    from storage.node.running import Running
    from storage.services.opening import Accounts

FLUSH_INTERVAL_S: Final = 2.0
COLLECT_INTERVAL_S: Final = 60.0
FIRST_SAMPLE_S: Final = 600.0
RANGES: Final = {"hour": (60, 60), "day": (300, 288)}
"""The length in seconds and the number of a time range's periods."""
PERMISSIONS: Final = {
    "admin:get_fleet": "admin or reader@system",
    "admin:drain_devices": "admin",
    "admin:replace_device": "admin",
    "admin:list_audit": "admin or reader@system",
    "admin:list_events": "reader@project",
    "admin:get_safety": "reader",
}
_OF_EVENT: Final = ("time", "operation", "target", "user_id", "user_name", "status")


class Drain(BaseModel, extra="forbid"):
    """The devices to drain."""

    devices: set[NonNegativeInt] = Field(min_length=1)


class Replace(BaseModel, extra="forbid"):
    """The device whose disk was replaced."""

    device: NonNegativeInt


@dataclass(frozen=True, slots=True)
class Admin:
    """The state of the running service."""

    context: ServiceContext
    audit: AuditIndex
    faults: Faults
    performance: Performance

    async def running(self) -> Running:
        """Return the node that this process belongs to."""
        return await cast("Accounts", self.context.store).running()

    async def sample(self) -> Report:
        """Record each device's free space."""
        from dashboard.admin import fleet

        devices = (await fleet.status(await self.running()))["devices"]
        free = {one["device"]: one["free_bytes"] for one in devices if one["state"] == "up"}
        hour = int(wall_s(self.context.world.clock)) // capacity.HOUR_S
        await self.context.database.write(capacity.record, hour, free)
        return {"devices": len(free)}


@contextmanager
def _as_failure() -> Iterator[None]:
    try:
        yield
    except OperatorError as error:
        reason = str(error)
        raise ConflictError(f"{reason[:1].upper()}{reason[1:]}.") from error
    except (StoreError, UnreachableError, ConnectionError, trio.TooSlowError) as error:
        raise UnavailableError(f"The store does not respond: {error}.") from error


async def get_fleet(admin: Admin, _call: Call[None]) -> ResponseBody:
    """Show nodes, devices and their growth rates, repairs, and ring changes."""
    from dashboard.admin import fleet

    with _as_failure():
        status = await fleet.status(await admin.running())
    admin.faults.record(status)
    growth = await admin.context.database.read(capacity.growth)
    for device in status["devices"]:
        device["growth_bytes_per_day"] = growth.get(device["device"])
    return {"fleet": status}


async def get_faults(admin: Admin, _call: Call[None]) -> ResponseBody:
    """List failed devices and silent nodes as last seen, without waiting for any node."""
    return {"faults": await admin.faults.get()}


async def get_ledger(admin: Admin, _call: Call[None]) -> ResponseBody:
    """Show the current replica counts, as `atoll durability` does."""
    from dashboard.admin import fleet

    with _as_failure():
        return {"ledger": await fleet.ledger(await admin.running())}


async def get_performance(admin: Admin, call: Call[None]) -> ResponseBody:
    """Show the store's traffic in the last `hour` or `day`, and the busiest volumes' I/O."""
    if (name := call.path["range"]) not in RANGES:
        raise NotFoundError("time range", name)
    performance = admin.performance
    with _as_failure():
        await performance.sample()
    return {
        "periods": performance.history.periods(*RANGES[name]),
        "volumes": performance.volumes,
        "missing_nodes": performance.missing,
    }


async def list_buckets(admin: Admin, _call: Call[None]) -> ResponseBody:
    """List the largest buckets of all projects, with the number and size of all buckets."""
    from dashboard.admin.buckets import largest_buckets

    identity, store = admin.context.service(Identity), cast("Accounts", admin.context.store)
    owners = {user.account: user.tenant for user in (await identity.iam()).users.values()}
    owners |= {ACCOUNT_PREFIX + id_: name for id_, name in (await identity.project_names()).items()}
    with _as_failure():
        return await largest_buckets(await store.engine(), owners)


async def list_imports(admin: Admin, _call: Call[None]) -> ResponseBody:
    """List imports from other stores, each with the first versions that it could not copy."""
    from storage.importer.catalog import Catalog

    with _as_failure():
        return {"imports": await Catalog((await admin.running()).node.store).views()}


async def list_backup_schedules(admin: Admin, _call: Call[None]) -> ResponseBody:
    """List the schedules of off-site backups, and whether each is late or has failed."""
    from storage.volume.offsite.catalog import OffsiteCatalog

    running = await admin.running()
    with _as_failure():
        return {"schedules": await OffsiteCatalog.of_node(running.world, running.node).views()}


async def get_safety(admin: Admin, _call: Call[None]) -> ResponseBody:
    """Show how many device failures would lose data; null until that is known."""
    from dashboard.admin import fleet

    with _as_failure():
        durability = await fleet.durability(admin.context.world, admin.context.data)
    distances = [
        int(one) for one, count in durability.get("failures_from_loss", {}).items() if count
    ]
    if not distances:
        return {"safety": None}
    return {"safety": {"failures_from_loss": min(distances), "is_whole": not durability["short"]}}


async def drain(admin: Admin, call: Call[Drain], *, is_preview: bool = False) -> ResponseBody:
    """Start moving all data off devices."""
    from dashboard.admin import fleet

    with _as_failure():
        return await fleet.drain(await admin.running(), call.body.devices, is_preview=is_preview)


async def preview_drain(admin: Admin, call: Call[Drain]) -> ResponseBody:
    """Show what draining devices would move; change nothing."""
    return await drain(admin, call, is_preview=True)


async def replace(admin: Admin, call: Call[Replace], *, is_preview: bool = False) -> ResponseBody:
    """Start filling a new disk that replaces a device of any node."""
    from dashboard.admin import fleet

    with _as_failure():
        return await fleet.replace(await admin.running(), call.body.device, is_preview=is_preview)


async def preview_replace(admin: Admin, call: Call[Replace]) -> ResponseBody:
    """Show what a new disk would receive; change nothing."""
    return await replace(admin, call, is_preview=True)


async def list_audit(admin: Admin, call: Call[None]) -> ResponseBody:
    """List the latest records of the audit log."""
    rows = await admin.audit.find(call.page)
    return {
        "records": [one["record"] for one in rows.entries],
        "next": call.next_url(rows.next_marker),
    }


async def list_events(admin: Admin, call: Call[None]) -> ResponseBody:
    """List the latest changes that were made with tokens of the caller's project."""
    rows = await admin.audit.find(call.page, call.own_project())
    events = [{name: one["record"].get(name, "") for name in _OF_EVENT} for one in rows.entries]
    return {"events": events, "next": call.next_url(rows.next_marker)}


_RECORDS: Final = Listing(filters=("project_id", "user_id", "refused"), sort=("time",))
ROUTES = (
    Route("GET", "/v1/fleet", get_fleet, "admin:get_fleet"),
    Route("GET", "/v1/faults", get_faults, "admin:get_fleet"),
    Route("GET", "/v1/ledger", get_ledger, "admin:get_fleet"),
    Route("GET", "/v1/performance/{range}", get_performance, "admin:get_fleet"),
    Route("GET", "/v1/buckets", list_buckets, "admin:get_fleet"),
    Route("GET", "/v1/imports", list_imports, "admin:get_fleet"),
    Route("GET", "/v1/backup-schedules", list_backup_schedules, "admin:get_fleet"),
    Route("GET", "/v1/safety", get_safety, "admin:get_safety"),
    Route("POST", "/v1/drain", drain, "admin:drain_devices", body=Drain, status=202),
    Route(
        "POST", "/v1/drain/preview", preview_drain, "admin:get_fleet", body=Drain, is_change=False
    ),
    Route("POST", "/v1/replace", replace, "admin:replace_device", body=Replace, status=202),
    Route(
        "POST",
        "/v1/replace/preview",
        preview_replace,
        "admin:get_fleet",
        body=Replace,
        is_change=False,
    ),
    Route("GET", "/v1/audit", list_audit, "admin:list_audit", listing=_RECORDS),
    Route("GET", "/v1/events", list_events, "admin:list_events", listing=_RECORDS),
)


@asynccontextmanager
async def open_admin(context: ServiceContext) -> AsyncIterator[Admin]:
    """Start the service, which indexes the audit log and samples free space and traffic."""
    begins_at = trio.current_time() + FIRST_SAMPLE_S
    collects_at = trio.current_time() + COLLECT_INTERVAL_S  # opening the store would slow the start
    audit = AuditIndex(context.database, context.store.service(QUEUE), context.bus)

    async def collect() -> Report:
        try:
            return await audit.collect() if trio.current_time() >= collects_at else {}
        except UnavailableError as error:
            return {"waiting": str(error)}

    async def sample() -> Report:
        return await admin.sample() if trio.current_time() > begins_at else {}

    async def find_status() -> Mapping[str, Any]:
        from dashboard.admin import fleet

        return await fleet.status(await admin.running())

    async def find_reports() -> Reports:
        from dashboard.admin import fleet

        return await fleet.named_reports(await admin.running())

    async def measure() -> Report:
        try:
            with _as_failure():
                if trio.current_time() >= collects_at:
                    await performance.sample()
                    await performance.save()
        except UnavailableError as error:
            return {"waiting": str(error)}
        return {}

    performance = Performance(find_reports, context.store.service(TRAFFIC), context.world.clock)
    async with trio.open_nursery() as nursery:
        admin = Admin(context, audit, Faults(find_status, nursery), performance)
        context.duties.add("admin.measure", measure, interval_s=SAMPLE_INTERVAL_S)
        context.duties.add("admin.sample", sample, interval_s=capacity.HOUR_S)
        context.duties.add("admin.index", admin.audit.flush, interval_s=FLUSH_INTERVAL_S)
        context.duties.add("admin.collect", collect, interval_s=COLLECT_INTERVAL_S)
        context.duties.add("admin.trim", admin.audit.trim, interval_s=capacity.HOUR_S)
        await nursery.start(context.bus.listen, "admin", "audit.#", admin.audit.handle_record)
        yield admin
        with trio.move_on_after(FLUSH_INTERVAL_S), suppress(DatabaseError):  # also in the log
            await admin.audit.flush()
        with trio.move_on_after(FLUSH_INTERVAL_S), suppress(UnavailableError):
            await performance.save(0)
        nursery.cancel_scope.cancel()


async def finish_work(admin: Admin) -> bool:
    """Do now what the duties leave out during the first minutes of a process."""
    await admin.audit.collect()
    await admin.performance.sample()
    await admin.performance.save(0)
    await admin.sample()
    return True


async def purge(admin: Admin, project_id: str) -> None:
    """Forget when the keys of a deleted project were used."""
    records = admin.context.store.service(key_usage.SERVICE)
    await records.delete(key_usage.CONTAINER, ACCOUNT_PREFIX + project_id)


SERVICE: Service[Admin] = Service(
    kind="admin",
    open=open_admin,
    routes=ROUTES,
    permissions=PERMISSIONS,
    error_body=plain_body,
    schema=SCHEMA,
    purge=purge,
    finish_work=finish_work,
)
