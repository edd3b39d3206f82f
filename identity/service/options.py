"""Options of resources: a few named switches, each with a check of its values."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from atoll.json_types import Json
from identity.errors import ForbiddenError, InvalidError
from identity.service.records import Project, Role

_Check = Callable[[Any], bool]


def _is_flag(value: object) -> bool:
    return isinstance(value, bool)


def _is_rules(value: object) -> bool:
    return isinstance(value, list) and all(
        isinstance(rule, list)
        and rule
        and len(set(map(str, rule))) == len(rule)
        and all(isinstance(method, str) for method in rule)
        for rule in value
    )


IMMUTABLE = "immutable"
IGNORE_FIRST_USE = "ignore_change_password_upon_first_use"
IGNORE_EXPIRY = "ignore_password_expiry"
IGNORE_LOCKOUT = "ignore_lockout_failure_attempts"
LOCK_PASSWORD = "lock_password"  # noqa: S105 - an option's name
IGNORE_INACTIVITY = "ignore_user_inactivity"
MFA_RULES = "multi_factor_auth_rules"
MFA_ENABLED = "multi_factor_auth_enabled"

OF_RESOURCES: Mapping[str, _Check] = {IMMUTABLE: _is_flag}
OF_USERS: Mapping[str, _Check] = {
    IGNORE_FIRST_USE: _is_flag,
    IGNORE_EXPIRY: _is_flag,
    IGNORE_LOCKOUT: _is_flag,
    LOCK_PASSWORD: _is_flag,
    IGNORE_INACTIVITY: _is_flag,
    MFA_RULES: _is_rules,
    MFA_ENABLED: _is_flag,
}


def merged(
    old: Mapping[str, Any], new: Mapping[str, Any], known: Mapping[str, _Check]
) -> dict[str, Any]:
    """Return the options after a change. Null deletes an option.

    Raises:
        InvalidError: an option does not exist, or has an invalid value.
    """
    for name, value in new.items():
        if name not in known:
            raise InvalidError(
                f"Invalid input for field 'options': Additional properties are not allowed "
                f"({name!r} was unexpected)"
            )
        if value is not None and not known[name](value):
            raise InvalidError(f"Invalid input for field 'options/{name}': {value!r} is not valid")
    return {name: value for name, value in {**old, **new}.items() if value is not None}


def check_mutable(kind: str, old: Project | Role, new: Json | None = None) -> None:
    """Check that a resource may be changed or deleted.

    Args:
        kind: the kind of resource, for messages.
        old: the resource.
        new: the changes; None for a deletion. A change is allowed if it only removes the option
            "immutable".

    Raises:
        ForbiddenError: it is immutable.
    """
    if not old["options"].get(IMMUTABLE):
        return
    if new is not None and new.keys() <= {"options"} and not new["options"].get(IMMUTABLE, True):
        return
    verb = "delete" if new is None else "update"
    raise ForbiddenError(
        f"Unable to {verb} immutable {kind} resource: `{old['id']}. Set resource option "
        '"immutable" to false first.'
    )
