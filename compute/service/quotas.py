"""Compute quotas and usage, per project and user. The identity service stores project limits."""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Mapping, Sequence
from functools import partial
from types import MappingProxyType

from sqlalchemy import select

from atoll import quotas
from atoll.json_types import Json
from compute import model
from compute.errors import QuotaError
from compute.model.rows import ServerRow
from compute.service.transaction import Transaction

SERVERS, OF_USERS = model.servers, model.user_quotas
QUOTAS: Mapping[str, int] = MappingProxyType(
    {
        "instances": 10,
        "cores": 20,
        "ram": 51_200,
        "fixed_ips": -1,
        "key_pairs": 100,
        "metadata_items": 128,
        "server_groups": 10,
        "server_group_members": 10,
        "injected_files": 5,
        "injected_file_content_bytes": 10_240,
        "injected_file_path_bytes": 255,
    }
)
"""The default limits, which are Nova's. `ram` is in MB."""
COUNTED = ("instances", "cores", "ram", "fixed_ips", "server_groups")
"""The quotas that are summed over a project. Only these can be set per user."""


def used(tx: Transaction, project_id: str, user_id: str = "") -> dict[str, int]:
    """Return the usage of a project, or of one user in it."""
    owner = {"project_id": project_id, **({"user_id": user_id} if user_id else {})}
    existing = select(SERVERS.c.id).filter_by(deleted_at="", **owner)
    flavors = tx.column(existing.with_only_columns(SERVERS.c.flavor))
    return {
        "instances": len(flavors),
        "cores": sum(flavor["vcpus"] for flavor in flavors),
        "ram": sum(flavor["memory_mib"] for flavor in flavors),
        "fixed_ips": tx.count(existing.join(model.interfaces)),
        "server_groups": tx.count(select(model.groups.c.id).filter_by(**owner)),
    }


def of_user(tx: Transaction, project_id: str, user_id: str) -> dict[str, int]:
    """Return the quotas that were set for a user in a project."""
    rows = tx.where(OF_USERS, project_id=project_id, user_id=user_id)
    return dict(rows[0]["quotas"]) if rows else {}


def set_of_user(tx: Transaction, project_id: str, user_id: str, limits: Mapping[str, int]) -> None:
    """Set some of a user's quota limits in a project, and keep the others."""
    merged = {**of_user(tx, project_id, user_id), **limits}
    reset_users(tx, project_id, user_id)
    tx.insert(OF_USERS, project_id=project_id, user_id=user_id, quotas=merged)


def reset_users(tx: Transaction, project_id: str, user_id: str = "") -> None:
    """Delete the quota limits of one user in a project, or of all its users."""
    only = [OF_USERS.c.user_id == user_id] if user_id else []
    tx.delete(OF_USERS, OF_USERS.c.project_id == project_id, *only)


def admit(
    tx: Transaction,
    each: Mapping[str, int],
    *,
    least: int = 1,
    most: int = 1,
    owner: ServerRow | None = None,
) -> int:
    """Return how many new items the project's and the user's quotas allow, up to `most`.

    Args:
        tx: its caller must have the limits of the owner's project.
        each: the amount of each quota that one item uses.
        owner: the server whose project and user are charged, instead of the caller.

    Raises:
        QuotaError: the quotas allow fewer than `least`.
    """
    project_id = owner["project_id"] if owner else tx.caller.project_id
    user_id = owner["user_id"] if owner else tx.caller.user_id
    for limits, user in ((tx.caller.quotas, ""), (of_user(tx, project_id, user_id), user_id)):
        usage = partial(used, tx, project_id, user)
        most = quotas.admit(limits, each, usage, QuotaError, least=least, most=most)
    return most


def check_contents(tx: Transaction, attributes: Json) -> None:
    """Check a server's metadata and injected files against the quotas.

    Raises:
        QuotaError: there are too many, or a file is too large.
    """
    files: Sequence[Mapping[str, str]] = attributes.get("personality", ())
    tx.check_quota("metadata_items", len(attributes.get("metadata", ())), 0)
    tx.check_quota("injected_files", len(files), 0)
    for file in files:
        tx.check_quota("injected_file_path_bytes", len(file["path"].encode()), 0)
        tx.check_quota("injected_file_content_bytes", len(b64decode(file["contents"])), 0)
