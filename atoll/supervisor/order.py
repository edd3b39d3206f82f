"""Decides in which order role instances start and stop, without any I/O."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence

from atoll.invariant import invariant
from atoll.roles import RoleInstance
from atoll.supervisor.policy import OVER, InstanceState, Phase

START_DEATHS_MAX = 5


def check_instances(instances: Sequence[RoleInstance]) -> None:
    """Check that names are unique, and that each instance comes only after earlier ones.

    Raises:
        InvariantError: a layer's bootstrap contradicts itself.
    """
    seen: set[str] = set()
    for instance in instances:
        invariant(instance.name not in seen, "a name is used once", name=instance.name)
        unknown = set(instance.after) - seen
        invariant(not unknown, "an instance comes after listed ones", unknown=sorted(unknown))
        seen.add(instance.name)


def may_enter(instance: RoleInstance, lives: Mapping[str, InstanceState]) -> bool:
    """Return whether an instance may enter its ``main``.

    It may once every instance before it has been ready or has failed once. So one broken disk does
    not keep the other disks from being served.
    """
    return all(lives[name].tried for name in instance.after)


def may_stop(
    instance: RoleInstance, instances: Iterable[RoleInstance], lives: Mapping[str, InstanceState]
) -> bool:
    """Return whether all instances that come after this one have stopped."""
    return all(
        lives[other.name].phase in OVER for other in instances if instance.name in other.after
    )


def is_up(instances: Iterable[RoleInstance], lives: Mapping[str, InstanceState]) -> bool:
    """Return whether the cloud serves: all instances were tried, and each needed role has one."""
    instances = list(instances)
    running = {one.role for one in instances if lives[one.name].serves}
    needed = {one.role for one in instances if one.is_missed}
    return all(life.tried for life in lives.values()) and running >= needed


def missing_roles(
    instances: Iterable[RoleInstance], lives: Mapping[str, InstanceState]
) -> list[str]:
    """Return the needed roles of which no instance runs."""
    needed = [one for one in instances if one.is_missed]
    running = {one.role for one in needed if lives[one.name].serves}
    return sorted({one.role for one in needed} - running)


def serves_in_part(instances: Iterable[RoleInstance], lives: Mapping[str, InstanceState]) -> bool:
    """Return whether the needed roles that must not be late serve, and there are such roles."""
    prompt = [one for one in instances if one.is_missed and not one.may_be_late]
    running = {one.role for one in prompt if lives[one.name].serves}
    return bool(prompt) and running == {one.role for one in prompt}


def lost_role(instances: Iterable[RoleInstance], lives: Mapping[str, InstanceState]) -> str | None:
    """Return a needed role whose instances have all refused to serve, or None."""
    return _role_of_which_all(instances, lives, lambda life: life.phase is Phase.REFUSED)


def hopeless_role(
    instances: Iterable[RoleInstance], lives: Mapping[str, InstanceState]
) -> str | None:
    """Return a needed role whose instances all keep crashing, or None.

    Used while a cloud starts.
    """
    return _role_of_which_all(instances, lives, lambda life: life.deaths_in_row >= START_DEATHS_MAX)


def _role_of_which_all(
    instances: Iterable[RoleInstance],
    lives: Mapping[str, InstanceState],
    condition: Callable[[InstanceState], bool],
) -> str | None:
    all_do: dict[str, bool] = {}
    for one in instances:
        does = one.is_missed and condition(lives[one.name])
        all_do[one.role] = all_do.get(one.role, True) and does
    return next((role for role, do in all_do.items() if do), None)
