"""Metering as a service of the cloud: what it declares, and how it is opened."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from itertools import chain
from typing import Final

import trio
from sqlalchemy import delete

from atoll import __version__
from atoll.cluster import secret_of
from atoll.reconciler import Report
from atoll.sql.transaction import SYSTEM
from atoll.usage import TOPIC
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
from metering import model
from metering.api import aggregates, alarms, measures, metrics, policies, resources
from metering.api import types as type_routes
from metering.api.calls import QUERY_STYLE, caller_of
from metering.facade import QUOTAS, Metering
from metering.measures.rollup import METHODS
from metering.service import types
from metering.service.transaction import Transaction
from metering.settings import MeteringSettings
from metering.sources import find_sources
from metering.usage.readings import Signer

KIND: Final = "metric"
COUNT_INTERVAL_S: Final = 300.0
ALARMS_INTERVAL_S: Final = 60.0
CLEANING_INTERVAL_S: Final = 6 * 3600.0
START_DELAY_S: Final = 10.0
"""Delay of the first look, so that opening the store does not slow down the start of a cloud."""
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
    "metering:get_alarms": _READER,
    "metering:change_alarms": _MEMBER,
}


async def get_versions(_metering: Metering, call: Call[None]) -> ResponseBody:
    """List the versions of the API, and tell the version of the program."""
    return {"versions": [version_document("v1.0", call.url("/v1/"))], "build": __version__}


async def get_entries(_metering: Metering, call: Call[None]) -> ResponseBody:
    """List what the API has."""
    names = ("aggregates", "archive_policy", "metric", "resource", "resource_type", "status")
    links = [{"rel": name, "href": call.url(f"/v1/{name}")} for name in names]
    return {"version": "1.0", "links": links}


async def get_capabilities(_metering: Metering, call: Call[None]) -> ResponseBody:
    """List aggregation methods."""
    call.allow()
    return {"aggregation_methods": sorted(METHODS), "dynamic_aggregation_methods": []}


async def get_status(_metering: Metering, call: Call[None]) -> ResponseBody:
    """Show how many measures wait: none ever do, because they are rolled up as they come."""
    caller_of(call)
    return {"storage": {"summary": {"measures": 0, "metrics": 0}}}


async def get_build(_metering: Metering, call: Call[None]) -> ResponseBody:
    """Show the version of the program."""
    call.allow()
    return {"build": __version__}


_SUBJECTS = (policies, type_routes, resources, metrics, measures, aggregates, alarms)
ROUTES = (
    Route("GET", "/", get_versions, "metering:look"),
    Route("GET", "/v1", get_entries, "metering:look"),
    Route("GET", "/v1/capabilities", get_capabilities, "metering:list_archive_policies"),
    Route("GET", "/v1/status", get_status, "metering:get_status"),
    Route("GET", "/v1/build", get_build, "metering:list_archive_policies"),
    *chain.from_iterable(subject.ROUTES for subject in _SUBJECTS),
)


def error_body(problem: Problem) -> Mapping[str, object]:
    """Write an error as Gnocchi does, and as Aodh does beside it."""
    return {
        "code": problem.status,
        "title": problem.title,
        "description": problem.message,
        "error_message": {"faultcode": problem.kind, "faultstring": problem.message},
    }


async def purge(metering: Metering, project_id: str) -> None:
    """Delete what a project made. What it used stays, for its last bill."""

    def run(transaction: Transaction) -> None:
        for table in (model.metrics, model.resources):
            mine = table.c.created_by_project_id == project_id
            transaction.connection.execute(delete(table).where(mine))
        types.forget(transaction, project_id)
        for table in (model.alarms, model.alarm_changes):
            mine = table.c.project_id == project_id
            transaction.connection.execute(delete(table).where(mine))

    await metering.write(SYSTEM, run)


@asynccontextmanager
async def open_metering(context: ServiceContext) -> AsyncIterator[Metering]:
    """Count what projects use."""
    settings = context.config[MeteringSettings]
    signer = Signer(secret_of(context.data, context.world))
    metering = Metering(context, signer, find_sources(settings.collect, context.others))
    await metering.prepare()
    begins_at = trio.current_time() + START_DELAY_S

    async def look() -> Report:
        await trio.sleep_until(begins_at)
        return await metering.look()

    context.duties.add("metering.look", look, interval_s=settings.interval_s)
    async with trio.open_nursery() as nursery:
        await nursery.start(context.bus.listen, "metering", f"{TOPIC}.#", metering.hear)
        yield metering
        nursery.cancel_scope.cancel()


SERVICE: Service[Metering] = Service(
    kind=KIND,
    open=open_metering,
    routes=ROUTES,
    permissions=PERMISSIONS,
    error_body=error_body,
    query_style=QUERY_STYLE,
    schema=model.SCHEMA,
    catalog=(CatalogEntry(KIND, "gnocchi"), CatalogEntry("alarming", "aodh")),
    purge=purge,
    quotas=QUOTAS,
    duties=(
        Duty("count", Metering.count, interval_s=COUNT_INTERVAL_S),
        Duty("alarms", Metering.judge_alarms, interval_s=ALARMS_INTERVAL_S),
        Duty("clean", Metering.clean, interval_s=CLEANING_INTERVAL_S),
    ),
)
