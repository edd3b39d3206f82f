"""Declares the metering service: its routes, permissions, quotas and background duties."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from itertools import chain
from typing import Final

import trio

from atoll import __version__
from atoll.cluster import secret_of
from atoll.listing import is_true
from atoll.reconciler import Report
from atoll.sql.transaction import SYSTEM
from atoll.usage import TOPIC, count_by_project
from atoll.web import (
    Call,
    CatalogEntry,
    Duty,
    Problem,
    ResponseBody,
    Route,
    Service,
    ServiceContext,
    version_document,
)
from atoll.world import wall_ms
from metering import model
from metering.api import aggregates, alarms, billing, measures, metrics, policies, resources
from metering.api import types as type_routes
from metering.api.calls import QUERY_STYLE, caller_of
from metering.api.dialect import GnocchiDialect
from metering.facade import QUOTAS, Metering
from metering.measures.methods import METHODS
from metering.service import types
from metering.service.alarm_events import TOPICS as EVENT_TOPICS
from metering.service.transaction import Transaction
from metering.settings import MeteringSettings
from metering.sources import find_sources
from metering.usage.readings import Signer

KIND: Final = "metric"
COUNT_INTERVAL_S: Final = 300.0
CLEANING_INTERVAL_S: Final = 6 * 3600.0
START_DELAY_S: Final = 10.0
"""Delay of the first poll, so that opening the object store does not slow down startup."""
_READER, _MEMBER, _ADMIN = "admin or reader@project", "admin or member@project", "admin"
PERMISSIONS = {
    "metering:look": "public",
    "metering:list_archive_policies": "authenticated",
    "metering:change_archive_policies": _ADMIN,
    "metering:list_resource_types": "admin or reader",
    "metering:change_resource_types": _MEMBER,
    "metering:list_resources": "admin or reader",
    "metering:get_resource": _READER,
    "metering:create_resources": "admin or member",
    "metering:change_resources": _MEMBER,
    "metering:list_metrics": _READER,
    "metering:change_metrics": _MEMBER,
    "metering:get_measures": _READER,
    "metering:aggregate_measures": "admin or reader",
    "metering:post_measures": _MEMBER,
    "metering:get_status": _ADMIN,
    "metering:list_prices": "admin or reader",
    "metering:get_bill": _READER,
    "metering:get_alarms": _READER,
    "metering:change_alarms": _MEMBER,
}


async def get_versions(_metering: Metering, call: Call[None]) -> ResponseBody:
    """List the API's versions and Atoll's version."""
    return {"versions": [version_document("v1.0", call.url("/v1/"))], "build": __version__}


async def get_entries(_metering: Metering, call: Call[None]) -> ResponseBody:
    """List links to the API's collections."""
    names = ("aggregates", "archive_policy", "metric", "resource", "resource_type", "status")
    links = [{"rel": name, "href": call.url(f"/v1/{name}")} for name in names]
    return {"version": "1.0", "links": links}


async def get_capabilities(_metering: Metering, call: Call[None]) -> ResponseBody:
    """List aggregation methods."""
    call.allow()
    return {"aggregation_methods": sorted(METHODS), "dynamic_aggregation_methods": []}


async def get_status(_metering: Metering, call: Call[None]) -> ResponseBody:
    """Show the backlog of measures. It is always 0, because measures are aggregated on arrival."""
    caller_of(call)
    storage: dict[str, object] = {"summary": {"measures": 0, "metrics": 0}}
    if is_true(call.query.get("details", "true")):
        storage["measures"] = {}
    return {"storage": storage, "metricd": {"processors": [], "statistics": {}}}


async def get_build(_metering: Metering, call: Call[None]) -> ResponseBody:
    """Show Atoll's version."""
    call.allow()
    return {"build": __version__}


_SUBJECTS = (policies, type_routes, resources, metrics, measures, aggregates, alarms, billing)
ROUTES = (
    Route("GET", "/", get_versions, "metering:look"),
    Route("GET", "/v1", get_entries, "metering:look"),
    Route("GET", "/v1/capabilities", get_capabilities, "metering:list_archive_policies"),
    Route("GET", "/v1/status", get_status, "metering:get_status"),
    Route("GET", "/v1/build", get_build, "metering:list_archive_policies"),
    *chain.from_iterable(subject.ROUTES for subject in _SUBJECTS),
)


def error_body(problem: Problem) -> Mapping[str, object]:
    """Return an error body that has both Gnocchi's and Aodh's fields."""
    # Gnocchi sends objects only to clients that accept JSON explicitly. Others keep getting text.
    has_object = problem.details and problem.accept == "application/json"
    return {
        **({"details": problem.details} if problem.details and not has_object else {}),
        "code": problem.status,
        "title": problem.title,
        "description": problem.details if has_object else problem.message,
        "error_message": {"faultcode": problem.kind, "faultstring": problem.message},
    }


async def purge(metering: Metering, project_id: str) -> None:
    """Delete a project's metrics, resources, types and alarms. Its usage stays for billing."""

    def run(tx: Transaction) -> None:
        for table in (model.metrics, model.resources):
            tx.delete(table, table.c.created_by_project_id == project_id)
        types.forget(tx, project_id)
        tx.delete(model.alarms, model.alarms.c.project_id == project_id)
        tx.delete(model.alarm_calls, model.alarm_calls.c.project_id == project_id)
        tx.delete(model.alarm_changes, model.alarm_changes.c.project_id == project_id)

    await metering.end_account(project_id)
    await metering.write(SYSTEM, run)


@asynccontextmanager
async def open_metering(context: ServiceContext) -> AsyncIterator[Metering]:
    """Start metering: listen for usage notifications, and schedule the polls."""
    settings = context.config[MeteringSettings]
    signer = Signer(secret_of(context.data, context.world))
    metering = Metering(context, signer, find_sources(settings.collect, context.others))
    await metering.prepare()
    begins_at = trio.current_time() + START_DELAY_S

    async def poll() -> Report:
        await trio.sleep_until(begins_at)
        return await metering.poll()

    async def sample_guests() -> Report:
        # In step with the clock, so that all periods have equally many samples.
        interval_ms = settings.guest_interval_s * 1000
        await trio.sleep((interval_ms - wall_ms(context.world.clock) % interval_ms + 50) / 1000)
        return await metering.sample_guests()

    if "instance" in metering.sources:
        context.duties.add("metering.sample", sample_guests, interval_s=0, is_exclusive=True)
    context.duties.add("metering.look", poll, interval_s=settings.interval_s, is_exclusive=True)
    context.duties.add(
        "metering.alarms",
        metering.evaluate_alarms,
        interval_s=settings.alarm_interval_s,
        is_exclusive=True,
    )
    async with trio.open_nursery() as nursery:
        await nursery.start(
            context.bus.listen, "metering", f"{TOPIC}.#", metering.handle_notification
        )
        for topic in EVENT_TOPICS:
            await nursery.start(
                context.bus.listen, f"alarms-{topic}", f"{topic}.#", metering.handle_event
            )
        nursery.start_soon(metering.dispatcher.run)
        yield metering
        nursery.cancel_scope.cancel()


SERVICE: Service[Metering] = Service(
    kind=KIND,
    open=open_metering,
    routes=ROUTES,
    permissions=PERMISSIONS,
    error_body=error_body,
    dialect=GnocchiDialect(),
    query_style=QUERY_STYLE,
    schema=model.SCHEMA,
    catalog=(CatalogEntry(KIND, "gnocchi"), CatalogEntry("alarming", "aodh")),
    purge=purge,
    quotas=QUOTAS,
    counts={
        "metering.metrics": count_by_project(model.metrics.c.created_by_project_id),
        "metering.resources": count_by_project(model.resources.c.created_by_project_id),
        "metering.resource_types": count_by_project(model.types.c.created_by_project_id),
        "metering.alarms": count_by_project(model.alarms.c.project_id),
    },
    duties=(
        Duty("count", Metering.count, interval_s=COUNT_INTERVAL_S),
        Duty("clean", Metering.clean, interval_s=CLEANING_INTERVAL_S),
    ),
)
