"""Keeps a restore of older tables from starting, moving or destroying any guest.

A server that both versions know keeps its newest host, state, devices and pending actions. Only its
descriptive columns go back.
"""

from __future__ import annotations

from collections.abc import Sequence

from atoll.json_types import Json
from atoll.restoration import Difference, Fate, Merge, Restoration, differences
from compute import model
from compute.service import servers, states
from compute.service.hosts import drift
from compute.service.transaction import Transaction

_DESCRIPTIVE = frozenset(
    ("name", "description", "metadata", "locked_by", "locked_reason", "access_ipv4", "access_ipv6")
)
_FOLLOW_HOSTS = (
    model.hosts,
    model.aggregates,
    model.tombstones,
    model.progress,
    model.actions,
    model.sagas,
    model.migrations,
)
_FAULT = "The server was deleted after the time to which the cloud's database was restored."
_DELETED = "It was deleted since, and is now in ERROR. Delete it: openstack server delete {id}"
_CREATED = (
    "It was created since, and its guest stays on {host}. To destroy all such guests: "
    "atoll compute mend --end-unknown"
)


async def after_restore(restoration: Restoration) -> Sequence[Difference]:
    """Make the restored servers match their guests."""
    return await restoration.merge(_merge, restoration)


def _merge(merge: Merge, restoration: Restoration) -> list[Difference]:
    tx = merge.transaction(Transaction)
    restored = {row["id"]: row for row in tx.where(model.servers, deleted_at="")}
    newest = _live_servers(merge)
    unknown = {
        id_: host["name"]
        for host in merge.newest_rows(model.hosts).values()
        for id_ in host["unknown"]
        if id_ not in newest
    }
    # An earlier restore may have dropped a server whose guest still runs where this copy has it.
    returned = {id_ for id_, row in restored.items() if unknown.get(id_) == row["host"]}
    deleted = restored.keys() - newest.keys() - returned
    runtime = (column.name for column in model.servers.c if column.name not in _DESCRIPTIVE)
    merge.keep_columns(model.servers, *runtime, where=lambda row: row["id"] in newest)
    for table in _FOLLOW_HOSTS:
        merge.keep_rows(table)
    for table in (model.allocations, model.disks, model.nvram):
        merge.keep_rows(table, lambda row: row["server_id"] not in returned)
    merge.keep_rows(model.interfaces, lambda row: row["server_id"] in newest)
    for server_id in deleted:
        _mark_deleted(tx, server_id)
    for server_id in returned:
        servers.notify_host(tx, restored[server_id])
    drift.recount(tx)
    if not restoration.revives_access:
        merge.keep_deletions(model.key_pairs)
    restoration.in_use.update(restored)
    restoration.in_use.update(disk["volume_id"] for disk in tx.where(model.disks))
    restoration.in_use.update(port["id"] for port in tx.where(model.interfaces))
    guests = [row for id_, row in newest.items() if id_ not in restored and row["is_defined"]]
    guests += [{"id": id_, "host": host} for id_, host in unknown.items() if id_ not in returned]
    lost = [row for id_, row in newest.items() if id_ not in restored and not row["is_defined"]]
    return [
        *differences("server", (restored[id_] for id_ in sorted(deleted)), Fate.TABLES, _DELETED),
        *differences("server", guests, Fate.HOSTS, _CREATED),
        *differences("server", lost, Fate.LOST, "It was created since, and has no guest."),
    ]


def _live_servers(merge: Merge) -> dict[str, Json]:
    rows = merge.newest_rows(model.servers).values()
    return {row["id"]: row for row in rows if not row["deleted_at"]}


def _mark_deleted(tx: Transaction, server_id: str) -> None:
    """Leave a server like one that was never built, which can only be deleted."""
    interfaces = model.interfaces.c
    tx.delete(model.interfaces, interfaces.server_id == server_id, ~interfaces.dies_with_server)
    unbuilt: Json = {
        "host": "",
        "launched_at": "",
        "is_defined": False,
        "found": {},
        "task_state": "",
    }
    servers.set_fault(tx, server_id, _FAULT, vm_state=states.ERROR, **unbuilt)
