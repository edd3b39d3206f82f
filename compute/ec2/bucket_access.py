"""Authorizes the objects that EC2 reads from a project's buckets on a user's behalf."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from atoll.failures import ForbiddenError
from atoll.object_store import Reader
from compute.ec2.account import Account


async def check_read(account: Account, bucket: str, names: Sequence[str]) -> None:
    """Check that the user's roles and the bucket's policy allow reading some objects.

    Raises:
        ForbiddenError: they do not.
    """
    settings = account.ec2.identity_settings
    is_owner = _has_any(account, (*settings.operator_roles, settings.reseller_role))
    if not is_owner and not _has_any(account, settings.reader_roles):
        roles = ", ".join((*settings.operator_roles, *settings.reader_roles))
        raise ForbiddenError(f"Reading the bucket {bucket} requires one of these roles: {roles}.")
    reader = Reader(project_id=account.project_id, user_id=account.user_id, is_owner=is_owner)
    await account.ec2.store.check_policy(reader, bucket, names)


def _has_any(account: Account, roles: Iterable[str]) -> bool:
    return not {role.lower() for role in account.roles}.isdisjoint(map(str.lower, roles))
