"""What volumes use, for metering: their size. The disks of a server count as a part of it."""

from __future__ import annotations

from sqlalchemy import select

from atoll.json_types import Json
from atoll.times import parse_time_ms
from atoll.usage import Usage, tell_usage
from volume.model import volumes
from volume.service.transaction import Transaction


def tell(tx: Transaction, volume: Json, *, is_gone: bool = False) -> None:
    """Tell what a volume uses now."""
    if not volume["is_hidden"]:
        tell_usage(tx.connection, usage_of(volume, is_gone=is_gone))


def list_usage(tx: Transaction) -> list[Usage]:
    """Return what volumes use."""
    counted = select(volumes).where(volumes.c.is_hidden.is_(False), volumes.c.disk_id != "")
    return [usage_of(row) for row in tx.rows(counted)]


def usage_of(volume: Json, *, is_gone: bool = False) -> Usage:
    """Return what a volume uses."""
    return Usage(
        kind="volume",
        id=volume["id"],
        project_id=volume["project_id"],
        user_id=volume["user_id"],
        amounts={} if is_gone else {"volume.size": volume["size_gib"]},
        since_ms=parse_time_ms(volume["created_at"]),
        about={"display_name": volume["name"] or ""},
    )
