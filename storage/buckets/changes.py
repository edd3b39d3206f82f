"""Applies the flags of `atoll bucket create` and `set`, and says first what cannot be undone."""

from __future__ import annotations

import re
from dataclasses import dataclass

from atoll.errors import OperatorError
from storage.buckets.access import set_access
from storage.buckets.administration import Retention, read_retention, set_quota, set_retention
from storage.buckets.bucket import Bucket
from storage.buckets.connection import Connection
from storage.buckets.keep_deleted import keep_deleted, read_protection, set_versioning


@dataclass(frozen=True, slots=True)
class Changes:
    """The settings to change; None leaves one as it is.

    Attributes:
        quota_bytes: 0 for no quota.
        keep_deleted_days: 0 for no limit.
    """

    access: str | None = None
    quota_bytes: int | None = None
    is_versioned: bool | None = None
    keep_deleted_days: int | None = None
    retention: Retention | None = None

    @classmethod
    def parse(
        cls,
        access: str | None,
        quota: int | None,
        versioning: str | None,
        keep_deleted: str | None,
        retention: str | None,
    ) -> Changes:
        """Return the changes that flags ask for; raises `OperatorError`."""
        days = None
        if keep_deleted not in (None, "off"):
            days = 0 if keep_deleted == "forever" else _days(keep_deleted, "forever or off")
        lock = None if retention is None else _retention(retention)
        states = {flag != "off" for flag in (versioning, keep_deleted) if flag}
        states |= {True} if lock and lock.mode else set()
        if len(states) > 1:
            raise OperatorError(
                "--keep-deleted and --retention need versioning; the flags conflict"
            )
        return cls(access, quota, next(iter(states), None), days, lock)

    def lock_warnings(self) -> list[str]:
        """Return what cannot be undone, in any bucket."""
        if not (self.retention and self.retention.mode):
            return []
        mode, days = self.retention
        who = "Nobody" if mode == "COMPLIANCE" else "Only users who may bypass governance"
        effect = f"{who} can remove a new version within {days} days."
        return [f"Object lock and versioning can never be turned off again. {effect}"]

    async def warnings(self, bucket: Bucket) -> list[str]:
        """Return what cannot be undone in an existing bucket."""
        days, warnings = self.keep_deleted_days, self.lock_warnings()
        if days and (await read_protection(bucket)).is_shortened_by(days):
            warnings.append(
                f"Versions in {bucket.name} that were deleted or overwritten more than {days} days "
                "ago will be removed for good."
            )
        return warnings

    async def apply(self, connection: Connection, bucket: Bucket) -> None:
        """Change a bucket; it is opened to the public last. On cancel: repeat it."""
        if self.keep_deleted_days is not None:
            await keep_deleted(bucket, self.keep_deleted_days or None)
        elif self.is_versioned is not None:
            await set_versioning(bucket, is_on=self.is_versioned)
        if self.retention and (self.retention.mode or await read_retention(bucket)):
            await set_retention(bucket, self.retention)
        if self.quota_bytes is not None:
            await set_quota(connection, bucket, self.quota_bytes)
        if self.access is not None:
            await set_access(bucket, self.access)


def _retention(text: str) -> Retention:
    if text == "off":
        return Retention()
    mode, _, period = text.partition(":")
    if mode.lower() not in ("governance", "compliance"):
        raise OperatorError(
            f"{text!r} is not a retention; use governance:30d, compliance:30d or off"
        )
    return Retention(mode.upper(), _days(period, "after the mode and a colon"))


def _days(text: str, hint: str) -> int:
    match = re.fullmatch(r"([0-9]{1,5})d", text)
    if not match or not 1 <= int(match[1]) <= 36_500:
        raise OperatorError(f"{text!r} is not a period; use whole days from 1d to 36500d, {hint}")
    return int(match[1])
