"""What projects and their users may have, and have. Identity keeps the quotas of projects."""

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
"""What a project may have until an operator says else: what Nova gives. `ram` is in MB."""
COUNTED = ("instances", "cores", "ram", "fixed_ips", "server_groups")
"""What sums up over a project. Only these can be set for one of its users."""


def used(tx: Transaction, project_id: str, user_id: str = "") -> dict[str, int]:
    """Return what a project has, or one user in it."""
    whose = {"project_id": project_id, **({"user_id": user_id} if user_id else {})}
    there = select(SERVERS.c.id).filter_by(deleted_at="", **whose)
    flavors = tx.column(there.with_only_columns(SERVERS.c.flavor))
    return {
        "instances": len(flavors),
        "cores": sum(flavor["vcpus"] for flavor in flavors),
        "ram": sum(flavor["memory_mib"] for flavor in flavors),
        "fixed_ips": tx.count(there.join(model.interfaces)),
        "server_groups": tx.count(select(model.groups.c.id).filter_by(**whose)),
    }


def of_user(tx: Transaction, project_id: str, user_id: str) -> dict[str, int]:
    """Return the quotas that were set for a user in a project."""
    found = select(OF_USERS.c.quotas).filter_by(project_id=project_id, user_id=user_id)
    return next(iter(tx.column(found)), {})


def set_of_user(tx: Transaction, project_id: str, user_id: str, limits: Mapping[str, int]) -> None:
    """Add to the quotas of a user in a project."""
    merged = {**of_user(tx, project_id, user_id), **limits}
    reset_users(tx, project_id, user_id)
    tx.insert(OF_USERS, project_id=project_id, user_id=user_id, quotas=merged)


def reset_users(tx: Transaction, project_id: str, user_id: str = "") -> None:
    """Forget the quotas of one user in a project, or of all."""
    only = [OF_USERS.c.user_id == user_id] if user_id else []
    tx.delete(OF_USERS, OF_USERS.c.project_id == project_id, *only)


def admit(
    tx: Transaction,
    each: Mapping[str, int],
    *,
    least: int = 1,
    most: int = 1,
    owner: Json | None = None,
) -> int:
    """Return how many more of something there may be.

    Args:
        tx: the transaction; its caller has the quotas of the owner's project.
        each: what one takes of the quotas.
        least: how many are needed.
        most: how many are wanted.
        owner: the server whose project and user pay, if that is not the caller.

    Raises:
        QuotaError: fewer than are needed.
    """
    whose = owner or {"project_id": tx.caller.project_id, "user_id": tx.caller.user_id}
    project_id, user_id = whose["project_id"], whose["user_id"]
    for limits, user in ((tx.caller.quotas, ""), (of_user(tx, project_id, user_id), user_id)):
        usage = partial(used, tx, project_id, user)
        most = quotas.admit(limits, each, usage, QuotaError, least=least, most=most)
    return most


def check_contents(tx: Transaction, attributes: Json) -> None:
    """See that a server may have its metadata and its files.

    Raises:
        QuotaError: it may not.
    """
    files: Sequence[Json] = attributes.get("personality", ())
    tx.check_quota("metadata_items", len(attributes.get("metadata", ())), 0)
    tx.check_quota("injected_files", len(files), 0)
    for file in files:
        tx.check_quota("injected_file_path_bytes", len(file["path"].encode()), 0)
        tx.check_quota("injected_file_content_bytes", len(b64decode(file["contents"])), 0)
