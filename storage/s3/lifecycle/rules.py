"""Lifecycle rules, and the decision which actions are due.

No I/O. Source: "Managing the lifecycle of objects" in the Amazon S3 User Guide. Times are in
seconds since 1970. An action after some days is due at the first midnight (UTC) after these days.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Mapping
from typing import Final, NamedTuple

CLASSES_BY_COLDNESS: Final = (
    "STANDARD_IA",
    "INTELLIGENT_TIERING",
    "ONEZONE_IA",
    "GLACIER_IR",
    "GLACIER",
    "DEEP_ARCHIVE",
)
"""The targets of transitions. An object moves only to a later one; other classes come first."""
MINIMUM: Final = "x-s3-lifecycle-minimum"
"""Key in a bucket's metadata: which objects are too small for transitions."""
MINIMUMS: Final = ("all_storage_classes_128K", "varies_by_storage_class")
"""Its values, the default first. With the second, objects of any size move to the archives."""
TRANSITION_SIZE_BYTES_MIN: Final = 128 * 1024
_ARCHIVES: Final = ("GLACIER", "DEEP_ARCHIVE")
_UNSUPPORTED: Final = ("ONEZONE_IA", "GLACIER_IR")
"""The only pair of a warmer and a colder class between which S3 moves no objects."""


class Filter(NamedTuple):
    """Selects the objects of a rule.

    Attributes:
        prefix: the objects' names begin with it.
        tags: the objects have all of these tags.
        size_over: the objects are larger than this, in bytes.
        size_under: the objects are smaller than this, in bytes; None for no limit.
    """

    prefix: str = ""
    tags: tuple[tuple[str, str], ...] = ()
    size_over: int = -1
    size_under: int | None = None

    @property
    def has_size(self) -> bool:
        """Whether it selects by size."""
        return self.size_over >= 0 or self.size_under is not None

    def admits(self, name: str, size_bytes: int) -> bool:
        """Tell whether an object matches by name and size."""
        return (
            name.startswith(self.prefix)
            and size_bytes > self.size_over
            and (self.size_under is None or size_bytes < self.size_under)
        )

    def admits_tags(self, tags: Mapping[str, str]) -> bool:
        """Tell whether an object matches by its tags."""
        return all(tags.get(key) == value for key, value in self.tags)


class Transition(NamedTuple):
    """A move to another storage class.

    Attributes:
        days: so many days after the version was written or, if it is noncurrent, replaced.
        at_s: on this date instead, whatever the version's age.
        noncurrent_kept: so many of the newest noncurrent versions are not moved.
    """

    storage_class: str
    days: int = 0
    at_s: int | None = None
    noncurrent_kept: int = 0


class Rule(NamedTuple):
    """A rule.

    Attributes:
        id: the rule's id.
        is_enabled: whether the rule is applied.
        filter: selects the objects.
        days: the current version expires after so many days.
        at_s: date on which the current version expires, whatever its age.
        expires_markers: whether a delete marker is removed if it is the only version.
        noncurrent_days: a noncurrent version is removed so many days after it was replaced.
        noncurrent_kept: so many of the newest noncurrent versions are always kept. Without
            `noncurrent_days`, all older ones are removed at once, as at MinIO.
        abort_days: an incomplete upload is aborted after so many days.
        transitions: of the current version.
        noncurrent_transitions: of noncurrent versions.
    """

    id: str
    is_enabled: bool
    filter: Filter
    days: int | None = None
    at_s: int | None = None
    expires_markers: bool = False
    noncurrent_days: int | None = None
    noncurrent_kept: int = 0
    abort_days: int | None = None
    transitions: tuple[Transition, ...] = ()
    noncurrent_transitions: tuple[Transition, ...] = ()

    @property
    def only_counts_versions(self) -> bool:
        """Whether it removes noncurrent versions by their number, whatever their age."""
        return self.noncurrent_days is None and self.noncurrent_kept > 0

    def expires_s(self, created_s: float, day_s: float) -> float | None:
        """Return when a current version expires, given its creation time; None for never."""
        if self.at_s is not None:
            return self.at_s
        return None if self.days is None else due_s(created_s, self.days, day_s)


class Version(NamedTuple):
    """A version from a listing of versions, with its position among the versions of its name.

    Attributes:
        name: the object's name.
        created_s: when it was written.
        size_bytes: its size.
        is_marker: whether it is a delete marker.
        replaced_s: when its successor was written; None for the current version.
        newer_noncurrent: the number of newer noncurrent versions of its name.
        is_alone: whether it is the only version of its name.
        tags: its tags; None if they are unknown. Rules that depend on tags are then skipped.
    """

    name: str
    created_s: float
    size_bytes: int = 0
    is_marker: bool = False
    replaced_s: float | None = None
    newer_noncurrent: int = 0
    is_alone: bool = True
    tags: Mapping[str, str] | None = None
    storage_class: str = "STANDARD"


class Calendar(NamedTuple):
    """The current time, and the length of a day.

    Attributes:
        now_s: the current time.
        day_s: 86,400, or less for trying out rules.
    """

    now_s: float
    day_s: float


def due_s(since_s: float, days: int, day_s: float) -> float:
    """Return when an action after some days is due."""
    return math.ceil((since_s + days * day_s) / day_s) * day_s


def rule_that_ends(rules: Iterable[Rule], version: Version, calendar: Calendar) -> Rule | None:
    """Return a rule by which a version must be removed now, or None.

    A current version is deleted as by a client. A noncurrent version and a delete marker are
    removed for good.
    """
    for rule in rules:
        if rule.is_enabled and _is_meant(rule.filter, version) and _ends(rule, version, calendar):
            return rule
    return None


def due_class(
    rules: Iterable[Rule],
    version: Version,
    calendar: Calendar,
    classes: Collection[str],
    minimum: str,
) -> str | None:
    """Return the coldest storage class that a version must move to now, or None.

    Args:
        classes: the classes that have a storage policy; transitions to others are ignored.
        minimum: one of `MINIMUMS`. It applies to rules that do not select by size themselves.
    """
    is_current, is_small = (
        version.replaced_s is None,
        version.size_bytes < TRANSITION_SIZE_BYTES_MIN,
    )
    for_small = () if minimum == MINIMUMS[0] else _ARCHIVES
    due = [
        one.storage_class
        for rule in rules
        if rule.is_enabled and not version.is_marker and _is_meant(rule.filter, version)
        for one in (rule.transitions if is_current else rule.noncurrent_transitions)
        if one.storage_class in classes
        and _coldness(one.storage_class) > _coldness(version.storage_class)
        and (version.storage_class, one.storage_class) != _UNSUPPORTED
        and (not is_small or rule.filter.has_size or one.storage_class in for_small)
        and _is_due(one, version, calendar)
    ]
    return max(due, key=_coldness, default=None)


def _coldness(storage_class: str) -> int:
    return CLASSES_BY_COLDNESS.index(storage_class) if storage_class in CLASSES_BY_COLDNESS else -1


def _is_due(transition: Transition, version: Version, calendar: Calendar) -> bool:
    if transition.at_s is not None:
        return transition.at_s <= calendar.now_s
    since_s = version.created_s if version.replaced_s is None else version.replaced_s
    return (
        version.newer_noncurrent >= transition.noncurrent_kept
        and due_s(since_s, transition.days, calendar.day_s) <= calendar.now_s
    )


def rules_on_tags(rules: Iterable[Rule], version: Version) -> list[Rule]:
    """Return the rules that depend on the tags of a version, which are not known yet."""
    return [
        rule
        for rule in rules
        if rule.is_enabled
        and rule.filter.tags
        and rule.filter.admits(version.name, version.size_bytes)
    ]


def expiry_of(rules: Iterable[Rule], version: Version, day_s: float) -> tuple[float, Rule] | None:
    """Return the earliest time at which a current version expires, and the rule."""
    dates = [
        (expires_s, rule)
        for rule in rules
        if rule.is_enabled
        and _is_meant(rule.filter, version)
        and (expires_s := rule.expires_s(version.created_s, day_s)) is not None
    ]
    return min(dates, key=lambda date: date[0], default=None)


def _is_meant(filter_: Filter, version: Version) -> bool:
    if version.is_marker:  # markers have no size and no tags
        has_more = filter_.tags or filter_.has_size
        return not has_more and version.name.startswith(filter_.prefix)
    if not filter_.admits(version.name, version.size_bytes):
        return False
    if not filter_.tags:
        return True
    return version.tags is not None and filter_.admits_tags(version.tags)


def _ends(rule: Rule, version: Version, calendar: Calendar) -> bool:
    now_s, day_s = calendar
    if version.replaced_s is not None:
        if version.newer_noncurrent < rule.noncurrent_kept:
            return False
        if rule.noncurrent_days is None:
            return rule.only_counts_versions
        return due_s(version.replaced_s, rule.noncurrent_days, day_s) <= now_s
    if version.is_marker and not version.is_alone:
        return False
    if version.is_marker and rule.expires_markers:
        return True
    expires_s = rule.expires_s(version.created_s, day_s)
    return expires_s is not None and expires_s <= now_s
