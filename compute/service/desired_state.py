"""Computes a host's desired state from the tables, when its agent requests it."""

from __future__ import annotations

from collections.abc import Sequence

from sqlalchemy import or_, select

from atoll.agent.revisions import fill_page
from atoll.booleans import WORDS, parse_boolean
from atoll.bus import Body
from atoll.json_types import Json
from compute import model
from compute.protocol.desired_state import Disk, Document, Guest, Migration, Power, dump
from compute.service import migrations, servers
from compute.service.hosts import hosts
from compute.service.servers import OPEN, SERVERS
from compute.service.transaction import Transaction

DOCUMENTS_MAX = 1000
"""In one answer."""
SERIAL_LENGTH = 20
_GIB = 2**30


def tell(tx: Transaction, cloud: str, epoch: int, host: str, since: int) -> Json:
    """Return the documents of a host that are newer than what it knows, oldest first."""
    last = int(tx.connection.scalar(select(model.progress.c.revision)) or 0)
    newer = _newer(tx, host, since) if since != last else []
    is_truncated = len(newer) == DOCUMENTS_MAX

    def render(change: tuple[Json, Guest | None]) -> Body:
        row, guest = change
        return dump(
            Document(cloud=cloud, epoch=epoch, revision=row["revision"], id=row["id"], guest=guest)
        )

    changes = [(row["revision"], (row, guest)) for row, guest in newer]
    page = fill_page(changes, render, since=since, latest=changes[-1][0] if is_truncated else last)
    has_more = page.has_more or is_truncated
    return {"epoch": epoch, "until": page.revision, "documents": page.documents, "more": has_more}


def _newer(tx: Transaction, host: str, since: int) -> Sequence[tuple[Json, Guest | None]]:
    moving, stones = migrations.running_at(tx, host), model.tombstones
    is_here = or_(SERVERS.c.host == host, SERVERS.c.id.in_(moving))
    wanted = select(SERVERS).where(is_here, SERVERS.c.revision > since, SERVERS.c.is_defined)
    gone = select(stones).where(stones.c.host == host, stones.c.revision > since)
    found: list[tuple[Json, Guest | None]] = [
        (row, _guest(tx, row, host, moving.get(row["id"])))
        for row in tx.rows(wanted.order_by(SERVERS.c.revision).limit(DOCUMENTS_MAX))
    ]
    found += [(row, None) for row in tx.rows(gone.order_by(stones.c.revision).limit(DOCUMENTS_MAX))]
    return sorted(found, key=lambda one: int(one[0]["revision"]))[:DOCUMENTS_MAX]


def _guest(tx: Transaction, server: Json, host: str, migration: Json | None) -> Guest:
    is_arriving = host != server["host"]
    disks = tuple(
        Disk(
            id=row["id"],
            uri=(row["spare"] if is_arriving else row)["uri"],
            serial=row["volume_id"][:SERIAL_LENGTH],
            size_bytes=row["size_gib"] * _GIB,
            is_read_only=row["is_read_only"],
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


def _migration(tx: Transaction, row: Json, host: str) -> Migration:
    is_source = host == row["source"]
    address = hosts.get(tx, row["destination"])["facts"]["address"] if is_source else ""
    return Migration(
        id=row["id"], key=row["secret"], destination=address, is_forced=row["is_forced"]
    )


def has_option(server: Json, name: str) -> bool:
    """Return whether a server's flavor (`hw:NAME`), or else its image (`hw_NAME`), says yes."""
    of_image = server["image_properties"].get(f"hw_{name}")
    return bool(
        parse_boolean(str(server["flavor"]["extra_specs"].get(f"hw:{name}", of_image)), WORDS)
    )
