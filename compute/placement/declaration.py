"""Declares the Placement service. It has no state besides the compute service's."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Final

from atoll.web import CatalogEntry, Problem, Service, ServiceContext
from compute.facade import Compute
from compute.placement.api import MICROVERSIONS, READ_ONLY, ROUTES

PERMISSIONS: Final = {
    "placement:list_versions": "public",
    "placement:list_providers": "admin or service",
    "placement:list_allocations": "admin or service",
    "placement:list_usages": "admin or service or reader@project",
}


def error_body(problem: Problem) -> Mapping[str, object]:
    """Encode an error as Placement does. Its clients negotiate a microversion from a 406."""
    error = {
        "status": problem.status,
        "title": problem.title,
        "detail": READ_ONLY if problem.status == 405 else problem.message,
        "request_id": problem.request_id,
    }
    if problem.status == 406:
        error["min_version"] = str(MICROVERSIONS.lowest)
        error["max_version"] = str(MICROVERSIONS.highest)
    return {"errors": [error]}


@asynccontextmanager
async def _open(context: ServiceContext) -> AsyncIterator[Compute]:
    yield context.service(Compute)


SERVICE: Final[Service[Compute]] = Service(
    kind="placement",
    open=_open,
    routes=ROUTES,
    permissions=PERMISSIONS,
    error_body=error_body,
    microversions=MICROVERSIONS,
    catalog=(CatalogEntry("placement", "placement"),),
)
