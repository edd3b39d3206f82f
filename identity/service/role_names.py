"""Finds the roles that a request gives by id or name."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from identity.driver.query import where
from identity.errors import InvalidError, NotFoundError
from identity.service.tables import ROLES
from identity.service.transaction import Transaction


def named_roles(tx: Transaction, selectors: Iterable[Mapping[str, str]]) -> list[str]:
    """Return the ids of roles.

    Raises:
        NotFoundError: there is no such role.
        InvalidError: several roles have the name.
    """
    return list(dict.fromkeys(_role_id(tx, one) for one in selectors))


def _role_id(tx: Transaction, selector: Mapping[str, str]) -> str:
    if selector.get("id"):
        return ROLES.get(tx, selector["id"])["id"]
    name = selector.get("name", "")
    roles = ROLES.list(tx, where(name=name))
    if not roles:
        raise NotFoundError("role", name)
    if len(roles) > 1:
        raise InvalidError(
            f"There are multiple role entities named '{name}'. Please use ID instead of names to "
            "resolve the ambiguity."
        )
    return roles[0]["id"]
