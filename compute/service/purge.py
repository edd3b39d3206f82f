"""Deletes the compute resources of a deleted project."""

from __future__ import annotations

from sqlalchemy import select

from atoll.sql.transaction import SYSTEM
from compute import model
from compute.facade import Compute
from compute.service.sagas import delete
from compute.service.sagas.base import wait_for_sagas
from compute.service.transaction import Transaction


async def purge(compute: Compute, project_id: str) -> None:
    """Delete a project's servers, groups, flavor access and user quotas.

    On cancel: the deletion of its servers continues.
    """
    for server_id in await compute.write(SYSTEM, _start_deletion, project_id):
        await wait_for_sagas(compute, server_id)


def _start_deletion(tx: Transaction, project_id: str) -> list[str]:
    ids = tx.column(select(model.servers.c.id).filter_by(project_id=project_id, deleted_at=""))
    for server_id in ids:
        delete.delete(tx, server_id)
    for table in (model.groups, model.flavor_access, model.user_quotas):
        tx.delete(table, table.c.project_id == project_id)
    return ids
