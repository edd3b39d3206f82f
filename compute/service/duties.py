"""What happens to servers without anybody asking."""

from __future__ import annotations

import trio
from sqlalchemy import select

from atoll.failures import Failure
from atoll.log import get_logger
from atoll.reconciler import Report
from atoll.times import format_time_ms
from compute import model
from compute.driver.interface import Phase
from compute.service import power, servers, states
from compute.service.compute import Compute
from compute.service.fleet import hosts
from compute.service.sagas import evacuating, plugging, removing
from compute.service.servers import DISKS, SERVERS
from compute.service.work import ITSELF, Ref, Work

BATCH = 500
REOPENED_AT_ONCE = 16
DELETED_MS_MAX = 400 * 86_400_000
"""So long deleted servers count in the usage of their projects."""

log = get_logger()


async def watch(compute: Compute) -> Report:
    """End tasks that hosts leave undone, and start elsewhere what dead hosts ran."""
    late = await compute.read(ITSELF, power.overdue)
    if late:
        await compute.write(ITSELF, power.end_overdue)
    for server_id in await compute.read(ITSELF, evacuating.unsettled):
        await compute.write(ITSELF, evacuating.try_again, server_id)
    stranded = []
    if compute.settings.evacuates and compute.contact.is_steady(compute.now_ms()):
        stranded = await compute.read(ITSELF, evacuating.stranded)
    for server_id in stranded:
        await compute.write(ITSELF, evacuating.rescue_stranded, server_id)
    return {"overdue": len(late), "stranded": len(stranded)}


async def reclaim(compute: Compute) -> Report:
    """Delete for good what was deleted softly, and forget what was deleted long ago."""

    def work(transaction: Work) -> Report:
        before_ms = transaction.now_ms - compute.settings.reclaim_after_s * 1000
        waiting = select(SERVERS.c.id).filter_by(vm_state=states.SOFT_DELETED, task_state="")
        due = transaction.column(waiting.where(SERVERS.c.acted_ms <= before_ms))
        for server_id in due:
            removing.delete(transaction, server_id)
        is_old = SERVERS.c.deleted_at < format_time_ms(transaction.now_ms - DELETED_MS_MAX)
        forgotten = transaction.delete(SERVERS, SERVERS.c.deleted_at != "", is_old)
        return {"reclaimed": len(due), "forgotten": forgotten}

    return await compute.write(ITSELF, work)


async def check_ports(compute: Compute) -> Report:
    """Take from all servers the interfaces whose ports were deleted."""
    ids = await compute.read(ITSELF, Work.column, select(model.interfaces.c.server_id).distinct())
    batches = (ids[start : start + BATCH] for start in range(0, len(ids), BATCH))
    return {"lost": sum([await plugging.forget_lost_ports(compute, some) for some in batches])}


async def reopen_disks(compute: Compute) -> Report:
    """Give guests that fail to start new exports, where a power cut has ended the old ones."""

    def note(work: Work, disk: Ref, uri: str) -> None:
        if work.update(DISKS, DISKS.c.attachment_id == disk["attachment_id"], uri=uri):
            servers.tell_host(work, servers.find(work, disk["server_id"]))

    async def reopen(disk: Ref) -> None:
        try:
            async with limiter:
                uri = await compute.neighbours.volumes.reopen(disk["attachment_id"])
        except Failure as failure:
            log.warning("a disk is not served", server_id=disk["server_id"], reason=str(failure))
            return
        if uri != disk["uri"]:
            await compute.write(ITSELF, note, disk, uri)

    disks, limiter = (
        await compute.read(ITSELF, _disks_in_doubt),
        trio.CapacityLimiter(REOPENED_AT_ONCE),
    )
    async with trio.open_nursery() as nursery:
        for disk in disks:
            nursery.start_soon(reopen, disk)
    return {"in doubt": len(disks)}


def _disks_in_doubt(work: Work) -> list[Ref]:
    failing = select(SERVERS.c.id).where(
        SERVERS.c.is_defined,
        SERVERS.c.found["troubled_ms"].as_string().is_not(None),
        SERVERS.c.found["phase"].as_string().in_((Phase.DEAD.value, Phase.SAVED.value)),
        SERVERS.c.host.in_(select(hosts.HOSTS.c.name).where(hosts.is_up(work))),
    )
    return work.rows(
        select(DISKS).where(DISKS.c.server_id.in_(failing), DISKS.c.state == servers.OPEN)
    )
