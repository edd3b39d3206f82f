"""Declares the compute service: its routes, sagas, duties and agent handlers."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial

import trio

from atoll.agent import census
from atoll.bus import Body, Message
from atoll.cluster import read_cluster
from atoll.crypto.cluster_secret import ClusterSecret
from atoll.errors import RefusedError
from atoll.failures import InvalidError
from atoll.fairness.limiter import urgently
from atoll.sql.transaction import SYSTEM
from atoll.web import CatalogEntry, Duty, Service, ServiceContext
from atoll.web.errors import FAULT_NAMES, fault_body
from compute.api import flavors, groups, hosts, key_pairs, limits, proxies, servers, usage, versions
from compute.api.calls import QUERY_STYLE, VERSION
from compute.api.permissions import PERMISSIONS
from compute.clients.glance import Glance
from compute.clients.neutron import Neutron
from compute.defaults import first_start
from compute.facade import Clients, Compute
from compute.metadata.handler import AGENTS
from compute.model import SCHEMA
from compute.protocol.features import announcement_in
from compute.protocol.hardware import NVRAM
from compute.protocol.reports import parse
from compute.service import duties, nvram
from compute.service.flavors import prepare
from compute.service.purge import purge
from compute.service.quotas import QUOTAS
from compute.service.restoration import after_restore
from compute.service.sagas import attach, swap
from compute.service.sagas.base import RESUME_INTERVAL_S, Runner
from compute.service.sagas.registry import SAGAS
from compute.service.usage import COUNTS
from identity.facade import Identity
from image.facade import Images
from net.facade import Net
from volume.facade import Volumes
from volume.protocol import EXTENDED

_SUBJECTS = (versions, servers, flavors, key_pairs, groups, limits, usage, hosts, proxies)
ROUTES = tuple(route for subject in _SUBJECTS for route in subject.ROUTES)
_FAULT_NAMES = {**FAULT_NAMES, 415: "badMediaType", 501: "notImplemented"}


async def handle_report(compute: Compute, message: Message) -> Body:
    """Handle an agent's report, and return the changes to its host's desired state."""
    try:
        report = parse(message.body)
    except ValueError as error:
        raise InvalidError(f"Invalid host report: {error}") from error
    with urgently():
        return await compute.handle_report(report, announcement_in(message.body["host"]))


async def _handle_extension(compute: Compute, message: Message) -> None:
    event = {name: message.body[name] for name in ("server_id", "volume_id", "size_gib")}
    await compute.write(SYSTEM, attach.record_extension, **event)


def _find_clients(context: ServiceContext) -> Clients:
    """Return the clients of the services that the compute service depends on.

    Raises:
        RefusedError: one of these services is not running.
    """
    return Clients(
        identity=context.service(Identity),
        images=Glance(context.service(Images)),
        volumes=context.service(Volumes),
        networks=Neutron(context.service(Net)),
        guest_urls=context.service(Net).guest_urls,
    )


async def _no_defaults(_context: ServiceContext, _compute: Compute) -> None:
    """Do nothing; the default for the hook that creates a new cloud's image and key pairs."""
    await trio.lowlevel.checkpoint()


def service(
    find_clients: Callable[[ServiceContext], Clients],
    create_defaults: Callable[[ServiceContext, Compute], Awaitable[None]] = _no_defaults,
) -> Service[Compute]:
    """Return the declaration of the compute service.

    Args:
        find_clients: returns the clients of the services that were opened earlier.
        create_defaults: creates a new cloud's defaults. It runs before the flavors are created.
    """

    @asynccontextmanager
    async def opened(context: ServiceContext) -> AsyncIterator[Compute]:
        cluster = read_cluster(context.world.disk, context.data)
        if cluster is None:
            raise RefusedError(f"{context.data}: there is no cloud here")
        secret = ClusterSecret(context.data, context.world)
        compute = Compute(context, cluster.cluster_id, secret, find_clients(context))
        async with trio.open_nursery() as nursery:
            runner = Runner(compute, SAGAS, context.holder, nursery)
            compute.on_saga = runner.start
            context.duties.add("compute.sagas", runner.resume, interval_s=RESUME_INTERVAL_S)
            compute.clients.volumes.swap = partial(swap.migrate, compute)
            grown = partial(_handle_extension, compute)
            await nursery.start(context.bus.listen, "compute-volumes", EXTENDED, grown)
            await create_defaults(context, compute)
            await compute.write(SYSTEM, prepare)
            yield compute
            nursery.cancel_scope.cancel()

    return Service(
        kind="compute",
        open=opened,
        routes=ROUTES,
        permissions=PERMISSIONS,
        error_body=partial(fault_body, names=_FAULT_NAMES),
        query_style=QUERY_STYLE,
        schema=SCHEMA,
        after_restore=after_restore,
        microversions=versions.MICROVERSIONS,
        canonical_path=versions.canonical_path,
        catalog=(CatalogEntry("compute", "nova", VERSION),),
        purge=purge,
        quotas=QUOTAS,
        counts=COUNTS,
        agents={"compute": handle_report, NVRAM: nvram.handle_request, **AGENTS},
        duties=(
            Duty("watch", duties.watch, interval_s=5),
            Duty("reopen_disks", duties.reopen_disks, interval_s=3),
            Duty(census.NAME, duties.take_census, interval_s=census.INTERVAL_S),
            Duty("reclaim", duties.reclaim, interval_s=60),
            Duty("check_ports", duties.check_ports, interval_s=30),
        ),
    )


SERVICE = service(_find_clients, first_start.create_defaults)
