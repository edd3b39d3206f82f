"""The volume service's declaration: permissions, routes, agent endpoints, duties and quotas."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from itertools import chain

import trio

from atoll.agent import census
from atoll.bus import Body, Message
from atoll.cluster import read_cluster
from atoll.errors import RefusedError
from atoll.failures import InvalidError
from atoll.fairness.limiter import urgently
from atoll.sql.transaction import SYSTEM
from atoll.web import CatalogEntry, Duty, Service, ServiceContext
from atoll.web.errors import fault_body
from volume import model
from volume.api import (
    actions,
    attachments,
    backups,
    connections,
    images,
    messages,
    metadata,
    quotas,
    snapshots,
    transfers,
    versions,
    volumes,
)
from volume.api.backends import manage, pools, services
from volume.api.calls import QUERY_STYLE
from volume.api.groups import consistency, groups
from volume.api.types import access, encryption, qos, types
from volume.facade import Volumes
from volume.model import SCHEMA
from volume.protocol import BYTES, REPORTS, Report
from volume.service import backends
from volume.service import backups as backup_service
from volume.service import snapshots as snapshot_service
from volume.service import volumes as volume_service
from volume.service.metered import COUNTS
from volume.service.restoration import after_restore
from volume.service.transaction import Transaction
from volume.service.types import prepare
from volume.service.usage import QUOTAS

ENDING_INTERVAL_S = 3.0
BASES_INTERVAL_S = 3.0
SCHEDULES_INTERVAL_S = 15.0
REHEARSAL_INTERVAL_S = 60.0

_READER, _MEMBER, _ADMIN = "admin or reader@project", "admin or member@project", "admin"
PERMISSIONS = {
    "volume:look": "public",
    **dict.fromkeys(
        (
            "volume:list_volumes",
            "volume:get_volume",
            "volume:list_snapshots",
            "volume:get_snapshot",
            "volume:list_types",
            "volume:get_type",
            "volume:list_zones",
            "volume:get_limits",
            "volume:get_quotas",
            "volume:get_message",
            "volume:get_backup",
            "volume:get_group",
            "volume:get_transfer",
            "volume:list_extensions",
        ),
        _READER,
    ),
    **dict.fromkeys(
        (
            "volume:create_volume",
            "volume:update_volume",
            "volume:delete_volume",
            "volume:extend_volume",
            "volume:upload_volume",
            "volume:attach_volume",
            "volume:create_snapshot",
            "volume:update_snapshot",
            "volume:delete_snapshot",
            "volume:delete_message",
            "volume:revert_volume",
            "volume:reimage_volume",
            "volume:retype_volume",
            "volume:transfer_volume",
            "volume:create_backup",
            "volume:update_backup",
            "volume:delete_backup",
            "volume:restore_backup",
            "volume:update_group",
        ),
        _MEMBER,
    ),
    **dict.fromkeys(
        (
            "volume:force_delete",
            "volume:force_detach",
            "volume:reset_status",
            "volume:create_type",
            "volume:update_type",
            "volume:get_type_encryption",
            "volume:complete_extension",
            "volume:delete_type",
            "volume:update_quotas",
            "volume:list_services",
            "volume:update_service",
            "volume:migrate_volume",
            "volume:export_backup",
            "volume:manage_qos",
            "volume:manage_disks",
        ),
        _ADMIN,
    ),
}
_SUBJECTS = (
    *(versions, volumes, metadata, actions, images, attachments, connections, snapshots, backups),
    *(groups, consistency, transfers, types, access, encryption, qos, quotas),
    *(services, pools, manage, messages),
)
ROUTES = tuple(chain.from_iterable(subject.ROUTES for subject in _SUBJECTS))


async def handle_report(state: Volumes, message: Message) -> Body:
    """Handle an agent's report, and answer with its due tasks."""
    try:
        report = Report.model_validate(message.body)
    except ValueError as error:
        raise InvalidError(f"Invalid report from a volume agent: {error}") from error
    with urgently():
        return (await state.handle_report(report)).model_dump(mode="json")


async def relay_image(state: Volumes, message: Message) -> Body:
    """Copy a range of an image to the object store, where an agent can read it."""
    body = message.body
    start, stop = int(body["start"]), int(body["stop"])
    return {"place": await state.images.relay(str(body["image_id"]), start, stop)}


async def purge(state: Volumes, project_id: str) -> None:
    """Delete all of a project's resources."""

    def run(tx: Transaction) -> None:
        for table, delete in (
            (model.backups, backup_service.delete),
            (model.snapshots, snapshot_service.delete),
            (model.volumes, volume_service.delete),
        ):
            for row in tx.where(table, project_id=project_id):
                delete(tx, row["id"], is_forced=True)
        for other in (model.group_snapshots, model.groups, model.messages):
            tx.delete(other, other.c.project_id == project_id)
        tx.remove(model.default_types, project_id)

    await state.write(SYSTEM, run)


@asynccontextmanager
async def open_volumes(context: ServiceContext) -> AsyncIterator[Volumes]:
    """Run the volume service."""
    cluster = read_cluster(context.world.disk, context.data)
    if cluster is None:
        raise RefusedError(f"{context.data}: there is no cloud here")
    async with trio.open_nursery() as nursery:
        volumes = Volumes(cluster.cluster_id, context, nursery)
        await volumes.write(SYSTEM, prepare)
        yield volumes
        nursery.cancel_scope.cancel()


async def _take_census(service: Volumes) -> dict[str, int]:
    def run(tx: Transaction) -> dict[str, int]:
        measured = backends.measured(tx)
        are_up = [backend.is_up for backend in measured if backend.is_enabled]
        at_risk = len({member.pool for member in measured if member.is_up and member.is_at_risk})
        failed = tx.count(model.backups, status="error")
        return {**census.count_agents(are_up), "backups_failed": failed, "pools_at_risk": at_risk}

    return await service.read(SYSTEM, run)


SERVICE: Service[Volumes] = Service(
    kind=quotas.KIND,
    open=open_volumes,
    routes=ROUTES,
    permissions=PERMISSIONS,
    error_body=fault_body,
    query_style=QUERY_STYLE,
    schema=SCHEMA,
    after_restore=after_restore,
    microversions=versions.MICROVERSIONS,
    catalog=(CatalogEntry(quotas.KIND, "cinder", "/v3/$(project_id)s", aliases=("volumev3",)),),
    purge=purge,
    quotas=QUOTAS,
    counts=COUNTS,
    agents={REPORTS: handle_report, BYTES: relay_image},
    duties=(
        Duty("end_states", Volumes.end_states, interval_s=ENDING_INTERVAL_S),
        Duty("keep_bases", Volumes.keep_bases, interval_s=BASES_INTERVAL_S),
        Duty(census.NAME, _take_census, interval_s=census.INTERVAL_S),
        Duty("rehearse", Volumes.rehearse, interval_s=REHEARSAL_INTERVAL_S),
        Duty("follow_schedules", Volumes.follow_schedules, SCHEDULES_INTERVAL_S, is_exclusive=True),
    ),
)
