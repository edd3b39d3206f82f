"""Effective role assignments: resolves groups, inheritance and implied roles.

It does no I/O: functions passed in return the members of a group, the projects below a target, and
implied roles.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple


class Assignment(NamedTuple):
    """A role that a user or group has on a target.

    Attributes:
        role_id: the role.
        target: the target, in the format of `identity.rbac.roles`.
        user_id: the user, unless a group has the role.
        group_id: the group, unless a user has the role.
        is_inherited: whether it holds below the target instead of on it.
        by_group: the group through which the user has it, if any.
        by_target: the higher target that it is inherited from, if any.
        by_role: the role that implies it, if any.
    """

    role_id: str
    target: str
    user_id: str = ""
    group_id: str = ""
    is_inherited: bool = False
    by_group: str = ""
    by_target: str = ""
    by_role: str = ""


class Lookups(NamedTuple):
    """The look-ups needed to resolve assignments.

    Attributes:
        members: returns the ids of a group's users.
        below: returns all project targets below a target.
        implied_by: returns the roles that a role directly implies.
    """

    members: Callable[[str], Iterable[str]]
    below: Callable[[str], Iterable[str]]
    implied_by: Callable[[str], Iterable[str]]


def expand(granted: Iterable[Assignment], lookups: Lookups) -> list[Assignment]:
    """Return the effective assignments: users and the targets on which their roles hold."""
    found: dict[Assignment, None] = {}  # used as an ordered set
    for one in granted:
        for by_user in _by_user(one, lookups):
            for in_place in _in_place(by_user, lookups):
                for effective in _with_implied(in_place, lookups):
                    found.setdefault(effective)
    return list(found)


def _by_user(one: Assignment, facts: Lookups) -> Iterator[Assignment]:
    if not one.group_id:
        yield one
        return
    for user_id in facts.members(one.group_id):
        yield one._replace(user_id=user_id, group_id="", by_group=one.group_id)


def _in_place(one: Assignment, facts: Lookups) -> Iterator[Assignment]:
    if not one.is_inherited:
        yield one
        return
    for target in facts.below(one.target):
        yield one._replace(target=target, is_inherited=False, by_target=one.target)


def _with_implied(one: Assignment, facts: Lookups) -> Iterator[Assignment]:
    seen = {one.role_id}
    waiting = [one]
    while waiting:
        current = waiting.pop()
        yield current
        for role_id in facts.implied_by(current.role_id):
            if role_id not in seen:
                seen.add(role_id)
                waiting.append(one._replace(role_id=role_id, by_role=current.role_id))
