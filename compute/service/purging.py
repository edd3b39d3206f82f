"""What is left of a project that is deleted goes too."""

from __future__ import annotations

from sqlalchemy import select

from compute import model
from compute.service.compute import Compute
from compute.service.sagas import removing
from compute.service.sagas.running import wait_for_sagas
from compute.service.work import ITSELF, Work


async def purge(compute: Compute, project_id: str) -> None:
    """Delete all that a project has here. On cancel: its servers still go."""
    for server_id in await compute.write(ITSELF, _begin, project_id):
        await wait_for_sagas(compute, server_id)


def _begin(work: Work, project_id: str) -> list[str]:
    ids = work.column(select(model.servers.c.id).filter_by(project_id=project_id, deleted_at=""))
    for server_id in ids:
        removing.delete(work, server_id)
    for table in (model.groups, model.flavor_access, model.user_quotas):
        work.delete(table, table.c.project_id == project_id)
    return ids
