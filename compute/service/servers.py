"""Servers as rows: found, noted, changed. What takes several steps is in `sagas`."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field, replace
from typing import Any

from sqlalchemy import Select, Table, case, or_, select

from atoll.failures import ConflictError, ForbiddenError
from atoll.listing import Page
from atoll.sql.paging import narrowed
from compute import model
from compute.errors import LockedError, ServerMissingError, StateError
from compute.networks import Asked
from compute.service import metered, states
from compute.service.work import Ref, Work
from compute.wanted import DEVICES_MAX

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
        source: what that is to be made of, as `compute.volumes.Source` has it; nothing but zeroes
            where it is empty.
        size_gib: of it.
        is_hidden: whether it is a part of the server, and no volume for its user.
        dies_with_server: whether it is deleted with the server.
        role: what a hidden one is for, unless the server boots from it.
        tag: by which the guest finds it in its metadata.
        home: the only host that can have it, if it is bound to one.
        is_read_only: whether the guest may only read it.
    """

    volume_id: str = ""
    source: Ref = field(default_factory=dict)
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

    attributes: Ref
    count: int = 1
    count_min: int = 1
    tags: Sequence[str] = ()
    disks: Sequence[NewDisk] = ()
    interfaces: Sequence[Asked] = ()
    groups: Sequence[str] = ()


def find(work: Work, server_id: str, *, or_deleted: bool = False) -> Ref:
    """Return a server that the caller sees.

    Raises:
        ServerMissingError: there is none.
    """
    found = work.row(select(SERVERS).where(SERVERS.c.id == server_id))
    if found is None or (found["deleted_at"] and not or_deleted):
        raise ServerMissingError(server_id)
    if not (work.caller.is_admin or found["project_id"] == work.caller.project_id):
        raise ServerMissingError(server_id)
    return found


def find_unlocked(work: Work, server_id: str) -> Ref:
    """Return a server that the caller may do something to.

    Raises:
        ServerMissingError: there is none.
        LockedError: it is locked; administrators need not care.
    """
    found = find(work, server_id)
    if found["locked_by"] and not work.caller.is_admin:
        raise LockedError(server_id)
    return found


def find_ready(work: Work, server_id: str, action: str, *vm_states: str) -> Ref:
    """Return a server that an action fits; raises as `find_unlocked` and `check_state` do."""
    server = find_unlocked(work, server_id)
    check_state(server, action, *vm_states)
    return server


def hostname_of(server: Ref) -> str:
    """Return what a server's guest calls itself: as it was told, or after the server's name."""
    if server["hostname"]:
        return str(server["hostname"])
    label = re.sub(r"[^a-z0-9-]", "", re.sub(r"[ _.]", "-", server["name"].lower()))
    return label[:63].strip("-") or f"server-{server['id']}"


def list_servers(work: Work, page: Page, query: Select[Any]) -> list[Ref]:
    """Return a page of servers, newest first unless another order is asked for."""
    page = page if page.sort else replace(page, sort=(("created_at", True),))
    return work.rows(narrowed(work.connection, query, SERVERS, page).limit(page.limit))


def of_project(work: Work, *, gone_since: str) -> list[Ref]:
    """Return the servers of the caller's project, and those deleted since some time."""
    is_shown = or_(SERVERS.c.deleted_at == "", SERVERS.c.deleted_at >= gone_since)
    mine = select(SERVERS).where(SERVERS.c.project_id == work.caller.project_id, is_shown)
    return work.rows(mine.order_by(SERVERS.c.created_at, SERVERS.c.launch_index, SERVERS.c.id))


def of_reservation(work: Work, reservation_id: str) -> list[Ref]:
    """Return the servers of the caller's project that were made together, also deleted ones.

    No servers have an empty id.
    """
    is_it = SERVERS.c.reservation_id == reservation_id
    mine = select(SERVERS).where(SERVERS.c.project_id == work.caller.project_id, is_it)
    return work.rows(mine.order_by(SERVERS.c.launch_index))


def add_disk(work: Work, server_id: str, number: int, disk: NewDisk) -> str:
    """Note a disk that a server is to have; return its id."""
    disk_id = work.new_id()
    made = {"source": None} if disk.volume_id else {"volume_id": work.new_id()}
    place = {"server_id": server_id, "number": number, "device": device_name(max(number, 0))}
    row = {**asdict(disk), **made, **place}
    work.insert(DISKS, id=disk_id, attachment_id=disk_id, state=PLANNED, **row)
    return disk_id


def disks_of_flavor(flavor: Ref) -> list[NewDisk]:
    """Return the blank disks that come with a flavor."""
    sizes_gib = {EPHEMERAL: flavor["ephemeral_gib"], SWAP: -(-flavor["swap_mib"] // 1024)}
    return [
        NewDisk(size_gib=size_gib, role=role, is_hidden=True, dies_with_server=True)
        for role, size_gib in sizes_gib.items()
        if size_gib
    ]


def add_interface(
    work: Work, server_id: str, number: int, asked: Asked, groups: Sequence[str]
) -> str:
    """Note an interface that a server is to have; return the id of its port."""
    port_id = asked.port_id or work.new_id()
    if asked.port_id and work.row(select(INTERFACES.c.id).where(INTERFACES.c.id == port_id)):
        raise ConflictError(f"Port {port_id} is still in use.")
    work.insert(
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


def free_number(work: Work, table: Table, server_id: str) -> int:
    """Return the lowest number that no disk, or no interface, of a server has.

    Raises:
        ForbiddenError: it has no room for one more device.
    """
    if len(disks_of(work, server_id)) + len(interfaces_of(work, server_id)) >= DEVICES_MAX:
        raise ForbiddenError(f"An instance has at most {DEVICES_MAX} disks and interfaces.")
    rows = work.rows(select(table.c.number).where(table.c.server_id == server_id))
    taken = {row["number"] for row in rows}
    return next(number for number in range(len(taken) + 1) if number not in taken)


def disks_of(work: Work, *server_ids: str) -> list[Ref]:
    """Return the disks of servers, in their order."""
    mine = select(DISKS).where(DISKS.c.server_id.in_(server_ids))
    return work.rows(mine.order_by(DISKS.c.server_id, DISKS.c.number))


def interfaces_of(work: Work, server_id: str) -> list[Ref]:
    """Return the interfaces of a server, in their order."""
    mine = select(INTERFACES).where(INTERFACES.c.server_id == server_id)
    return work.rows(mine.order_by(INTERFACES.c.number))


def change(work: Work, /, server_id: str, **values: Any) -> None:
    """Change columns of a server that its host need not hear of."""
    values["updated_at"] = work.now()
    work.update(SERVERS, SERVERS.c.id == server_id, **values)
    work.changed.add(server_id)
    if not metered.COLUMNS.isdisjoint(values):
        metered.tell(work, server_id)


def tell_host(work: Work, /, server: Ref, **values: Any) -> None:
    """Change a server so that its host hears of it."""
    change(work, server["id"], revision=work.next_revision(), **values)
    if server["host"]:
        work.hosts.add(server["host"])


def check_state(server: Ref, action: str, *vm_states: str) -> None:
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


def set_task(work: Work, server_id: str, task: str, **values: Any) -> None:
    """Say what is being done to a server, unless it is being deleted."""
    kept = case((SERVERS.c.task_state == states.DELETING, states.DELETING), else_=task)
    change(work, server_id, task_state=kept, **values)


def blame(work: Work, server_id: str, reason: str, code: int = 500, **values: Any) -> None:
    """Keep why something went wrong with a server, for its user."""
    fault = {"code": code, "message": reason, "created": work.now()}
    change(work, server_id, fault=fault, **values)
