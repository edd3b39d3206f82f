"""What the cloud counts: for each type of things, their metrics, and how to look at all there are.

A plug-in adds a type by an entry point in the group `atoll.meters`. Its name is the type, and its
object a `Source`; `metering.collect` turns it on. Between looks, a service may tell of changes by
`atoll.usage.tell_usage`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from importlib.metadata import entry_points
from typing import Final

from atoll.errors import RefusedError
from atoll.usage import Usage
from atoll.web import ServiceContext
from atoll.world import wall_ms

GROUP: Final = "atoll.meters"
GONE_MS: Final = 24 * 3_600_000
"""How long ago a server may have ended for its service to tell of it once more."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Meter:
    """A metric that the cloud counts.

    Attributes:
        paid_unit: of what is shown and paid for.
        divisor: how many units make a paid one.
        has_duration: whether amounts last, and so are paid for by the hour. Events do not.
    """

    unit: str
    paid_unit: str = ""
    divisor: int = 1
    has_duration: bool = True


@dataclass(frozen=True, slots=True, kw_only=True)
class Source:
    """Things of one type.

    Attributes:
        meters: name of each of their metrics.
        look: returns all that there are.
        service: name of the service that they belong to; without it they are not counted.
        attributes: names of what `Usage.about` says of them.
    """

    meters: Mapping[str, Meter]
    look: Callable[[ServiceContext], Awaitable[Sequence[Usage]]]
    service: str = ""
    attributes: Sequence[str] = ("display_name",)


async def look_at_servers(context: ServiceContext) -> Sequence[Usage]:
    """Return what servers use."""
    from atoll.sql.transaction import SYSTEM
    from compute.facade import Compute
    from compute.service import usage as metered

    since_ms = wall_ms(context.world.clock) - GONE_MS
    return await context.service(Compute).read(SYSTEM, metered.list_usage, since_ms)


async def look_at_volumes(context: ServiceContext) -> Sequence[Usage]:
    """Return what volumes use."""
    from atoll.sql.transaction import SYSTEM
    from volume.facade import Volumes
    from volume.service import metered

    return await context.service(Volumes).read(SYSTEM, metered.list_usage)


async def look_at_images(context: ServiceContext) -> Sequence[Usage]:
    """Return what images use."""
    from image import service
    from image.facade import Images

    return await context.service(Images).database.read(service.list_usage)


async def look_at_addresses(context: ServiceContext) -> Sequence[Usage]:
    """Return what floating IPs use."""
    from atoll.sql.transaction import SYSTEM
    from net.facade import Net
    from net.service import floating_ips

    return await context.service(Net).read(SYSTEM, floating_ips.list_usage)


async def look_at_labels(context: ServiceContext) -> Sequence[Usage]:
    """Return what the metering labels of routers have counted."""
    from atoll.sql.transaction import SYSTEM
    from net.facade import Net
    from net.service.extensions import metering

    return await context.service(Net).read(SYSTEM, metering.list_usage)


async def look_at_accounts(context: ServiceContext) -> Sequence[Usage]:
    """Return what projects keep in the store."""
    from identity.facade import Identity
    from identity.service import projects

    found = []
    served = await context.store.served()
    for project in await context.service(Identity).read(projects.list_all):
        held = await context.store.project(project["id"]).usage()
        if held is not None:
            found.append(
                Usage(
                    kind="swift_account",
                    id=f"AUTH_{project['id']}",
                    project_id=project["id"],
                    amounts={
                        "storage.objects": held.objects,
                        "storage.objects.size": held.size_bytes,
                    },
                    events={"storage.api.request": served.get(project["id"], 0)},
                    about={"display_name": project["name"]},
                )
            )
    return found


_BYTES: Final = partial(Meter, unit="B", paid_unit="GiB", divisor=2**30)
BUILT_IN: Final[Mapping[str, Source]] = {
    "instance": Source(
        meters={
            "instance": Meter(unit="instance"),
            "vcpus": Meter(unit="vcpu"),
            "memory": Meter(unit="MiB", paid_unit="GiB", divisor=1024),
            "disk.root.size": Meter(unit="GiB"),
        },
        look=look_at_servers,
        service="compute",
        attributes=("display_name", "flavor_name"),
    ),
    "volume": Source(
        meters={"volume.size": Meter(unit="GiB")}, look=look_at_volumes, service="volume"
    ),
    "image": Source(meters={"image.size": _BYTES()}, look=look_at_images, service="image"),
    "floating_ip": Source(
        meters={"ip.floating": Meter(unit="ip")}, look=look_at_addresses, service="network"
    ),
    "network_meter": Source(
        meters={"network.meter": Meter(unit="label"), "bandwidth": _BYTES(has_duration=False)},
        look=look_at_labels,
        service="network",
    ),
    "swift_account": Source(
        meters={
            "storage.objects": Meter(unit="object"),
            "storage.objects.size": _BYTES(),
            "storage.api.request": Meter(unit="request", has_duration=False),
        },
        look=look_at_accounts,
    ),
}


def find_sources(wanted: Sequence[str], services: Mapping[str, object]) -> dict[str, Source]:
    """Return the sources that an operator wants, as far as their services run.

    Raises:
        RefusedError: one is not there, or its plug-in cannot be loaded.
    """
    plugged = {one.name: one for one in entry_points(group=GROUP)}
    found = {}
    for kind in wanted:
        source = BUILT_IN.get(kind)
        if source is None and kind in plugged:
            try:
                source = plugged[kind].load()
            except Exception as error:
                raise RefusedError(f"metering.collect: {kind}: {error}") from error
        if not isinstance(source, Source):
            there_are = ", ".join(sorted({*BUILT_IN, *plugged}))
            raise RefusedError(f"metering.collect: there is no {kind!r}; there are {there_are}")
        if not source.service or source.service in services:
            found[kind] = source
    return found
