"""Where the tables disagree with each other or with what hosts tell, and how that is mended."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial

from sqlalchemy import func, select

from atoll.json_types import Json
from compute import model
from compute.service import servers, states
from compute.service.hosts import allocations, hosts
from compute.service.hosts.allocations import ALLOCATIONS
from compute.service.servers import SERVERS
from compute.service.transaction import Transaction

UNKNOWN_GUEST = "unknown guest"


@dataclass(frozen=True, slots=True)
class Drift:
    """One disagreement.

    Attributes:
        host: where it is.
        server_id: whom it concerns, if anybody.
        detail: for people.
        mend: ends it, or has the host try again, in the transaction that found it.
    """

    kind: str
    host: str
    server_id: str
    detail: str
    repair: Callable[[], object]


def find(tx: Transaction) -> Iterator[Drift]:
    """Yield all drift. Hosts are counted last, so that they see what was mended before."""
    held: dict[str, list[tuple[str, int, int]]] = {}
    for row in tx.rows(select(ALLOCATIONS)):
        held.setdefault(row["server_id"], []).append((row["host"], row["vcpus"], row["memory_mib"]))
    matters = (SERVERS.c.deleted_at == "") | SERVERS.c.id.in_(select(ALLOCATIONS.c.server_id))
    is_idle = SERVERS.c.id.not_in(select(model.sagas.c.server_id))
    for server in tx.rows(select(SERVERS).where(matters, is_idle)):
        yield from _of_server(tx, server, held.get(server["id"], []))
    yield from _of_hosts(tx)


def _of_server(tx: Transaction, server: Json, held: list[tuple[str, int, int]]) -> Iterator[Drift]:
    id_, host, flavor, task = (server[name] for name in ("id", "host", "flavor", "task_state"))
    needed = [(host, flavor["vcpus"], flavor["memory_mib"])] if host else []
    if held != needed and server["vm_state"] != states.RESIZED:
        detail = "it holds other room than its flavor on its host"
        yield Drift("allocation", host, id_, detail, partial(allocations.reconcile, tx, id_))
    if task not in ("", *states.POWER_TASKS):
        reason = f"Nothing carries its task {task} on."
        end = partial(servers.set_fault, tx, id_, reason, vm_state=states.ERROR, task_state="")
        yield Drift("task", host, id_, f"nothing carries {task} on", end)
    elif server["is_defined"] and not task and "as_of" not in server["found"]:
        found = server["found"]
        detail = f"it should be {server['power']}, and is {found.get('phase', 'not there')}"
        detail += f": {found['problem']}" if found.get("problem") else ""
        yield Drift("guest", host, id_, detail, partial(servers.notify_host, tx, server))


def _of_hosts(tx: Transaction) -> Iterator[Drift]:
    sums = select(
        ALLOCATIONS.c.host, func.sum(ALLOCATIONS.c.vcpus), func.sum(ALLOCATIONS.c.memory_mib)
    )
    rows = tx.connection.execute(sums.group_by(ALLOCATIONS.c.host))
    held = {name: (int(vcpus), int(memory_mib)) for name, vcpus, memory_mib in rows}
    for host in hosts.list_hosts(tx):
        name = host["name"]
        vcpus, memory_mib = held.get(name, (0, 0))
        if (host["vcpus_used"], host["memory_used_mib"]) != (vcpus, memory_mib):
            detail = (
                f"it counts {host['vcpus_used']} vCPU and {host['memory_used_mib']} MB, "
                f"its servers hold {vcpus} and {memory_mib}"
            )
            count = partial(hosts.change, tx, name, vcpus_used=vcpus, memory_used_mib=memory_mib)
            yield Drift("count", name, "", detail, count)
        for id_ in host["unknown"]:
            if not tx.row(select(ALLOCATIONS).filter_by(server_id=id_, host=name)):
                end = partial(hosts.add_tombstone, tx, name, id_)
                yield Drift(UNKNOWN_GUEST, name, id_, "no server is to run there", end)


def repair(tx: Transaction, *, ends_unknown: bool) -> list[Drift]:
    """Mend drift, and return it. An unknown guest may be newer than tables that were restored."""
    mended = []
    for drift in find(tx):
        if ends_unknown or drift.kind != UNKNOWN_GUEST:
            drift.repair()
            mended.append(drift)
    return mended
