"""Moves a server while it runs. `compute.service.migrations` has the moment that decides."""

from __future__ import annotations

from dataclasses import replace

from atoll.failures import ConflictError, InvalidError, UnavailableError
from atoll.saga import Facts, Step
from compute.service import actions, migrations, servers, states
from compute.service.fleet import hosts, placing
from compute.service.sagas import devices, guests
from compute.service.sagas.running import Job, ServerSaga
from compute.service.work import ITSELF, Ref, Work

DEADLINE_S = 3600.0


def migrate(work: Work, server_id: str, host: str = "") -> None:
    """Begin to move a running server to another host."""
    server = servers.find_ready(work, server_id, "os-migrateLive", states.ACTIVE, states.PAUSED)
    source = hosts.get(work, server["host"])
    if not source["is_up"]:
        raise InvalidError(f"Compute service of {source['name']} is unavailable at this time.")
    if host == source["name"]:
        raise InvalidError(f"Unable to migrate instance ({server_id}) to current host ({host}).")
    if not (kind := placing.live_kind(source)):
        raise InvalidError(f"The hypervisor of {source['name']} has no live migration.")
    request = replace(
        placing.request_of(work, server), host=host, leaves=source["name"], live_kind=kind
    )
    host = placing.place(work, server_id, request)
    migrations.create(work, server, migrations.LIVE, host)
    MIGRATE.begin(work, server, source=source["name"], destination=host)


def cancel(work: Work, migration: Ref) -> None:
    """End a live migration, with the server where it was."""
    server = _under_way(work, migration, "abort", migrations.PREPARING, migrations.RUNNING)
    actions.note_done(work, server, "live_migration_cancel")
    migrations.abort(work, server["id"], "The live migration was cancelled.", migrations.CANCELLED)


def force(work: Work, migration: Ref) -> None:
    """Pause a server, so that its live migration ends."""
    server = _under_way(work, migration, "force complete", migrations.RUNNING)
    actions.note_done(work, server, "live_migration_force_complete")
    migrations.change(work, server["id"], is_forced=True)
    servers.tell_host(work, server)


def _under_way(work: Work, migration: Ref, verb: str, *statuses: str) -> Ref:
    if migration["status"] not in statuses:
        raise InvalidError(
            f"Migration {migration['number']} state of instance {migration['server_id']} is "
            f"{migration['status']}. Cannot {verb} while the migration is in this state."
        )
    return servers.find(work, migration["server_id"])


async def _prepare(job: Job, facts: Facts) -> None:
    """Have disks and ports on both hosts, and nothing left there of an earlier stay."""
    neighbours = job.compute.neighbours
    await guests.wait_for_tombstones(job)
    for row in await devices.disks(job):
        if row["state"] == servers.OPEN:
            spare = await devices.note_spare(job, row, facts["destination"])
            spare["uri"] = await neighbours.volumes.attach_beside(devices.attachment(row | spare))
            await devices.change(job, servers.DISKS, row, spare=spare)
    await neighbours.networks.bind_also(await job.compute.interfaces(job.id), facts["destination"])


async def _transfer(job: Job, facts: Facts) -> None:
    """Have the hosts send the guest, until that is decided."""
    began_ms, destination = job.compute.now_ms(), facts["destination"]

    def begin(work: Work, server: Ref) -> None:
        if migrations.last(work, job.id)["status"] == migrations.PREPARING:
            migrations.change(work, job.id, status=migrations.RUNNING)
            hosts.unbury(work, destination, job.id)
            servers.tell_host(work, server)
            work.hosts.add(destination)

    def is_decided(work: Work, _server: Ref) -> bool:
        if work.now_ms - began_ms > guests.PATIENCE_MS and not hosts.is_heard(work, destination):
            raise UnavailableError("The live migration failed: the new host does not answer.")
        return bool(migrations.last(work, job.id)["status"] != migrations.RUNNING)

    await job.write(begin)
    try:
        await guests.wait(job, is_decided, "The live migration failed", DEADLINE_S)
    except UnavailableError as error:
        await job.compute.write(ITSELF, migrations.abort, job.id, str(error))
    decided = await job.compute.read(ITSELF, migrations.last, job.id)
    if decided["status"] != migrations.COMMITTED:
        raise ConflictError(decided["message"])
    ports = await job.compute.interfaces(job.id)
    await job.compute.neighbours.networks.activate(ports, destination)  # the guest waits for it


async def _abort(job: Job, facts: Facts) -> None:
    await job.compute.write(ITSELF, migrations.abort, job.id, facts["cause"])


async def _tidy(job: Job, facts: Facts) -> None:
    """Have disks and ports only where the guest goes on, whichever host that is."""
    neighbours, host = job.compute.neighbours, job.server["host"]
    ports = await job.compute.interfaces(job.id)
    await neighbours.networks.activate(ports, host)
    for row in await devices.disks(job):
        if row["spare"]:
            await neighbours.volumes.complete(row["attachment_id"])
            await devices.drop_spare(job, row)
    (other,) = {facts["source"], facts["destination"]} - {host}
    await neighbours.networks.unbind(ports, other)


def _end(work: Work, server: Ref, facts: Facts) -> None:
    migrations.abort(work, server["id"], facts.get("cause", ""))
    if server["host"] == facts["destination"]:
        migrations.change(work, server["id"], status="completed")
    placing.settle(work, server["id"])


MIGRATE = ServerSaga(
    "live-migration",
    (
        Step("pre_live_migration", _prepare, undo=_tidy),
        Step("live_migration", _transfer, undo=_abort),
        Step("post_live_migration", _tidy),
    ),
    task=states.MIGRATING,
    succeed=_end,
    fail=_end,
)
