"""Targets, schedules and retention, and when a backup is due or late. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Final

from storage.volume.model import CINDER_POOL

HOUR_S: Final = 3600
DAY_S: Final = 24 * HOUR_S
WEEK_S: Final = 7 * DAY_S
GRACE_S_MIN, GRACE_S_MAX = 300, 6 * HOUR_S
RETRY_S_MIN, RETRY_S_MAX = 30, 900
_MONDAY_S: Final = 4 * DAY_S
"""The first Monday of 1970. Periods are counted from it, so that weeks start on Mondays."""
_TIME_FORMAT: Final = "%Y%m%dT%H%M%SZ"


def time_name(time_s: int) -> str:
    """Return the name of a backup that starts at a time. Names sort as their times do."""
    return datetime.fromtimestamp(time_s, UTC).strftime(_TIME_FORMAT)


def time_of(name: str) -> int:
    """Return the time in a backup's name; raises ValueError if there is none."""
    return int(datetime.strptime(name, _TIME_FORMAT).replace(tzinfo=UTC).timestamp())


def _period_start(time_s: int, period_s: int) -> int:
    return time_s - (time_s - _MONDAY_S) % period_s


@dataclass(frozen=True, slots=True)
class BackupRetention:
    """How many backups are kept: the last ones, and the newest of each hour, day and week in UTC.

    Only periods that have a backup count, so an outage does not shorten the history.
    """

    last: int = 0
    hourly: int = 0
    daily: int = 0
    weekly: int = 0

    def __str__(self) -> str:
        counts = (self.last, self.hourly, self.daily, self.weekly)
        rules = zip(counts, ("last", "hourly", "daily", "weekly"), strict=True)
        return ", ".join(f"{count} {rule}" for count, rule in rules if count)

    @property
    def interval_s(self) -> int:
        """The longest interval between backups that fills each period."""
        return HOUR_S if self.hourly else WEEK_S if self.weekly and not self.daily else DAY_S

    def kept(self, names: Iterable[str]) -> set[str]:
        """Return the names of the backups to keep, which always include the newest."""
        ordered = sorted(names)
        kept = set(ordered[-max(1, self.last) :])
        for count, period_s in ((self.hourly, HOUR_S), (self.daily, DAY_S), (self.weekly, WEEK_S)):
            newest = {_period_start(time_of(name), period_s): name for name in ordered}
            kept.update(sorted(newest.values(), reverse=True)[:count])
        return kept


@dataclass(frozen=True, slots=True, kw_only=True)
class OffsiteTarget:
    """A folder in a bucket of an S3 endpoint.

    Attributes:
        prefix: empty, or ends with a slash.
        sealed: the endpoint's secret and the encryption key, sealed with the cluster's secret.
    """

    name: str
    url: str
    bucket: str
    prefix: str = ""
    access_key: str
    region: str = "us-east-1"
    ca_pem: str = ""
    sealed: str = field(default="", repr=False)
    revision: int = 0

    @property
    def address(self) -> str:
        """The URL of the folder."""
        return f"{self.url}/{self.bucket}/{self.prefix}".removesuffix("/")


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupSubject:
    """The volume that a schedule backs up. Each backup records it, for a restore in any cloud.

    Attributes:
        id: Cinder's id of the volume, or the [POOL/]NAME of an `atoll volume`.
        disk: the volume's name in the pool. Cinder replaces it on a revert, restore or migration.
        name: what users call the volume. It and the remaining attributes are Cinder's.
    """

    pool: str
    id: str
    disk: str
    name: str
    description: str = ""
    project_id: str = ""
    is_bootable: bool = False
    metadata: dict[str, str] = field(default_factory=dict)
    image_metadata: dict[str, str] = field(default_factory=dict)

    @property
    def label(self) -> str:
        """The volume in a message for operators, without any text that a tenant chose."""
        return f"Cinder volume {self.id}" if self.pool == CINDER_POOL else f"volume {self.id}"


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupSchedule:
    """The backups of one volume to one target, and how they went. Times are seconds since 1970.

    Attributes:
        series: a random name under which its backups are stored. Nobody else writes there.
        run_s: when the latest run started. It increases with each run, and so identifies it.
        node: the node of the run in progress, if any. Its lease ends at `lease_end_s`.
        is_requested: an operator asked for a backup that no run has started yet.
        needs_full: a rehearsal found damage, so the next backup must reuse no chunk.
        backup_s: the `run_s` of the newest complete backup; 0 if there is none.
        failures: how many runs in a row have failed, the last at `failed_s` because of `error`.
    """

    subject: BackupSubject
    target: str
    series: str
    interval_s: int
    retention: BackupRetention
    created_s: int
    run_s: int = 0
    node: str = ""
    lease_end_s: int = 0
    is_requested: bool = False
    needs_full: bool = False
    backup_s: int = 0
    failures: int = 0
    failed_s: int = 0
    error: str = ""
    rehearsed_s: int = 0
    rehearsal_error: str = ""
    revision: int = 0

    @property
    def key(self) -> str:
        """Its name in the catalog."""
        return f"{self.subject.pool}/{self.subject.id}/{self.target}"

    @property
    def due_s(self) -> int:
        """When the next backup is due: at once, and then at each multiple of the interval."""
        if not self.backup_s:
            return self.created_s
        return _period_start(self.backup_s, self.interval_s) + self.interval_s

    def is_running(self, now_s: float) -> bool:
        """Return whether a node holds the lease."""
        return bool(self.node) and now_s < self.lease_end_s

    def is_due(self, now_s: float) -> bool:
        """Return whether a run should start, if none is in progress."""
        if self.is_requested or self.node:  # a run that still names its node was interrupted
            return True
        if self.failures:
            delay_s = min(RETRY_S_MIN << min(self.failures - 1, 16), RETRY_S_MAX, self.interval_s)
            return now_s >= self.failed_s + delay_s
        return now_s >= self.due_s

    def is_late(self, now_s: float) -> bool:
        """Return whether a backup is still missing half an interval after it was due."""
        return now_s > self.due_s + min(max(self.interval_s // 2, GRACE_S_MIN), GRACE_S_MAX)

    def state(self, now_s: float) -> str:
        """Return "failed", "late", "running" or "ok"."""
        if self.error or self.rehearsal_error:
            return "failed"
        return "late" if self.is_late(now_s) else "running" if self.is_running(now_s) else "ok"

    def problem(self, now_s: float) -> str:
        """Return why the schedule needs attention, or nothing."""
        backup = f"the backup of {self.subject.label} to {self.target}"
        if self.error:
            return f"{backup} failed: {self.error}"
        if self.rehearsal_error:
            return f"{backup} failed its rehearsal: {self.rehearsal_error}"
        if self.is_late(now_s):
            return f"{backup} is {(now_s - self.due_s) // 60:.0f} min late"
        return ""

    def view(self, now_s: float) -> dict[str, object]:
        """Return the schedule as commands and the dashboard show it."""
        return {
            "volume": self.subject.id,
            "name": self.subject.name,
            "pool": self.subject.pool,
            "target": self.target,
            "series": self.series,
            "interval_s": self.interval_s,
            "retention": str(self.retention),
            "state": self.state(now_s),
            "problem": self.problem(now_s),
            "backup_s": self.backup_s or None,
            "due_s": self.due_s,
            "rehearsed_s": self.rehearsed_s or None,
        }
