"""Declares the orchestration service (Heat): its routes, permissions, quota and duties."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import Any, Final

import trio
from sqlalchemy import and_

from atoll.cluster import read_cluster
from atoll.control.settings import ControlSettings
from atoll.crypto.cluster_secret import ClusterSecret
from atoll.errors import RefusedError
from atoll.reconciler import Report
from atoll.times import format_time_ms
from atoll.usage import count_by_project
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
from identity.bootstrap import aws_region, region
from identity.facade import Identity
from net.facade import Net
from orchestration.api import (
    abandon,
    actions,
    events,
    resources,
    snapshots,
    software,
    stacks,
    templates,
    validation,
)
from orchestration.api.calls import QUERY_STYLE
from orchestration.engine import healing
from orchestration.engine.runner import Runner, release_former
from orchestration.facade import Clients, Orchestration
from orchestration.model import SCHEMA
from orchestration.model import stacks as table
from orchestration.service import stacks as kept
from orchestration.service.exposures import signal_urls
from orchestration.service.restoration import after_restore
from orchestration.service.software import purge as purge_software

SERVICE_NAME: Final = "orchestration"
DELETED_KEPT_S: Final = 24 * 3600
"""How long a deleted stack can still be shown."""
FORGET_INTERVAL_S: Final = 600.0

_READER, _MEMBER = "reader@project", "member@project"
PERMISSIONS: Final = {
    "orchestration:look_at_versions": "public",
    "orchestration:take_signal": "public",
    "orchestration:look": _READER,
    "orchestration:list_stacks": _READER,
    "orchestration:list_all_stacks": "admin",
    "orchestration:get_stack": _READER,
    "orchestration:create_stack": _MEMBER,
    "orchestration:preview_stack": _MEMBER,
    "orchestration:update_stack": _MEMBER,
    "orchestration:delete_stack": _MEMBER,
    "orchestration:signal_resource": _MEMBER,
    **software.PERMISSIONS,
}


async def list_versions(_state: Orchestration, call: Call[None]) -> ResponseBody:
    """List the versions of the API."""
    return {"versions": [version_document("v1.0", call.url("/v1/"))]}


ROUTES: Final[Sequence[Route[Orchestration, Any]]] = (
    Route("GET", "/", list_versions, "orchestration:look_at_versions", status=300),
    Route("GET", "/v1", list_versions, "orchestration:look_at_versions"),
    *stacks.ROUTES,
    *actions.ROUTES,
    *snapshots.ROUTES,
    *resources.ROUTES,
    *events.ROUTES,
    *templates.ROUTES,
    *validation.ROUTES,
    *abandon.ROUTES,
    *software.ROUTES,
)


def error_body(problem: Problem) -> Mapping[str, object]:
    """Return the body of an error response in Heat's format."""
    return {
        "code": problem.status,
        "title": problem.title,
        "explanation": _EXPLANATIONS.get(problem.status, problem.message),
        "error": {"message": problem.message, "type": problem.kind, "traceback": None},
    }


_EXPLANATIONS: Final = {
    400: "The server could not comply with the request since it is either malformed or otherwise "
    "incorrect.",
    403: "Access was denied to this resource.",
    404: "The resource could not be found.",
    409: "There was a conflict when trying to complete your request.",
}


def stacks_of(context: ServiceContext) -> Orchestration:
    """Build the service's facade, without starting the engine.

    Raises:
        RefusedError: the data folder has no cloud, or identity is not enabled.
    """
    cluster = read_cluster(context.world.disk, context.data)
    if cluster is None:
        raise RefusedError(f"{context.data}: there is no cloud here")
    public_url = context.config[ControlSettings].public_url
    return Orchestration(
        context.database,
        Clients(
            identity=context.service(Identity),
            operations=context.operations,
            store_url=context.urls["storage"],
            region=region(context.config),
            aws_region=aws_region(context.config),
            guest_url="" if public_url else _guest_url(context),
            has_moving_url=context.has_moving_url,
        ),
        context.world,
        context.config,
        ClusterSecret(context.data, context.world),
        f"{public_url}/{SERVICE_NAME}" if public_url else context.urls[SERVICE_NAME],
    )


def _guest_url(context: ServiceContext) -> str:
    try:
        return context.service(Net).url_for_guests(SERVICE_NAME)
    except RefusedError:  # a cloud without networks has no guests
        return ""


@asynccontextmanager
async def _open(context: ServiceContext) -> AsyncIterator[Orchestration]:
    """Start the service and its engine."""
    state = stacks_of(context)
    context.exposures.append(lambda: state.read(signal_urls))
    async with trio.open_nursery() as nursery:
        runner = Runner(state, context.holder)
        nursery.start_soon(runner.run)
        yield state
        nursery.cancel_scope.cancel()


async def purge(state: Orchestration, project_id: str) -> None:
    """Delete the stack records of a deleted project."""
    await state.write(kept.purge, project_id)
    await state.write(purge_software, project_id)


async def forget_deleted(state: Orchestration) -> Report:
    """Purge stacks that were deleted more than `DELETED_KEPT_S` ago."""
    for stack in await state.read(lambda tx: tx.where(table, table.c.deleted_at != "")):
        await release_former(state, stack)  # in case a crash left a trust behind
    before = format_time_ms(wall_ms(state.world.clock) - DELETED_KEPT_S * 1000)
    is_old = and_(table.c.deleted_at != "", table.c.deleted_at < before)
    return {"forgotten": await state.write(kept.forget, is_old)}


SERVICE: Final = Service(
    kind="orchestration",
    open=_open,
    routes=ROUTES,
    permissions=PERMISSIONS,
    error_body=error_body,
    query_style=QUERY_STYLE,
    schema=SCHEMA,
    after_restore=after_restore,
    catalog=(CatalogEntry("orchestration", "heat", "/v1/$(project_id)s"),),
    purge=purge,
    quotas={stacks.STACKS_QUOTA: 100},
    counts={
        "orchestration.stacks": count_by_project(
            table.c.project_id, table.c.deleted_at == "", table.c.parent_id == ""
        )
    },
    duties=(
        Duty("forget_deleted", forget_deleted, FORGET_INTERVAL_S),
        Duty("heal", healing.heal, healing.INTERVAL_S, is_exclusive=True),
    ),
)
