"""Servers as rows: found, noted, changed. What takes several steps is in `building` and others."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from sqlalchemy import ColumnElement, func, insert, or_, select, update

from atoll.failures import ConflictError
from atoll.listing import Page
from atoll.sql.paging import read_page
from compute import model
from compute.errors import LockedError, ServerMissingError, StateError
from compute.networks import Asked
from compute.service import metered, states
from compute.service.work import Ref, Work, count
from compute.wanted import Power

SERVERS, DISKS, INTERFACES = model.servers, model.disks, model.interfaces
PLANNED = "planned"
"""State of a disk or interface that is yet to be made."""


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
    """

    volume_id: str = ""
    source: Ref = field(default_factory=dict)
    size_gib: int = 0
    is_hidden: bool = False
    dies_with_server: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class NewServer:
    """Servers that are to be made.

    Attributes:
        attributes: columns of their rows.
        count: how many.
        disks: of each; it boots from the first.
        interfaces: of each.
        groups: security groups of its ports.
    """

    attributes: Ref
    count: int = 1
    disks: Sequence[NewDisk] = ()
    interfaces: Sequence[Asked] = ()
    groups: Sequence[str] = ()


def find(work: Work, server_id: str) -> Ref:
    """Return a server that the caller sees.

    Raises:
        ServerMissingError: there is none.
    """
    found = work.row(select(SERVERS).where(SERVERS.c.id == server_id, SERVERS.c.deleted_at == ""))
    if found is None or not (work.caller.is_admin or found["project_id"] == work.caller.project_id):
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


def hostname_of(server: Ref) -> str:
    """Return what a server's guest calls itself: as it was told, or after the server's name."""
    label = re.sub(r"[^a-z0-9-]", "", re.sub(r"[ _.]", "-", server["name"].lower()))
    return str(server["hostname"] or label[:63].strip("-") or f"server-{server['id']}")


def list_servers(work: Work, page: Page, *conditions: ColumnElement[bool]) -> list[Ref]:
    """Return servers, newest first unless another order is asked for."""
    page = page if page.sort else replace(page, sort=(("created_at", True),))
    rows = read_page(work.connection, select(SERVERS).where(*conditions), SERVERS, page)
    return [dict(row) for row in rows.entries]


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


def create(work: Work, new: NewServer) -> list[str]:
    """Note servers that are to be made; return their ids.

    Raises:
        QuotaError: the project has as much as it may.
    """
    _check_quotas(work, new)
    reservation = work.random.randbytes(4).hex()
    ids = []
    for index in range(new.count):
        attributes = dict(new.attributes)
        if new.count > 1:
            attributes["name"] = f"{attributes['name']}-{index + 1}"
        server_id = work.new_id()
        row = {
            "id": server_id,
            "project_id": work.caller.project_id,
            "user_id": work.caller.user_id,
            "created_at": work.now(),
            "updated_at": work.now(),
            "vm_state": states.BUILDING,
            "task_state": "scheduling",
            "reservation_id": f"r-{reservation}",
            "launch_index": index,
            "power": Power.OFF,
            **attributes,
        }
        work.connection.execute(insert(SERVERS).values(row))
        for number, disk in enumerate(new.disks):
            add_disk(work, server_id, number, disk)
        for number, asked in enumerate(new.interfaces):
            add_interface(work, server_id, number, asked, new.groups)
        note_action(work, server_id, "create")
        ids.append(server_id)
    return ids


def used(work: Work, project_id: str) -> dict[str, int]:
    """Return what the servers of a project take of its quotas."""
    there = select(SERVERS.c.flavor).where(
        SERVERS.c.project_id == project_id, SERVERS.c.deleted_at == ""
    )
    flavors = [row["flavor"] for row in work.rows(there)]
    return {
        "instances": len(flavors),
        "cores": sum(flavor["vcpus"] for flavor in flavors),
        "ram": sum(flavor["memory_mib"] for flavor in flavors),
    }


def _check_quotas(work: Work, new: NewServer) -> None:
    present, flavor = used(work, work.caller.project_id), new.attributes["flavor"]
    wanted = {"instances": 1, "cores": flavor["vcpus"], "ram": flavor["memory_mib"]}
    for name, each in wanted.items():
        work.check_quota(name, each * new.count, present[name])
    group_id = new.attributes.get("group_id")
    if group_id:
        there = select(SERVERS.c.id).where(
            SERVERS.c.group_id == group_id, SERVERS.c.deleted_at == ""
        )
        work.check_quota("server_group_members", new.count, count(work, there))


def add_disk(work: Work, server_id: str, number: int, disk: NewDisk) -> str:
    """Note a disk that a server is to have; return the id of its attachment."""
    attachment_id = work.new_id()
    work.connection.execute(
        insert(DISKS).values(
            id=attachment_id,
            server_id=server_id,
            number=number,
            volume_id=disk.volume_id or work.new_id(),
            source=None if disk.volume_id else disk.source,
            size_gib=disk.size_gib,
            device=device_name(number),
            is_hidden=disk.is_hidden,
            dies_with_server=disk.dies_with_server,
            state=PLANNED,
        )
    )
    return attachment_id


def add_interface(
    work: Work, server_id: str, number: int, asked: Asked, groups: Sequence[str]
) -> str:
    """Note an interface that a server is to have; return the id of its port."""
    port_id = asked.port_id or work.new_id()
    told = {"network_id": asked.network_id, "address": asked.address, "groups": list(groups)}
    row = {
        "id": port_id,
        "server_id": server_id,
        "number": number,
        "asked": told,
        "dies_with_server": not asked.port_id,
        "state": PLANNED,
    }
    if work.row(select(INTERFACES.c.id).where(INTERFACES.c.id == port_id)):
        raise ConflictError(f"Port {port_id} is still in use.")
    work.connection.execute(insert(INTERFACES).values(row))
    return port_id


def device_name(number: int) -> str:
    """Return what Linux will most likely call the disk of a number: "/dev/vda"."""
    letters = ""
    number += 1
    while number:
        number, rest = divmod(number - 1, 26)
        letters = chr(ord("a") + rest) + letters
    return f"/dev/vd{letters}"


def free_number(work: Work, table: Any, server_id: str) -> int:
    """Return the lowest number that no disk, or no interface, of a server has."""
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


def change(work: Work, server_id: str, **values: Any) -> None:
    """Change columns of a server that its host need not hear of."""
    values["updated_at"] = work.now()
    work.connection.execute(update(SERVERS).where(SERVERS.c.id == server_id).values(values))
    if not metered.COLUMNS.isdisjoint(values):
        metered.tell(work, server_id)


def tell_host(work: Work, server: Ref, **values: Any) -> None:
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


def note_action(work: Work, server_id: str, name: str) -> None:
    """Note what is done to a server, and who does it."""
    work.connection.execute(
        insert(model.actions).values(
            server_id=server_id,
            request_id=work.caller.request_id,
            name=name,
            user_id=work.caller.user_id,
            project_id=work.caller.project_id,
            began_ms=work.now_ms,
        )
    )


def end_action(work: Work, server_id: str, message: str = "") -> None:
    """Note how what was done to a server last ended.

    Args:
        work: the transaction.
        server_id: of the server.
        message: what went wrong, if anything.
    """
    table = model.actions
    last = select(func.max(table.c.number)).where(table.c.server_id == server_id)
    ended = {"message": message, "ended_ms": work.now_ms}
    is_last = table.c.number == last.scalar_subquery()
    work.connection.execute(update(table).where(is_last).values(ended))


def note_done(work: Work, server_id: str, name: str) -> None:
    """Note what was done to a server at once."""
    note_action(work, server_id, name)
    end_action(work, server_id)


def blame(work: Work, server_id: str, reason: str, code: int = 500) -> None:
    """Keep why something went wrong with a server, for its user."""
    change(work, server_id, fault={"code": code, "message": reason, "created": work.now()})
    end_action(work, server_id, reason)
