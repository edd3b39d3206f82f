"""Computes a host's desired state from the tables, when its agent requests it."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from sqlalchemy import Integer, bindparam, select

from atoll.agent.revisions import fill_page
from atoll.booleans import WORDS, parse_boolean
from atoll.bus import Body
from atoll.json_types import Json
from atoll.sql.prepared import PreparedQuery
from compute import model
from compute.model.rows import MigrationRow, ServerRow, TombstoneRow
from compute.protocol.desired_state import Disk, Document, Guest, Migration, Power, dump
from compute.service import hardware, migrations, servers, swaps
from compute.service.hosts import hosts
from compute.service.servers import OPEN, SERVERS
from compute.service.transaction import Transaction

DOCUMENTS_MAX = 1000
"""The maximum number of documents in one response."""
SERIAL_LENGTH = 20
_GIB = 2**30
_Change = tuple[ServerRow | TombstoneRow, Guest | None]
_DEFINED, _DELETED = (
    PreparedQuery(
        select(table)
        .filter_by(host=bindparam("host"), **values)
        .where(table.c.revision > bindparam("since"))
        .order_by(table.c.revision)
        .limit(bindparam("count", type_=Integer))
    )
    for table, values in ((SERVERS, {"is_defined": True}), (model.tombstones, {}))
)


def changes_since(tx: Transaction, cloud: str, epoch: int, host: str, since: int) -> Json:
    """Return a host's desired-state documents after the revision `since`, oldest first."""
    last = tx.revision()
    newer = _newer(tx, host, since) if since != last else []
    is_truncated = len(newer) == DOCUMENTS_MAX

    def render(change: _Change) -> Body:
        row, guest = change
        return dump(
            Document(cloud=cloud, epoch=epoch, revision=row["revision"], id=row["id"], guest=guest)
        )

    changes = [(row["revision"], (row, guest)) for row, guest in newer]
    page = fill_page(changes, render, since=since, latest=changes[-1][0] if is_truncated else last)
    has_more = page.has_more or is_truncated
    return {"epoch": epoch, "until": page.revision, "documents": page.documents, "more": has_more}


def _newer(tx: Transaction, host: str, since: int) -> Sequence[_Change]:
    moving = migrations.running_at(tx, host)
    rows: list[ServerRow] = _DEFINED.rows(
        tx.connection, host=host, since=since, count=DOCUMENTS_MAX
    )
    rows += [
        row
        for row in tx.by_id(SERVERS, moving).values()
        if row["host"] != host and row["revision"] > since and row["is_defined"]
    ]
    takes_hardware = rows and hosts.capabilities_of(tx.where(hosts.HOSTS, name=host)[0]["facts"])
    changes: list[_Change] = []
    for row in rows:
        guest = _guest(tx, row, host, moving.get(row["id"]))
        changes.append(
            (row, replace(guest, hardware=hardware.current(row)) if takes_hardware else guest)
        )
    changes += [
        (row, None)
        for row in _DELETED.rows(tx.connection, host=host, since=since, count=DOCUMENTS_MAX)
    ]
    return sorted(changes, key=lambda change: change[0]["revision"])[:DOCUMENTS_MAX]


def _guest(tx: Transaction, server: ServerRow, host: str, migration: MigrationRow | None) -> Guest:
    is_arriving = host != server["host"]
    disks = tuple(
        Disk(
            id=row["id"],
            uri=row["spare"]["uri"] if is_arriving else row["uri"],
            serial=servers.serial_of(server, row)[:SERIAL_LENGTH],
            size_bytes=row["size_gib"] * _GIB,
            is_read_only=row["is_read_only"],
            is_cd=servers.is_cd(row),
            swap_uri=swaps.uri_of(row),
        )
        for row in servers.disks_of(tx, server["id"])
        if row["state"] == OPEN
    )
    ports = servers.interfaces_of(tx, server["id"])
    return Guest(
        id=server["id"],
        power=Power(server["power"]),
        starts=server["starts"],
        grace_s=server["grace_s"],
        vcpus=server["flavor"]["vcpus"],
        memory_mib=server["flavor"]["memory_mib"],
        grows=has_option(server, "live_resize"),
        disks=disks,
        ports=tuple(row["id"] for row in ports if row["state"] == OPEN),
        has_config_drive=server["has_config_drive"],
        has_agent=has_option(server, "qemu_guest_agent"),
        migration=None if migration is None else _migration(tx, migration, host),
    )


def _migration(tx: Transaction, row: MigrationRow, host: str) -> Migration:
    is_source = host == row["source"]
    address = hosts.get(tx, row["destination"])["facts"]["address"] if is_source else ""
    return Migration(
        id=row["id"], key=row["secret"], destination=address, is_forced=row["is_forced"]
    )


def has_option(server: ServerRow, name: str) -> bool:
    """Return whether the flavor's `hw:NAME`, or else the image's `hw_NAME`, is true."""
    of_image = server["image_properties"].get(f"hw_{name}")
    return bool(
        parse_boolean(str(server["flavor"]["extra_specs"].get(f"hw:{name}", of_image)), WORDS)
    )
