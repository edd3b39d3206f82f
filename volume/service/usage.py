"""Counts a project's usage, and checks it against the quotas."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from functools import partial
from types import MappingProxyType

from sqlalchemy import bindparam, func, select

from atoll.failures import TooLargeError
from atoll.quotas import admit, limit_of, remaining
from volume.errors import CountQuotaError, SizeQuotaError, TooLargeVolumeError
from volume.model import VolumeRow, backups, groups, snapshots, types, volumes
from volume.service.transaction import Transaction

QUOTAS: Mapping[str, int] = MappingProxyType(
    {
        "volumes": 10,
        "snapshots": 10,
        "gigabytes": 1000,
        "per_volume_gigabytes": -1,
        "backups": 10,
        "backup_gigabytes": 1000,
        "groups": 10,
    }
)
"""The default quotas, which are Cinder's."""
BY_TYPE = ("volumes", "snapshots", "gigabytes")
"""Also counted for each volume type, as "volumes_NAME"."""
_COUNTS = {
    name: select(types.c.name, func.count(), func.sum(table.c.size_gib))
    .select_from(rows)
    .where(table.c.project_id == bindparam("project_id"), volumes.c.is_hidden.is_(False))
    .group_by(types.c.name)
    for name, table, rows in (
        ("volumes", volumes, volumes.join(types)),
        ("snapshots", snapshots, volumes.join(types).join(snapshots)),
    )
}


def used(tx: Transaction, project_id: str) -> Counter[str]:
    """Return a project's usage by quota name. Hidden volumes are not counted."""
    usage: Counter[str] = Counter()
    for name, query in _COUNTS.items():
        for type_name, number, size_gib in tx.connection.execute(query, {"project_id": project_id}):
            for suffix in ("", f"_{type_name}"):
                usage.update({f"{name}{suffix}": number, f"gigabytes{suffix}": int(size_gib)})
    sizes = select(backups.c.size_gib).where(backups.c.project_id == project_id)
    for size_gib in tx.connection.scalars(sizes):
        usage.update(backups=1, backup_gigabytes=size_gib)
    usage["groups"] = len(tx.where(groups, project_id=project_id))
    return usage


def of_volume(tx: Transaction, volume: VolumeRow) -> dict[str, int]:
    """Return the quota usage of a volume and its snapshots."""
    sizes = [one["size_gib"] for one in tx.where(snapshots, volume_id=volume["id"])]
    return {"volumes": 1, "snapshots": len(sizes), "gigabytes": volume["size_gib"] + sum(sizes)}


def check(tx: Transaction, type_id: str | None = "", /, **more: int) -> None:
    """Raise TooLargeError if adding the amounts in `more` would exceed a project or type quota."""
    _check(tx, more)
    if type_id:
        check_type(tx, type_id, more)


def check_type(tx: Transaction, type_id: str, more: Mapping[str, int]) -> None:
    """Raise TooLargeError if adding the amounts in `more` would exceed a volume type's quota."""
    (volume_type,) = tx.where(types, id=type_id)
    _check(tx, {f"{name}_{volume_type['name']}": amount for name, amount in more.items()})


def _check(tx: Transaction, more: Mapping[str, int]) -> None:
    admit(tx.caller.quotas, more, partial(used, tx, tx.caller.project_id), _over_quota)


def _over_quota(name: str, requested: int, in_use: int, limit: int) -> TooLargeError:
    if name.startswith(("gigabytes", "backup_gigabytes")):
        return SizeQuotaError(name, requested, in_use, limit)
    return CountQuotaError(name, limit)


def check_size(tx: Transaction, size_gib: int) -> None:
    """Raise TooLargeError if a size exceeds the project's limit for one volume."""
    limit = limit_of(tx.caller.quotas, "per_volume_gigabytes")
    if remaining(limit, size_gib) < 0:
        raise TooLargeVolumeError(size_gib, limit)
