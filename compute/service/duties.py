"""Periodic background tasks of the compute service."""

from __future__ import annotations

import trio
from sqlalchemy import select

from atoll.agent.census import count_agents
from atoll.failures import Failure
from atoll.log import get_logger
from atoll.reconciler import Report
from atoll.sql.transaction import SYSTEM
from atoll.times import format_time_ms
from compute import model
from compute.driver.interface import Phase
from compute.facade import Compute
from compute.model.rows import DiskRow
from compute.service import power, servers, states
from compute.service.hosts import hosts
from compute.service.sagas import attach, delete, evacuate
from compute.service.servers import DISKS, SERVERS
from compute.service.transaction import Transaction

BATCH = 500
REOPENED_AT_ONCE = 16
DELETED_MS_MAX = 400 * 86_400_000
"""How long deleted servers are kept for their projects' usage reports."""

log = get_logger()


async def watch(compute: Compute) -> Report:
    """Fail overdue power actions, retry unfinished moves, and evacuate dead hosts."""
    late = await compute.read(SYSTEM, power.overdue)
    if late:
        await compute.write(SYSTEM, power.end_overdue)
    for server_id in await compute.read(SYSTEM, evacuate.recoverable):
        await compute.write(SYSTEM, evacuate.recover, server_id)
    if compute.database.is_shared:  # the broker may deliver all reports to other processes
        compute.contact.record(await compute.read(SYSTEM, hosts.last_report_ms))
    stranded = []
    if compute.settings.evacuates and compute.contact.is_steady(compute.now_ms()):
        stranded = await compute.read(SYSTEM, evacuate.stranded)
    for server_id in stranded:
        await compute.write(SYSTEM, evacuate.evacuate_stranded, server_id)
    return {"overdue": len(late), "stranded": len(stranded)}


async def take_census(compute: Compute) -> Report:
    """Count the enabled hosts that are up and down, the servers, and the unfinished sagas."""

    def run(tx: Transaction) -> Report:
        enabled = hosts.list_hosts(tx, model.hosts.c.is_enabled)
        agents = count_agents([host["is_up"] for host in enabled])
        servers = tx.count(SERVERS, deleted_at="")
        active = tx.count(SERVERS, deleted_at="", vm_state=states.ACTIVE)
        return {**agents, "servers": servers, "active": active, "sagas": tx.count(model.sagas)}

    return await compute.read(SYSTEM, run)


async def reclaim(compute: Compute) -> Report:
    """Delete soft-deleted servers whose time is up, and purge the rows of long-deleted ones."""
    delay_ms = compute.settings.reclaim_after_s * 1000
    before_ms = await compute.confirmed_ms() - delay_ms if delay_ms else compute.now_ms()

    def run(tx: Transaction) -> Report:
        waiting = select(SERVERS.c.id).filter_by(vm_state=states.SOFT_DELETED, task_state="")
        due = tx.column(waiting.where(SERVERS.c.acted_ms <= before_ms))
        for server_id in due:
            delete.delete(tx, server_id)
        is_old = SERVERS.c.deleted_at < format_time_ms(tx.now_ms - DELETED_MS_MAX)
        forgotten = tx.delete(SERVERS, SERVERS.c.deleted_at != "", is_old)
        return {"reclaimed": len(due), "forgotten": forgotten}

    return await compute.write(SYSTEM, run)


async def check_ports(compute: Compute) -> Report:
    """Remove all interfaces whose ports were deleted in the network service."""
    ids = await compute.read(
        SYSTEM, Transaction.column, select(model.interfaces.c.server_id).distinct()
    )
    batches = (ids[start : start + BATCH] for start in range(0, len(ids), BATCH))
    return {"lost": sum([await attach.forget_lost_ports(compute, batch) for batch in batches])}


async def reopen_disks(compute: Compute) -> Report:
    """Re-export the disks of guests that fail to start, in case a power cut ended the exports."""

    def save_uri(tx: Transaction, disk: DiskRow, uri: str) -> None:
        if tx.update(DISKS, DISKS.c.attachment_id == disk["attachment_id"], uri=uri):
            servers.notify_host(tx, servers.find(tx, disk["server_id"]))

    async def reopen(disk: DiskRow) -> None:
        try:
            async with limiter:
                uri = await compute.clients.volumes.reopen(disk["attachment_id"])
        except Failure as failure:
            log.warning(
                "re-exporting a disk failed", server_id=disk["server_id"], reason=str(failure)
            )
            return
        if uri != disk["uri"]:
            await compute.write(SYSTEM, save_uri, disk, uri)

    disks, limiter = (
        await compute.read(SYSTEM, _disks_in_doubt),
        trio.CapacityLimiter(REOPENED_AT_ONCE),
    )
    async with trio.open_nursery() as nursery:
        for disk in disks:
            nursery.start_soon(reopen, disk)
    return {"in doubt": len(disks)}


def _disks_in_doubt(tx: Transaction) -> list[DiskRow]:
    failing = select(SERVERS.c.id).where(
        SERVERS.c.is_defined,
        SERVERS.c.found["troubled_ms"].as_string().is_not(None),
        SERVERS.c.found["phase"].as_string().in_((Phase.DEAD.value, Phase.SAVED.value)),
        SERVERS.c.host.in_(select(hosts.HOSTS.c.name).where(hosts.is_up(tx))),
    )
    return tx.where(DISKS, DISKS.c.server_id.in_(failing), state=servers.OPEN)
