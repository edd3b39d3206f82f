"""Finds the roles that a request gives by id or name."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from identity.driver.query import where
from identity.errors import InvalidError, MissingError
from identity.service.kinds import ROLES
from identity.service.transaction import Transaction


def named_roles(tx: Transaction, wanted: Iterable[Mapping[str, str]]) -> list[str]:
    """Return the ids of roles.

    Raises:
        MissingError: there is no such role.
        InvalidError: several roles have the name.
    """
    return list(dict.fromkeys(_role_id(tx, one) for one in wanted))


def _role_id(tx: Transaction, wanted: Mapping[str, str]) -> str:
    if wanted.get("id"):
        return str(ROLES.get(tx, wanted["id"])["id"])
    name = wanted.get("name", "")
    found = ROLES.list(tx, where(name=name))
    if not found:
        raise MissingError("role", name)
    if len(found) > 1:
        raise InvalidError(
            f"There are multiple role entities named '{name}'. Please use ID instead of names to "
            "resolve the ambiguity."
        )
    return str(found[0]["id"])
