"""Declares the dashboard as a service."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import aclosing, asynccontextmanager
from itertools import chain
from typing import TYPE_CHECKING, cast

import trio

from atoll.config import ServerSettings
from atoll.control.addresses import STORE
from atoll.crypto.cluster_secret import ClusterSecret
from atoll.errors import ConfigError
from atoll.web import Problem, Service, ServiceContext
from dashboard import extensions
from dashboard.menu import MENU
from dashboard.page_context import Dashboard
from dashboard.pages import (
    access,
    files,
    images,
    overview,
    search,
    sign_in,
    sign_in_link,
    single_sign_on,
    stacks,
    usage,
    volumes,
)
from dashboard.pages.iam import keys, own_keys, policies
from dashboard.pages.iam import users as iam_users
from dashboard.pages.networks import addresses, balancers, networks, reach, rules
from dashboard.pages.objects import archives, buckets, details, folders, settings, transfers
from dashboard.pages.operator import (
    audit,
    backups,
    hosts,
    imports,
    nodes,
    resources,
    storage,
    users,
)
from dashboard.pages.servers import consoles, listing, new, tabs
from dashboard.rendering import Templates
from dashboard.routing import show_error
from dashboard.session import Sessions
from dashboard.settings import DashboardSettings
from dashboard.store.connections import Store
from dashboard.tasks import Tasks
from identity.facade import Identity
from storage.s3.settings import S3Settings

if TYPE_CHECKING:
    from compute.facade import ConsoleService

_SUBJECTS = (
    *(sign_in, sign_in_link, single_sign_on, overview, search, files, extensions),
    *(listing, new, tabs, consoles, volumes, images),
    *(reach, networks, addresses, rules, balancers),
    *(buckets, settings, folders, details, transfers, archives),
    *(stacks, usage, keys, own_keys, iam_users, policies, access),
    *(resources, storage, nodes, hosts, imports, backups, users, audit),
)
ROUTES = tuple(chain.from_iterable(subject.ROUTES for subject in _SUBJECTS))


@asynccontextmanager
async def open_dashboard(context: ServiceContext) -> AsyncIterator[Dashboard]:
    """Start the dashboard.

    Raises:
        RefusedError: the identity service is not enabled.
    """
    identity = context.service(Identity)
    world, certificate = context.world, context.config[ServerSettings].tls_certificate
    added, site = extensions.Extensions(), context.config[DashboardSettings].site_folder
    if site is not None and not site.is_dir():
        raise ConfigError("dashboard", "site_folder", f"{site} is not a folder")
    store = Store(world, context.urls[STORE], certificate, context.config[S3Settings])
    async with aclosing(store), Tasks().running() as tasks:
        yield Dashboard(
            context.operations,
            store,
            cast("ConsoleService | None", context.others.get("console")),
            Sessions(ClusterSecret(context.data, world), world),
            Templates(world.clock, site, added.folders),
            added,
            (*MENU, *(one.place for one in added.pages.values())),
            world,
            context.config,
            context.stopping,
            tasks,
            context.data.absolute(),
            identity.providers,
            identity,
        )


async def finish_work(dashboard: Dashboard) -> bool:
    """Return whether no task is running."""
    await trio.lowlevel.checkpoint()
    return not any(task.is_running for task in dashboard.tasks.below())


def error_body(problem: Problem) -> Mapping[str, object]:
    """Return the JSON body of an error; browsers get an HTML page instead."""
    return {"error": problem.message}


SERVICE = Service(
    kind="dashboard",
    open=open_dashboard,
    routes=ROUTES,
    permissions={"dashboard:look": "public"},
    error_body=error_body,
    error_page=show_error,
    finish_work=finish_work,
)
