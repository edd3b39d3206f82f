"""Determines effective roles from grants, inheritance and implied roles, without I/O.

A target is what a role holds on: "p" and a project's id, "d" and a domain's id, or "s" for the
system. An inherited grant does not hold on its target, but on all projects below it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from typing import NamedTuple

PROJECT, DOMAIN, SYSTEM, RECEIPT = "p", "d", "s", "r"
"""The first letter of a target. There is only one system.

"r" stands for a receipt, which says that a user has proven some methods and must prove more; nobody
has a role on it.
"""


class Grant(NamedTuple):
    """A role that a user or group was given.

    Attributes:
        target: the target that it was given on.
        is_inherited: whether it holds on the projects below the target, instead of on the target.
    """

    role_id: str
    target: str
    is_inherited: bool = False


def granted_on(
    grants: Iterable[Grant], target: str, ancestors: Collection[str] = ()
) -> frozenset[str]:
    """Return the ids of the roles that a user has on a target through grants.

    Args:
        grants: the grants of the user and of the user's groups.
        target: the target.
        ancestors: the targets above it, up to its domain.
    """
    return frozenset(
        role_id
        for role_id, place, is_inherited in grants
        if (place in ancestors if is_inherited else place == target)
    )


def with_implied(
    roles: Iterable[str], implied_by: Callable[[str], Iterable[str]]
) -> frozenset[str]:
    """Return roles and all roles that they imply, directly or indirectly.

    Args:
        roles: ids.
        implied_by: returns the roles that a role directly implies.
    """
    closure = set(roles)
    waiting = list(closure)
    while waiting:
        for role in implied_by(waiting.pop()):
            if role not in closure:
                closure.add(role)
                waiting.append(role)
    return frozenset(closure)
