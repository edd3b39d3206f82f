"""Regions, services and endpoints."""

from __future__ import annotations

from typing import Any

from atoll.json_types import Json
from atoll.listing import Page
from atoll.web import Call, ResponseBody, Route, attributes, enclosed
from identity.api.answers import Plain, member
from identity.api.bodies import (
    EndpointChanges,
    NewEndpoint,
    NewRegion,
    NewService,
    RegionChanges,
    ServiceChanges,
)
from identity.api.views import ENDPOINTS as ENDPOINT_FILTERS
from identity.api.views import listing
from identity.errors import NotFoundError
from identity.facade import Identity
from identity.service import catalog
from identity.service.records import EndpointView
from identity.service.tables import ENDPOINTS, REGIONS, SERVICES
from identity.service.transaction import Transaction

_REGIONS = "/v3/regions"


async def create_named_region(identity: Identity, call: Call[Any]) -> ResponseBody:
    """Create a region with the id in the path."""
    call.allow()
    ref = {**attributes(call), "id": call.path["region_id"]}
    return member(call, "region", _REGIONS, await identity.write(catalog.create_region, ref))


def _find_endpoints(tx: Transaction, page: Page) -> list[EndpointView]:
    return [catalog.show_endpoint(one) for one in ENDPOINTS.list(tx, page)]


def _get_endpoint(tx: Transaction, endpoint_id: str) -> EndpointView:
    return catalog.show_endpoint(ENDPOINTS.get(tx, endpoint_id))


def _create_endpoint(tx: Transaction, ref: Json) -> EndpointView:
    return catalog.create_endpoint(tx, _with_region(tx, ref))


def _update_endpoint(tx: Transaction, endpoint_id: str, changes: Json) -> EndpointView:
    return catalog.update_endpoint(tx, endpoint_id, _with_region(tx, changes))


def _with_region(tx: Transaction, ref: Json) -> Json:
    """Return an endpoint's attributes. Old clients send `region`, and expect it to be created."""
    region_id = ref.pop("region", None)
    if not region_id or ref.get("region_id"):
        return ref
    try:
        REGIONS.get(tx, region_id)
    except NotFoundError:
        catalog.create_region(tx, {"id": region_id})
    return {**ref, "region_id": region_id}


ROUTES = (
    *Plain(
        service="identity",
        name="region",
        plural="regions",
        path=_REGIONS,
        listing=listing("parent_region_id", sort=("id",)),
        find=REGIONS.list,
        get=REGIONS.get,
        new=NewRegion,
        create=catalog.create_region,
        changes=RegionChanges,
        change=catalog.update_region,
        delete=catalog.delete_region,
    ).routes(),
    Route(
        "PUT",
        _REGIONS + "/{region_id}",
        create_named_region,
        "identity:create_region",
        body=enclosed("region", NewRegion),
        status=201,
    ),
    *Plain(
        service="identity",
        name="service",
        plural="services",
        path="/v3/services",
        listing=listing("type", "name", "enabled", sort=("type", "id")),
        find=SERVICES.list,
        get=SERVICES.get,
        new=NewService,
        create=catalog.create_service,
        changes=ServiceChanges,
        change=SERVICES.update,
        delete=SERVICES.delete,
    ).routes(),
    *Plain(
        service="identity",
        name="endpoint",
        plural="endpoints",
        path="/v3/endpoints",
        listing=listing(*ENDPOINT_FILTERS, sort=("id",)),
        find=_find_endpoints,
        get=_get_endpoint,
        new=NewEndpoint,
        create=_create_endpoint,
        changes=EndpointChanges,
        change=_update_endpoint,
        delete=ENDPOINTS.delete,
    ).routes(),
)
