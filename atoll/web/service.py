"""What a service declares about itself; the control role does the rest."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from typing import Any, Generic, TypeAlias, TypeVar

from sqlalchemy import Executable
from starlette.requests import Request
from starlette.responses import Response

from atoll.aws.principal import Access
from atoll.bus import Body, Message
from atoll.catalog import CatalogEntry
from atoll.policy import Caller
from atoll.reconciler import Report
from atoll.restoration import Difference, Restoration
from atoll.sql import Schema
from atoll.web.call import Call
from atoll.web.context import ServiceContext
from atoll.web.dialect import JSON, Dialect
from atoll.web.errors import ErrorBody, Problem
from atoll.web.microversion import Microversions
from atoll.web.query import DEFAULT_STYLE, QueryStyle
from atoll.web.route import Route

S = TypeVar("S")

Authenticate: TypeAlias = Callable[[S, Request, str], Awaitable[Caller]]
Accesses: TypeAlias = Callable[[S, Call[Any], str], Awaitable[Sequence[Access]]]
ErrorPage: TypeAlias = Callable[[S, Request, Problem], Response]
Answer: TypeAlias = Callable[[S, Message], Awaitable[Body | None]]
"""Answers a message of an agent. The same message may arrive again."""


@dataclass(frozen=True, slots=True)
class Duty(Generic[S]):
    """Background work of a service; see `atoll.reconciler`.

    Attributes:
        name: unique among its duties.
        run_once: corrects differences between the wanted and the actual state.
        interval_s: the time between two runs.
        is_exclusive: whether only one of several control processes runs it.
    """

    name: str
    run_once: Callable[[S], Awaitable[Report]]
    interval_s: float
    is_exclusive: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Service(Generic[S]):
    """A service of the cloud; its name and port are listed in `atoll.registry.SERVICES`.

    Attributes:
        kind: its type in the catalog, such as "object-store".
        open: creates the state that its handlers receive. Context managers that it enters are
            exited when the cloud stops.
        routes: its operations.
        permissions: permission → rule (see `atoll.policy`).
        error_body: describes its errors in the format that its clients expect.
        dialect: how requests and responses are written.
        accesses: for a service with signed requests: returns what IAM's policies must allow, given
            the call and its action. By default that is the action on the resource "*".
        query_style: how booleans, numbers and tag filters in a query are read.
        error_page: shows its errors in a browser instead, if it serves pages.
        schema: its tables.
        microversions: the supported ones, if it has microversions.
        canonical_path: returns a path as the routes have it, if clients write it in several ways.
        catalog: its entries in the catalog, from which clients learn its address.
        purge: deletes all data of a deleted project, given its id. It may be called again, and for
            a project without data. Services after this one have already done the same.
        quotas: resources of which a project may have only a limited number, with the default
            limits.
        counts: meter → query for each project's id and amount, for the resources with a quota
            that are not metered one by one; see `atoll.usage.count_by_project`.
        agents: address on the bus → function that answers the service's agents there.
        duties: its background work, which starts once all services are open.
        finish_work: called before an unused process exits (`atoll.control.sleep`); returns
            whether the service can do without one until its next request. By default it cannot.
        authenticate: only for the service that authenticates callers for all services: returns the
            caller, given the request and the type of the requested service.
        login_path: the path for logging in, only for that service.
        after_restore: corrects older tables that an operator restores, and returns what differs
            from the hosts and the store; see `atoll.restoration`.
    """

    kind: str
    open: Callable[[ServiceContext], AbstractAsyncContextManager[S]]
    routes: Sequence[Route[S, Any]]
    permissions: Mapping[str, str]
    error_body: ErrorBody
    dialect: Dialect = JSON
    accesses: Accesses[S] | None = None
    query_style: QueryStyle = DEFAULT_STYLE
    error_page: ErrorPage[S] | None = None
    schema: Schema | None = None
    microversions: Microversions | None = None
    canonical_path: Callable[[str], str] = str
    catalog: Sequence[CatalogEntry] = ()
    purge: Callable[[S, str], Awaitable[None]] | None = None
    quotas: Mapping[str, int] = field(default_factory=dict)
    agents: Mapping[str, Answer[S]] = field(default_factory=dict)
    duties: Sequence[Duty[S]] = ()
    finish_work: Callable[[S], Awaitable[bool]] | None = None
    authenticate: Authenticate[S] | None = None
    login_path: str = ""
    counts: Mapping[str, Executable] = field(default_factory=dict)
    after_restore: Callable[[Restoration], Awaitable[Sequence[Difference]]] | None = None
