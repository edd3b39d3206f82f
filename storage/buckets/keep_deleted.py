"""Keeps a bucket's deleted and overwritten objects for some days, by versioning and one rule."""

from __future__ import annotations

import math
from typing import Final, NamedTuple

from atoll.aws.xml import content_of, document
from storage.buckets.bucket import Bucket, root_of
from storage.s3.lifecycle.document import ROOT, parse_lifecycle
from storage.s3.lifecycle.keep_deleted import RULE_ID, keep_deleted_rule
from storage.s3.lifecycle.rules import Filter, Rule

ENABLED: Final = "Enabled"
SUSPENDED: Final = "Suspended"
_MINIMUM: Final = "x-amz-transition-default-minimum-object-size"


class Protection(NamedTuple):
    """What a bucket does with deleted and overwritten objects.

    Attributes:
        versioning: `ENABLED` or `SUSPENDED`; empty if it was never enabled.
        rules: the enabled lifecycle rules.
    """

    versioning: str
    rules: tuple[Rule, ...]

    @property
    def is_on(self) -> bool:
        """Whether an object that is deleted now is kept."""
        return self.versioning == ENABLED

    @property
    def days(self) -> int | None:
        """How long old versions are kept; None for no limit. See also `shorter_rules`."""
        return next((rule.noncurrent_days for rule in self.rules if rule.id == RULE_ID), None)

    @property
    def shorter_rules(self) -> list[str]:
        """The IDs of the bucket's other rules that may remove old versions before `days`."""
        return [
            rule.id
            for rule in self.rules
            if (rule.noncurrent_days or rule.noncurrent_kept)
            and (self.days is None or (rule.noncurrent_days or 0) < self.days)
        ]

    def is_shortened_by(self, days: int | None) -> bool:
        """Return whether a new period may remove existing versions earlier; ask the user first."""
        if days is None or not self.versioning:
            return False
        # A client may have edited the rule, so that it spares versions which the new one does not.
        return not any(
            rule.id == RULE_ID
            and rule.filter == Filter()
            and not rule.noncurrent_kept
            and (rule.noncurrent_days or math.inf) <= days
            for rule in self.rules
        )


async def read_protection(bucket: Bucket) -> Protection:
    """Return a bucket's protection."""
    versioning = await bucket.request("GET", query={"versioning": ""})
    lifecycle = await bucket.subresource("lifecycle")
    rules = () if lifecycle is None else parse_lifecycle(lifecycle.body)
    status = root_of(versioning, "VersioningConfiguration").value("Status") or ""
    return Protection(status, tuple(rule for rule in rules if rule.is_enabled))


async def keep_deleted(bucket: Bucket, days: int | None) -> None:
    """Keep old versions for some days, or without a limit. On cancel: repeat it.

    The bucket's other lifecycle rules stay. S3 can only replace all rules at once, so a rule that
    another client adds between the two requests is lost.
    """
    stored = await bucket.subresource("lifecycle")
    before = [] if stored is None else root_of(stored, ROOT).children
    rules = [content_of(rule) for rule in before if rule.value("ID") != RULE_ID]
    if days is not None:
        rules.append(keep_deleted_rule(days))
    if rules:
        headers = {_MINIMUM: stored.headers[_MINIMUM]} if stored else {}
        body = document(ROOT, [("Rule", rule) for rule in rules])
        await bucket.request("PUT", query={"lifecycle": ""}, headers=headers, body=body)
    elif before:
        await bucket.request("DELETE", query={"lifecycle": ""})
    await set_versioning(bucket, is_on=True)


async def set_versioning(bucket: Bucket, *, is_on: bool) -> None:
    """Enable or suspend versioning. Existing versions stay until a lifecycle rule removes them."""
    stored = await bucket.request("GET", query={"versioning": ""})
    if is_on != (root_of(stored, "VersioningConfiguration").value("Status") == ENABLED):
        body = document("VersioningConfiguration", [("Status", ENABLED if is_on else SUSPENDED)])
        await bucket.request("PUT", query={"versioning": ""}, body=body)
