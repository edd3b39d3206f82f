"""Decides from an object's versions what it was at some time. No I/O.

A removed version leaves no trace in a listing, so an object whose old version has expired looks
like one that was created later. So the decision also asks whether a version could be missing.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import Final, NamedTuple

from atoll.aws.s3_client import ListedObject
from storage.s3.lifecycle.rules import Calendar, Filter, Rule, Version, due_s, rule_that_ends

_EXPIRED: Final = "Its version of that time may have expired."
_UNVERSIONED: Final = "Versioning was not enabled for all the time since."
_ONLY_DELETION: Final = "It was deleted, and no earlier version is left."


class Action(StrEnum):
    """What returns an object to its earlier state."""

    NONE = "unchanged"
    RESTORE = "restore"
    DELETE = "delete"
    SKIP = "skip"


@dataclass(slots=True)
class History:
    """What matters about an object's versions; its size does not depend on their number.

    Attributes:
        then: the newest version or delete marker that is not later than the time.
        successor: the oldest one that is later.
        successor_replaced_ms: when the successor was itself replaced; None if it is current.
        later: how many are later.
        has_later_null: whether one of those is the null version, which replaces its predecessor.
    """

    current: ListedObject
    then: ListedObject | None = None
    successor: ListedObject | None = None
    successor_replaced_ms: int | None = None
    later: int = 0
    has_later_null: bool = False

    def add(self, version: ListedObject, time_ms: int) -> None:
        """Take the next older version. The listing's order decides between equal times."""
        if self.then is not None:
            return
        if version.modified_ms <= time_ms:
            self.then = version
        else:
            self.successor_replaced_ms = self.successor.modified_ms if self.successor else None
            self.successor = version
            self.later += 1
            self.has_later_null |= version.version_id == "null"

    @property
    def action(self) -> Action:
        """What restores the object, provided that no version is missing."""
        if self.then is None or self.then.is_delete_marker:
            return Action.NONE if self.current.is_delete_marker else Action.DELETE
        return Action.NONE if self.successor is None else Action.RESTORE


class Expiry(NamedTuple):
    """What may have removed versions of a bucket. Times are the store's.

    Attributes:
        rules: the enabled lifecycle rules.
        day_s: the length of a day in them.
        has_locks: whether the bucket has object lock.
    """

    now_ms: int
    rules: tuple[Rule, ...] = ()
    day_s: float = 86_400.0
    versioning_changed_ms: int = 0
    lifecycle_changed_ms: int = 0
    has_locks: bool = False

    def gap_in(self, history: History, time_ms: int) -> str:
        """Return why an object's version of some time may be missing; empty if it is not."""
        successor = history.successor
        if successor is None:
            return ""
        if history.has_later_null:
            return _UNVERSIONED
        missing = Version(
            successor.key,
            time_ms / 1000,
            replaced_s=successor.modified_ms / 1000,
            newer_noncurrent=history.later - 1,
        )
        if history.then is not None:
            # Versions expire in order, unless a filter or a lock has spared the older one.
            selective = [rule for rule in self.rules if self.has_locks or _is_selective(rule)]
            return _EXPIRED if self._may_remove(selective, missing) else ""
        if self.versioning_changed_ms > time_ms:
            return _UNVERSIONED
        if (
            self._may_remove(list(self.rules), missing)
            or self._had_other_rules(successor.modified_ms)
            or self._may_have_counted(history)
        ):
            return _EXPIRED
        return _ONLY_DELETION if successor.is_delete_marker else ""

    def may_have_forgotten(self, time_ms: int, prefix: str) -> bool:
        """Return whether objects of some time may be gone with all their versions and markers."""
        return (
            self.versioning_changed_ms > time_ms
            or self._had_other_rules(time_ms)
            or any(
                self._may_remove([rule], Version(name, 0, replaced_s=time_ms / 1000))
                for rule in self.rules
                if (name := max(prefix, rule.filter.prefix, key=len)).startswith(prefix)
            )
        )

    def limits_versions(self, prefix: str) -> bool:
        """Return whether a new version under a prefix may cause the removal of an old one."""
        return any(
            rule.filter.prefix.startswith(prefix) or prefix.startswith(rule.filter.prefix)
            for rule in self.rules
            if rule.noncurrent_kept
        )

    def _may_remove(self, rules: list[Rule], version: Version) -> bool:
        """Apply rules to a version whose size and tags are unknown."""
        widened = (rule._replace(filter=Filter(rule.filter.prefix)) for rule in rules)
        return (
            rule_that_ends(widened, version, Calendar(self.now_ms / 1000, self.day_s)) is not None
        )

    def _had_other_rules(self, replaced_ms: int) -> bool:
        """Return whether former rules, which are unknown, had time to remove a replaced version."""
        return due_s(replaced_ms / 1000, 1, self.day_s) <= self.lifecycle_changed_ms / 1000

    def _may_have_counted(self, history: History) -> bool:
        """Return whether a former rule on the number of versions could remove an older version.

        Such a rule acts at once, but keeps at least the newest noncurrent version.
        """
        replaced_ms = history.successor_replaced_ms
        return replaced_ms is not None and replaced_ms <= self.lifecycle_changed_ms


def _is_selective(rule: Rule) -> bool:
    return bool(rule.filter.tags) or rule.filter.has_size
