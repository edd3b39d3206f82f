"""Servers as rows: found, noted, changed. What takes several steps is in `sagas`."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field, replace
from typing import Any

from sqlalchemy import Select, Table, case, or_, select

from atoll.failures import ConflictError, ForbiddenError
from atoll.json_types import Json
from atoll.listing import Page
from atoll.sql.paging import narrowed
from compute import model
from compute.clients.networks import PortRequest
from compute.errors import LockedError, ServerNotFoundError, StateError
from compute.protocol.desired_state import DEVICES_MAX
from compute.service import states, usage
from compute.service.transaction import Transaction

SERVERS, DISKS, INTERFACES = model.servers, model.disks, model.interfaces
PLANNED, OPEN, LEAVING = "planned", "open", "leaving"
"""States of disks and interfaces: yet to be made, there, and to be let go of by the guest."""
EPHEMERAL, SWAP, RESCUE = "ephemeral", "swap", "rescue"
"""Roles of disks."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NewDisk:
    """A disk that a new server is to have.

    Attributes:
        volume_id: of a volume that is there; empty where one is to be made.
        source: the disk's initial content, as a `compute.clients.volumes.Source`; all zeroes
            where it is empty.
        is_hidden: whether it is a part of the server, and no volume for its user.
        dies_with_server: whether it is deleted with the server.
        role: what a hidden one is for, unless the server boots from it.
        tag: by which the guest finds it in its metadata.
        home: the only host that can have it, if it is bound to one.
        is_read_only: whether the guest may only read it.
    """

    volume_id: str = ""
    source: Json = field(default_factory=dict)
    size_gib: int = 0
    is_hidden: bool = False
    dies_with_server: bool = False
    role: str = ""
    tag: str = ""
    home: str = ""
    is_read_only: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class NewServer:
    """Servers that are to be made.

    Attributes:
        attributes: columns of their rows.
        count: how many, as far as quotas allow.
        count_min: how many at least.
        tags: of each.
        disks: of each; it boots from the first.
        interfaces: of each.
        groups: security groups of its ports.
    """

    attributes: Json
    count: int = 1
    count_min: int = 1
    tags: Sequence[str] = ()
    disks: Sequence[NewDisk] = ()
    interfaces: Sequence[PortRequest] = ()
    groups: Sequence[str] = ()


def find(tx: Transaction, server_id: str, *, or_deleted: bool = False) -> Json:
    """Return a server that the caller sees.

    Raises:
        ServerNotFoundError: there is none.
    """
    found = tx.row(select(SERVERS).where(SERVERS.c.id == server_id))
    if found is None or (found["deleted_at"] and not or_deleted):
        raise ServerNotFoundError(server_id)
    if not (tx.caller.is_admin or found["project_id"] == tx.caller.project_id):
        raise ServerNotFoundError(server_id)
    return found


def find_unlocked(tx: Transaction, server_id: str) -> Json:
    """Return a server that the caller may do something to.

    Raises:
        ServerNotFoundError: there is none.
        LockedError: it is locked; administrators need not care.
    """
    found = find(tx, server_id)
    if found["locked_by"] and not tx.caller.is_admin:
        raise LockedError(server_id)
    return found


def find_ready(tx: Transaction, server_id: str, action: str, *vm_states: str) -> Json:
    """Return a server that an action fits; raises as `find_unlocked` and `check_state` do."""
    server = find_unlocked(tx, server_id)
    check_state(server, action, *vm_states)
    return server


def hostname_of(server: Json) -> str:
    """Return what a server's guest calls itself: as it was told, or after the server's name."""
    if server["hostname"]:
        return str(server["hostname"])
    label = re.sub(r"[^a-z0-9-]", "", re.sub(r"[ _.]", "-", server["name"].lower()))
    return label[:63].strip("-") or f"server-{server['id']}"


def list_servers(tx: Transaction, page: Page, query: Select[Any]) -> list[Json]:
    """Return a page of servers, newest first unless another order is asked for."""
    page = page if page.sort else replace(page, sort=(("created_at", True),))
    return tx.rows(narrowed(tx.connection, query, SERVERS, page).limit(page.limit))


def of_project(tx: Transaction, *, gone_since: str) -> list[Json]:
    """Return the servers of the caller's project, and those deleted since some time."""
    is_shown = or_(SERVERS.c.deleted_at == "", SERVERS.c.deleted_at >= gone_since)
    mine = select(SERVERS).where(SERVERS.c.project_id == tx.caller.project_id, is_shown)
    return tx.rows(mine.order_by(SERVERS.c.created_at, SERVERS.c.launch_index, SERVERS.c.id))


def of_reservation(tx: Transaction, reservation_id: str) -> list[Json]:
    """Return the servers of the caller's project that were made together, also deleted ones.

    No servers have an empty id.
    """
    is_it = SERVERS.c.reservation_id == reservation_id
    mine = select(SERVERS).where(SERVERS.c.project_id == tx.caller.project_id, is_it)
    return tx.rows(mine.order_by(SERVERS.c.launch_index))


def add_disk(tx: Transaction, server_id: str, number: int, disk: NewDisk) -> str:
    """Note a disk that a server is to have; return its id."""
    disk_id = tx.new_id()
    made = {"source": None} if disk.volume_id else {"volume_id": tx.new_id()}
    place = {"server_id": server_id, "number": number, "device": device_name(max(number, 0))}
    row = {**asdict(disk), **made, **place}
    tx.insert(DISKS, id=disk_id, attachment_id=disk_id, state=PLANNED, **row)
    return disk_id


def disks_of_flavor(flavor: Json) -> list[NewDisk]:
    """Return the blank disks that come with a flavor."""
    sizes_gib = {EPHEMERAL: flavor["ephemeral_gib"], SWAP: -(-flavor["swap_mib"] // 1024)}
    return [
        NewDisk(size_gib=size_gib, role=role, is_hidden=True, dies_with_server=True)
        for role, size_gib in sizes_gib.items()
        if size_gib
    ]


def add_interface(
    tx: Transaction, server_id: str, number: int, asked: PortRequest, groups: Sequence[str]
) -> str:
    """Note an interface that a server is to have; return the id of its port."""
    port_id = asked.port_id or tx.new_id()
    if asked.port_id and tx.row(select(INTERFACES.c.id).where(INTERFACES.c.id == port_id)):
        raise ConflictError(f"Port {port_id} is still in use.")
    tx.insert(
        INTERFACES,
        id=port_id,
        server_id=server_id,
        number=number,
        asked={"network_id": asked.network_id, "address": asked.address, "groups": list(groups)},
        dies_with_server=not asked.port_id,
        state=PLANNED,
        tag=asked.tag,
    )
    return port_id


def device_name(number: int) -> str:
    """Return what Linux will most likely call the disk of a number: "/dev/vda"."""
    letters = ""
    number += 1
    while number:
        number, rest = divmod(number - 1, 26)
        letters = chr(ord("a") + rest) + letters
    return f"/dev/vd{letters}"


def free_number(tx: Transaction, table: Table, server_id: str) -> int:
    """Return the lowest number that no disk, or no interface, of a server has.

    Raises:
        ForbiddenError: it has no room for one more device.
    """
    if len(disks_of(tx, server_id)) + len(interfaces_of(tx, server_id)) >= DEVICES_MAX:
        raise ForbiddenError(f"An instance has at most {DEVICES_MAX} disks and interfaces.")
    rows = tx.rows(select(table.c.number).where(table.c.server_id == server_id))
    taken = {row["number"] for row in rows}
    return next(number for number in range(len(taken) + 1) if number not in taken)


def disks_of(tx: Transaction, *server_ids: str) -> list[Json]:
    """Return the disks of servers, in their order."""
    mine = select(DISKS).where(DISKS.c.server_id.in_(server_ids))
    return tx.rows(mine.order_by(DISKS.c.server_id, DISKS.c.number))


def interfaces_of(tx: Transaction, server_id: str) -> list[Json]:
    """Return the interfaces of a server, in their order."""
    mine = select(INTERFACES).where(INTERFACES.c.server_id == server_id)
    return tx.rows(mine.order_by(INTERFACES.c.number))


def change(tx: Transaction, /, server_id: str, **values: Any) -> None:
    """Change columns of a server that its host need not hear of."""
    values["updated_at"] = tx.now()
    tx.update(SERVERS, SERVERS.c.id == server_id, **values)
    tx.changed.add(server_id)
    if not usage.COLUMNS.isdisjoint(values):
        usage.tell(tx, server_id)


def notify_host(tx: Transaction, /, server: Json, **values: Any) -> None:
    """Change a server so that its host hears of it."""
    change(tx, server["id"], revision=tx.next_revision(), **values)
    if server["host"]:
        tx.hosts.add(server["host"])


def check_state(server: Json, action: str, *vm_states: str) -> None:
    """See that an action fits a server.

    Raises:
        StateError: it does not, in the state that the server is in.
    """
    if server["task_state"]:
        raise StateError(action, server["id"], "task_state", server["task_state"])
    if server["vm_state"] not in vm_states:
        raise StateError(action, server["id"], "vm_state", server["vm_state"])
    if not server["launched_at"]:
        raise StateError(action, server["id"], "launched_at", "None")


def set_task(tx: Transaction, server_id: str, task: str, **values: Any) -> None:
    """Say what is being done to a server, unless it is being deleted."""
    kept = case((SERVERS.c.task_state == states.DELETING, states.DELETING), else_=task)
    change(tx, server_id, task_state=kept, **values)


def set_fault(tx: Transaction, server_id: str, reason: str, code: int = 500, **values: Any) -> None:
    """Keep why something went wrong with a server, for its user."""
    fault = {"code": code, "message": reason, "created": tx.now()}
    change(tx, server_id, fault=fault, **values)
