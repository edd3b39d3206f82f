"""Reports the sizes of volumes to metering. Hidden volumes are metered as part of their server."""

from __future__ import annotations

from sqlalchemy import select

from atoll.times import parse_time_ms
from atoll.usage import Usage, tell_usage
from volume.model import VolumeRow, volumes
from volume.service.transaction import Transaction


def report(tx: Transaction, volume: VolumeRow, *, is_gone: bool = False) -> None:
    """Notify metering of a volume's current size, or of its deletion."""
    if not volume["is_hidden"]:
        tell_usage(tx.connection, usage_of(volume, is_gone=is_gone))


def list_usage(tx: Transaction) -> list[Usage]:
    """Return the usage of all volumes."""
    counted = select(volumes).where(volumes.c.is_hidden.is_(False), volumes.c.disk_id != "")
    return [usage_of(row) for row in tx.rows(counted, VolumeRow)]


def usage_of(volume: VolumeRow, *, is_gone: bool = False) -> Usage:
    """Return the usage record of a volume."""
    return Usage(
        kind="volume",
        id=volume["id"],
        project_id=volume["project_id"],
        user_id=volume["user_id"],
        amounts={} if is_gone else {"volume.size": volume["size_gib"]},
        since_ms=parse_time_ms(volume["created_at"]),
        about={"display_name": volume["name"] or ""},
    )
