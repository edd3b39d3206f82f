"""Checks that the transitions of a lifecycle rule agree with each other and with its expiration.

Source: "Transitioning objects using Amazon S3 Lifecycle" in the Amazon S3 User Guide.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import pairwise

from storage.model.policies import Policies
from storage.s3.errors import S3Error
from storage.s3.lifecycle.rules import CLASSES_BY_COLDNESS, Rule, Transition

INFREQUENT_DAYS_MIN = 30
"""How old an object must be to enter a class for infrequent access, and how long it stays there."""
_INFREQUENT = ("STANDARD_IA", "ONEZONE_IA")


def check_transitions(rule: Rule) -> None:
    """Check the transitions of a rule.

    Raises:
        S3Error: InvalidArgument or InvalidRequest.
    """
    by_date = {one.at_s is not None for one in rule.transitions}
    if rule.days is not None or rule.at_s is not None:
        by_date.add(rule.at_s is not None)
    if len(by_date) > 1:
        message = "Found mixed 'Date' and 'Days' based Expiration and Transition actions in a rule"
        raise S3Error("InvalidRequest", message)
    if True in by_date:
        _check(rule.transitions, "Transition", "Date", rule.at_s and rule.at_s // 86_400)
    else:
        _check(rule.transitions, "Transition", "Days", rule.days)
    action = "NoncurrentVersionTransition"
    _check(rule.noncurrent_transitions, action, "NoncurrentDays", rule.noncurrent_days)


def _check(transitions: Sequence[Transition], action: str, field: str, expiry: int | None) -> None:
    """Check the transitions of one kind; `expiry` is in days, like the result of `_day`."""
    if len({one.storage_class for one in transitions}) < len(transitions):
        message = f"'StorageClass' must be different for '{action}' actions in same 'Rule'"
        raise S3Error("InvalidRequest", message)
    for one in transitions:
        if one.storage_class in _INFREQUENT and _day(one) < INFREQUENT_DAYS_MIN:
            raise S3Error(
                "InvalidArgument",
                f"'{field}' in {action} action must be greater than or equal to "
                f"{INFREQUENT_DAYS_MIN} for storageClass '{one.storage_class}'",
            )
        if expiry is not None and expiry <= _day(one):
            raise S3Error(
                "InvalidArgument",
                f"'{field}' in the {action.replace('Transition', 'Expiration')} action must be "
                f"greater than '{field}' in the {action} action",
            )
    ordered = sorted(transitions, key=lambda one: CLASSES_BY_COLDNESS.index(one.storage_class))
    for warmer, colder in pairwise(ordered):
        gap = INFREQUENT_DAYS_MIN if warmer.storage_class in _INFREQUENT else 1
        if _day(colder) < _day(warmer) + gap:
            later = "greater than" if gap == 1 else f"{gap} days more than"
            raise S3Error(
                "InvalidArgument",
                f"'{field}' in the '{action}' action for StorageClass '{colder.storage_class}' "
                f"must be {later} '{field}' in the '{action}' action for StorageClass "
                f"'{warmer.storage_class}'",
            )


def _day(transition: Transition) -> int:
    """Return a transition's number of days, or its date in days since 1970."""
    return transition.days if transition.at_s is None else transition.at_s // 86_400


def check_mapped(rules: Iterable[Rule], policies: Policies) -> None:
    """Check that a storage policy exists for each storage class that rules move objects to.

    Raises:
        S3Error: InvalidStorageClass.
    """
    for rule in rules:
        for one in (*rule.transitions, *rule.noncurrent_transitions):
            if policies.tier_of(one.storage_class) is None:
                message = (
                    f"No storage policy stores the storage class {one.storage_class}; an operator "
                    "can map it with: atoll policy set NAME --storage-classes CLASS"
                )
                raise S3Error(
                    "InvalidStorageClass", message, StorageClassRequested=one.storage_class
                )
