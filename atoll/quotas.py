"""Checks requests against a project's quotas.

Identity stores the limits of all services. Each service counts its own usage, in the transaction
that adds to it, and words the error as its API does.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final, TypeAlias

from atoll.failures import Failure

UNLIMITED: Final = -1
_UNBOUNDED: Final = 2**62

Limits: TypeAlias = Mapping[str, int]
"""Limits by resource name. A resource that is missing is unlimited."""
OverQuota: TypeAlias = Callable[[str, int, int, int], Failure]
"""Builds an API's error from the resource's name, the amounts requested and used, and the limit."""


def limit_of(limits: Limits, name: str) -> int:
    """Return the limit of a resource, or `UNLIMITED`."""
    return limits.get(name, UNLIMITED)


def remaining(limit: int, used: int) -> int:
    """Return how much of a limit is left: negative if it is exceeded, huge if it is unlimited."""
    return _UNBOUNDED if limit < 0 else limit - used


def admit(
    limits: Limits,
    each: Mapping[str, int],
    usage: Callable[[], Mapping[str, int]],
    error: OverQuota,
    *,
    least: int = 1,
    most: int = 1,
) -> int:
    """Return how many items, between `least` and `most`, fit into the limits.

    Args:
        limits: the project's limits.
        each: how much one item takes of each resource. Amounts up to zero always fit.
        usage: counts what is used now. It is called at most once, and only if a limit applies.
        error: returns the error to raise if fewer than `least` items fit.
        least: the number of items that are required.
        most: the number of items that are requested.
    """
    limited = [name for name in each if each[name] > 0 and limit_of(limits, name) >= 0]
    used = usage() if limited else {}
    for name in limited:
        most = min(most, remaining(limits[name], used[name]) // each[name])
        if most < least:
            raise error(name, each[name] * least, used[name], limits[name])
    return most


def check_quota(
    limits: Limits, name: str, count: Callable[[], int], error: OverQuota, amount: int = 1
) -> None:
    """Raise `error` unless an amount of one resource fits beside what `count` returns."""
    admit(limits, {name: amount}, lambda: {name: count()}, error)


def below_usage(limits: Limits, used: Mapping[str, int]) -> list[str]:
    """Return the resources whose usage exceeds the limits that an operator is about to set."""
    return [name for name in used if remaining(limit_of(limits, name), used[name]) < 0]
