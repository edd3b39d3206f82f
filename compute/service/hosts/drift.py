"""Finds and repairs drift: tables that disagree with each other or with hosts' reports."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial

from sqlalchemy import func, select

from compute import model
from compute.model.rows import ServerRow
from compute.service import servers, states
from compute.service.hosts import allocations, hosts
from compute.service.hosts.allocations import ALLOCATIONS
from compute.service.servers import SERVERS
from compute.service.transaction import Transaction

UNKNOWN_GUEST = "unknown guest"


@dataclass(frozen=True, slots=True)
class Drift:
    """One inconsistency.

    Attributes:
        server_id: the affected server, or an empty string.
        detail: a description for the operator.
        repair: corrects the tables or makes the host retry. Call it in the same transaction.
    """

    kind: str
    host: str
    server_id: str
    detail: str
    repair: Callable[[], object]


def find(tx: Transaction) -> Iterator[Drift]:
    """Yield all drift. Host totals come last, so that they include earlier repairs."""
    allocated: dict[str, list[tuple[str, int, int]]] = {}
    for row in tx.rows(select(ALLOCATIONS)):
        allocated.setdefault(row["server_id"], []).append(
            (row["host"], row["vcpus"], row["memory_mib"])
        )
    matters = (SERVERS.c.deleted_at == "") | SERVERS.c.id.in_(select(ALLOCATIONS.c.server_id))
    is_idle = SERVERS.c.id.not_in(select(model.sagas.c.server_id))
    for server in tx.where(SERVERS, matters, is_idle):
        yield from _of_server(tx, server, allocated.get(server["id"], []))
    yield from _of_hosts(tx)


def _of_server(
    tx: Transaction, server: ServerRow, allocated: list[tuple[str, int, int]]
) -> Iterator[Drift]:
    id_, host, flavor, task = server["id"], server["host"], server["flavor"], server["task_state"]
    needed = [(host, flavor["vcpus"], flavor["memory_mib"])] if host else []
    if allocated != needed and server["vm_state"] != states.RESIZED:
        detail = "its allocations do not match its flavor and host"
        yield Drift("allocation", host, id_, detail, partial(allocations.reconcile, tx, id_))
    if task not in ("", *states.POWER_TASKS):
        reason = f"The task {task} of server {id_} was abandoned."
        end = partial(servers.set_fault, tx, id_, reason, vm_state=states.ERROR, task_state="")
        yield Drift("task", host, id_, f"the task {task} was abandoned", end)
    elif server["is_defined"] and not task and "as_of" not in server["found"]:
        reported = server["found"]
        detail = f"its guest should be {server['power']}, but is {reported.get('phase', 'missing')}"
        detail += f": {reported['problem']}" if reported.get("problem") else ""
        yield Drift("guest", host, id_, detail, partial(servers.notify_host, tx, server))


def _of_hosts(tx: Transaction) -> Iterator[Drift]:
    sums = select(
        ALLOCATIONS.c.host, func.sum(ALLOCATIONS.c.vcpus), func.sum(ALLOCATIONS.c.memory_mib)
    )
    rows = tx.connection.execute(sums.group_by(ALLOCATIONS.c.host))
    allocated = {name: (int(vcpus), int(memory_mib)) for name, vcpus, memory_mib in rows}
    for host in hosts.list_hosts(tx):
        name = host["name"]
        vcpus, memory_mib = allocated.get(name, (0, 0))
        if (host["vcpus_used"], host["memory_used_mib"]) != (vcpus, memory_mib):
            detail = (
                f"{host['vcpus_used']} vCPU and {host['memory_used_mib']} MB are counted as used, "
                f"but allocations total {vcpus} vCPU and {memory_mib} MB"
            )
            count = partial(hosts.change, tx, name, vcpus_used=vcpus, memory_used_mib=memory_mib)
            yield Drift("count", name, "", detail, count)
        for id_ in host["unknown"]:
            if not tx.row(select(ALLOCATIONS).filter_by(server_id=id_, host=name)):
                end = partial(hosts.add_tombstone, tx, name, id_)
                yield Drift(
                    UNKNOWN_GUEST, name, id_, "the guest belongs to no server on this host", end
                )


def recount(tx: Transaction) -> None:
    """Set each host's used capacity to the sum of its allocations."""
    for drift in _of_hosts(tx):
        if drift.kind != UNKNOWN_GUEST:
            drift.repair()


def repair(tx: Transaction, *, ends_unknown: bool) -> list[Drift]:
    """Repair drift, and return what was repaired.

    Unknown guests are destroyed only on request: they may be newer than a restored database.
    """
    repaired = []
    for drift in find(tx):
        if ends_unknown or drift.kind != UNKNOWN_GUEST:
            drift.repair()
            repaired.append(drift)
    return repaired
