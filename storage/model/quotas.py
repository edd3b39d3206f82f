"""Quotas in metadata, and how much of the rest of a quota a process may take. Pure.

Names and meaning are those of Swift's container_quotas and account_quotas. As there, a value that
is not a number sets no limit.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

CONTAINER_BYTES: Final = "x-container-meta-quota-bytes"
CONTAINER_OBJECTS: Final = "x-container-meta-quota-count"
ACCOUNT_QUOTAS: Final = "x-account-quota-"
ACCOUNT_BYTES: Final = "x-account-quota-bytes"
ACCOUNT_OBJECTS: Final = "x-account-quota-count"
OF_POLICY: Final = "-policy-"
"""Separates the name of an account's quota from the number of the storage policy it is for."""

SHARE: Final = 16
"""A process takes in advance at most this fraction (1/16) of what is left."""
_UNLIMITED: Final = 1 << 62


@dataclass(frozen=True, slots=True)
class Amount:
    """An amount of storage.

    Attributes:
        size_bytes: the size of all objects together.
        objects: number of objects.
    """

    size_bytes: int = 0
    objects: int = 0

    def __add__(self, other: Amount) -> Amount:
        return Amount(self.size_bytes + other.size_bytes, self.objects + other.objects)

    def __sub__(self, other: Amount) -> Amount:
        return Amount(self.size_bytes - other.size_bytes, self.objects - other.objects)

    def fits(self, room: Amount) -> bool:
        """Tell whether this amount fits into some room."""
        return self.size_bytes <= room.size_bytes and self.objects <= room.objects

    def at_most(self, other: Amount) -> Amount:
        """Return the smaller value of each field."""
        return Amount(min(self.size_bytes, other.size_bytes), min(self.objects, other.objects))

    def at_least(self, other: Amount) -> Amount:
        """Return the greater value of each field."""
        return Amount(max(self.size_bytes, other.size_bytes), max(self.objects, other.objects))


NOTHING: Final = Amount()
UNLIMITED: Final = Amount(_UNLIMITED, _UNLIMITED)
_AHEAD_MAX: Final = Amount(256 * 1024**2, 1000)


class Scope(NamedTuple):
    """What a quota applies to: a container, an account, or an account's objects of one policy.

    Attributes:
        account: storage account.
        container: name of the container; empty for the account.
        policy: number of the storage policy; None for all.
    """

    account: str
    container: str = ""
    policy: int | None = None

    @property
    def path(self) -> str:
        """A name that is unique among all scopes."""
        if self.policy is not None:
            return f"{self.account}//{self.policy}"
        return f"{self.account}/{self.container}"


def container_limit(values: Mapping[str, str]) -> Amount:
    """Return the quota from a container's metadata."""
    return _limit(values, CONTAINER_BYTES, CONTAINER_OBJECTS)


def account_limit(values: Mapping[str, str], policy: int | None = None) -> Amount:
    """Return the quota of an account, or of one of its storage policies, from its metadata."""
    ending = "" if policy is None else f"{OF_POLICY}{policy}"
    return _limit(values, ACCOUNT_BYTES + ending, ACCOUNT_OBJECTS + ending)


def _limit(values: Mapping[str, str], name_of_bytes: str, name_of_objects: str) -> Amount:
    return Amount(_number(values.get(name_of_bytes)), _number(values.get(name_of_objects)))


def _number(value: str | None) -> int:
    if value is None or not (value.isascii() and value.isdigit()):
        return _UNLIMITED
    return min(int(value), _UNLIMITED)


def grant(room: Amount, need: Amount, at_hand: Amount) -> Amount | None:
    """Decide how much of the rest of a quota a process gets.

    It gets more than it needs, for later writes, while that is a small part of the rest. Close to
    the limit it gets exactly what it needs.

    Args:
        room: what is left of the quota; below 0 if the quota is exceeded.
        need: the minimum that the process needs.
        at_hand: what it has besides.

    Returns:
        At least what the process needs; None if that does not fit.
    """
    if not need.fits(room):
        return None
    share = Amount(room.size_bytes // SHARE, room.objects // SHARE).at_most(_AHEAD_MAX)
    return need.at_least(share - at_hand)
