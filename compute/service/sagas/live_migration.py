"""Moves a server while it runs. `compute.service.migrations` has the moment that decides."""

from __future__ import annotations

from dataclasses import replace

from atoll.failures import ConflictError, InvalidError, UnavailableError
from atoll.json_types import Json
from atoll.saga import Facts, Step
from atoll.sql.transaction import SYSTEM
from compute.service import actions, migrations, servers, states
from compute.service.hosts import allocations, hosts
from compute.service.sagas import devices, guests
from compute.service.sagas.base import Job, ServerSaga
from compute.service.transaction import Transaction

DEADLINE_S = 3600.0


def migrate(tx: Transaction, server_id: str, host: str = "") -> None:
    """Begin to move a running server to another host."""
    server = servers.find_ready(tx, server_id, "os-migrateLive", states.ACTIVE, states.PAUSED)
    source = hosts.get(tx, server["host"])
    if not source["is_up"]:
        raise InvalidError(f"Compute service of {source['name']} is unavailable at this time.")
    if host == source["name"]:
        raise InvalidError(f"Unable to migrate instance ({server_id}) to current host ({host}).")
    if not (kind := allocations.live_kind(source)):
        raise InvalidError(f"The hypervisor of {source['name']} has no live migration.")
    request = replace(
        allocations.request_of(tx, server), host=host, leaves=source["name"], live_kind=kind
    )
    host = allocations.allocate(tx, server_id, request)
    migrations.create(tx, server, migrations.LIVE, host)
    MIGRATE.begin(tx, server, source=source["name"], destination=host)


def cancel(tx: Transaction, migration: Json) -> None:
    """End a live migration, with the server where it was."""
    server = _under_way(tx, migration, "abort", migrations.PREPARING, migrations.RUNNING)
    actions.record(tx, server, "live_migration_cancel")
    migrations.abort(tx, server["id"], "The live migration was cancelled.", migrations.CANCELLED)


def force(tx: Transaction, migration: Json) -> None:
    """Pause a server, so that its live migration ends."""
    server = _under_way(tx, migration, "force complete", migrations.RUNNING)
    actions.record(tx, server, "live_migration_force_complete")
    migrations.change(tx, server["id"], is_forced=True)
    servers.notify_host(tx, server)


def _under_way(tx: Transaction, migration: Json, verb: str, *statuses: str) -> Json:
    if migration["status"] not in statuses:
        raise InvalidError(
            f"Migration {migration['number']} state of instance {migration['server_id']} is "
            f"{migration['status']}. Cannot {verb} while the migration is in this state."
        )
    return servers.find(tx, migration["server_id"])


async def _prepare(job: Job, facts: Facts) -> None:
    """Have disks and ports on both hosts, and nothing left there of an earlier stay."""
    clients = job.compute.clients
    await guests.wait_for_tombstones(job)
    for row in await devices.disks(job):
        if row["state"] == servers.OPEN:
            spare = await devices.ensure_spare(job, row, facts["destination"])
            spare["uri"] = await clients.volumes.attach_beside(devices.attachment(row | spare))
            await devices.change(job, servers.DISKS, row, spare=spare)
    await clients.networks.bind_also(await job.compute.interfaces(job.id), facts["destination"])


async def _transfer(job: Job, facts: Facts) -> None:
    """Have the hosts send the guest, until that is decided."""
    began_ms, destination = job.compute.now_ms(), facts["destination"]

    def begin(tx: Transaction, server: Json) -> None:
        if migrations.last(tx, job.id)["status"] == migrations.PREPARING:
            migrations.change(tx, job.id, status=migrations.RUNNING)
            hosts.remove_tombstone(tx, destination, job.id)
            servers.notify_host(tx, server)
            tx.hosts.add(destination)

    def is_decided(tx: Transaction, _server: Json) -> bool:
        if tx.now_ms - began_ms > guests.PATIENCE_MS and not hosts.is_alive(tx, destination):
            raise UnavailableError("The live migration failed: the new host does not answer.")
        return bool(migrations.last(tx, job.id)["status"] != migrations.RUNNING)

    await job.write(begin)
    try:
        await guests.wait(job, is_decided, "The live migration failed", DEADLINE_S)
    except UnavailableError as error:
        await job.compute.write(SYSTEM, migrations.abort, job.id, str(error))
    decided = await job.compute.read(SYSTEM, migrations.last, job.id)
    if decided["status"] != migrations.COMMITTED:
        raise ConflictError(decided["message"])
    ports = await job.compute.interfaces(job.id)
    await job.compute.clients.networks.activate(ports, destination)  # the guest waits for it


async def _abort(job: Job, facts: Facts) -> None:
    await job.compute.write(SYSTEM, migrations.abort, job.id, facts["cause"])


async def _tidy(job: Job, facts: Facts) -> None:
    """Have disks and ports only where the guest goes on, whichever host that is."""
    clients, host = job.compute.clients, job.server["host"]
    ports = await job.compute.interfaces(job.id)
    await clients.networks.activate(ports, host)
    for row in await devices.disks(job):
        if row["spare"]:
            await clients.volumes.complete(row["attachment_id"])
            await devices.drop_spare(job, row)
    (other,) = {facts["source"], facts["destination"]} - {host}
    await clients.networks.unbind(ports, other)


def _end(tx: Transaction, server: Json, facts: Facts) -> None:
    migrations.abort(tx, server["id"], facts.get("cause", ""))
    if server["host"] == facts["destination"]:
        migrations.change(tx, server["id"], status="completed")
    allocations.reconcile(tx, server["id"])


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
