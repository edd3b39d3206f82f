"""The HTTP API of a service: a table of its operations, and everything that they have in common.

A service declares each operation once, as a `Route`. Its handler receives the service's state and a
`Call` with the validated body. It returns JSON or a Starlette `Response`:

    async def create_user(identity: Identity, call: Call[NewUser]) -> ResponseBody:
        '''Create a user.'''
        call.allow(domain=call.body.user.domain_id)
        user = await identity.create_user(call.body.user)
        return {"user": user | {"links": {"self": call.url(f"/v3/users/{user['id']}")}}}

    ROUTES = (
        Route("POST", "/v3/users", create_user, "identity:create_user", body=NewUser, status=201),
        Route("GET", "/v3/users", list_users, "identity:list_users", listing=USERS),
    )

Tokens, permissions, limits, microversions, paging, request ids, errors in the service's own format
and the audit log are handled before and after the handler (`atoll.web.app`).
"""

from atoll.catalog import CatalogEntry
from atoll.listing import Listing, Page
from atoll.sql import Ref
from atoll.web.call import Call, Json, ResponseBody, caller_of
from atoll.web.context import ServiceContext
from atoll.web.errors import HttpError, Problem
from atoll.web.links import next_links
from atoll.web.microversion import Microversion, Microversions, Versions, version_document
from atoll.web.query import Query, QueryStyle
from atoll.web.resource import (
    OF_PROJECT,
    Action,
    Owner,
    Resource,
    attributes,
    enclosed,
    new_attributes,
)
from atoll.web.route import Limits, Route
from atoll.web.service import Duty, Service

Ground = ServiceContext
"""An older name, which some services still use."""

__all__ = [
    "OF_PROJECT",
    "Action",
    "Call",
    "CatalogEntry",
    "Duty",
    "Ground",
    "HttpError",
    "Json",
    "Limits",
    "Listing",
    "Microversion",
    "Microversions",
    "Owner",
    "Page",
    "Problem",
    "Query",
    "QueryStyle",
    "Ref",
    "Resource",
    "ResponseBody",
    "Route",
    "Service",
    "ServiceContext",
    "Versions",
    "attributes",
    "caller_of",
    "enclosed",
    "new_attributes",
    "next_links",
    "version_document",
]
