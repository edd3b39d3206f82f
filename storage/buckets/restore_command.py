"""The dialogue of `atoll bucket restore`: preview, confirmation, progress and result."""

from __future__ import annotations

import re
import shlex
import sys
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Final

import click
import trio

from atoll.aws.s3_client import RemoteS3Error
from atoll.commands import confirm
from atoll.console import Progress, format_size, printable, progress
from atoll.errors import OperatorError
from atoll.times import TimeFormat, format_time_ms
from storage.buckets.bucket import Bucket
from storage.buckets.history import Action
from storage.buckets.restore import Outcome, Restore, StoppedError, read_expiry
from storage.buckets.versions import NotVersionedError

EXAMPLES_MAX: Final = 10
"""How many objects the preview names for each action."""
PROGRESS_INTERVAL_S: Final = 10.0
_UNITS_S: Final = {"s": 1, "m": 60, "h": 3600, "d": 86_400}
_FORGOTTEN: Final = (
    "The bucket has not kept every version since then. Objects that are gone without a trace are "
    "not counted here, and do not come back."
)
_DISPLACES: Final = (
    "A lifecycle rule limits the number of versions, so each change may remove an object's oldest "
    "version for good. To keep them all, disable that rule first."
)
_REMEDIES: Final = {
    "QuotaExceeded": "Raise the quota (old versions and their copies both count)",
    "InsufficientStorage": "Make space on the store's disks",
}


def parse_time_ms(text: str, now_ms: int) -> int:
    """Return the time of `--to`: ISO 8601, or an age such as 2h; raises `OperatorError`."""
    if age := re.fullmatch(r"([0-9]{1,9})([smhd])", text):
        time_ms = now_ms - 1000 * int(age[1]) * _UNITS_S[age[2]]
    else:
        try:
            time = datetime.fromisoformat(text)
            is_ambiguous = time.tzinfo is None and bool(time.astimezone().utcoffset())
        except (ValueError, OverflowError):
            message = f"{text!r} is not a time; use one such as 2027-01-31T14:30Z, or 2h for an age"
            raise OperatorError(message) from None
        if is_ambiguous:  # `aws s3 ls` shows local times, and Atoll's commands UTC
            local = time.astimezone().isoformat()
            raise OperatorError(f"{text} has no time zone; write {time.isoformat()}Z or {local}")
        since_1970 = time.replace(tzinfo=time.tzinfo or UTC) - datetime.fromtimestamp(0, UTC)
        time_ms = since_1970 // timedelta(milliseconds=1)
    if not 0 <= time_ms <= now_ms:
        raise OperatorError(f"{text} is not between 1970 and now, which is {_exact(now_ms)}")
    return time_ms


class _Tally:
    """Counts outcomes, prints some of them, and shows the progress.

    Attributes:
        unchanged_up_to: the last key of the unchanged objects with which the bucket begins.
    """

    def __init__(self, bar: Progress, lines_max: dict[Action, int]) -> None:
        self._bar = bar
        self._lines_max = lines_max
        self._shown_s = trio.current_time()
        self.counts: Counter[Action] = Counter()
        self.size_bytes = 0
        self.unchanged_up_to = ""
        self.unchanged_at_start = 0

    def add(self, outcome: Outcome) -> None:
        self.counts[outcome.action] += 1
        self.size_bytes += outcome.size_bytes
        total = self.counts.total()
        is_unchanged = outcome.action is Action.NONE and not outcome.is_reference
        if is_unchanged and total == self.unchanged_at_start + 1:
            self.unchanged_up_to, self.unchanged_at_start = outcome.key, total
        if self.counts[outcome.action] <= self._lines_max.get(outcome.action, 0):
            click.echo(printable(f"{outcome.action:8} {outcome.key}  {outcome.reason}".rstrip()))
        self._bar.advance()
        if not sys.stderr.isatty() and trio.current_time() > self._shown_s + PROGRESS_INTERVAL_S:
            self._shown_s = trio.current_time()
            click.echo(printable(f"{total:,} objects so far, up to {outcome.key}"), err=True)

    def summary(self, restored: str, deleted: str) -> str:
        counts = self.counts
        return (
            f"{counts[Action.RESTORE]:,} {restored} ({format_size(self.size_bytes)}), "
            f"{counts[Action.DELETE]:,} {deleted}, {counts[Action.SKIP]:,} skipped, "
            f"{counts[Action.NONE]:,} unchanged."
        )


async def restore_bucket(
    bucket: Bucket,
    time: str,
    prefix: str,
    store_flags: Sequence[str],
    *,
    best_effort: bool,
    dry_run: bool,
    yes: bool,
) -> bool:
    """Preview a restore, and carry it out; return whether it finished and skipped no object.

    Args:
        store_flags: the flags that chose the store, for the commands that it prints.
    """
    expiry = await read_expiry(bucket)
    time_ms = parse_time_ms(time, expiry.now_ms)
    restore = Restore(bucket, time_ms, expiry.now_ms, prefix, best_effort)
    age = timedelta(seconds=(expiry.now_ms - time_ms) // 1000)
    click.echo(printable(f"Comparing {bucket.name}/{prefix} with {_exact(time_ms)} ({age} ago)."))
    with progress("Comparing") as bar:
        lines_max = sys.maxsize if dry_run else EXAMPLES_MAX
        preview = _Tally(bar, {one: lines_max for one in Action if one is not Action.NONE})
        await restore.run(preview.add, is_preview=True)
    click.echo(preview.summary("to restore", "to delete"))
    if max(preview.counts[one] for one in Action if one is not Action.NONE) > lines_max:
        click.echo("--dry-run lists all of them.")
    if preview.counts[Action.SKIP] and not best_effort:
        click.echo("Skipped objects stay as they are; see --best-effort in the help.")
    if expiry.may_have_forgotten(time_ms, prefix):
        click.echo(_FORGOTTEN)
    has_changes = preview.counts[Action.RESTORE] or preview.counts[Action.DELETE]
    if has_changes and expiry.limits_versions(prefix):
        click.echo(_DISPLACES)
    if dry_run or not has_changes:
        return not preview.counts[Action.SKIP]
    if not yes:
        confirm()
    return await _carry_out(restore, preview, store_flags)


async def _carry_out(restore: Restore, preview: _Tally, store_flags: Sequence[str]) -> bool:
    undo = replace(restore, time_ms=restore.started_ms, is_best_effort=False)
    click.echo(f"To resume:        {_command(restore, store_flags)}")
    click.echo(f"To undo this run: {_command(undo, store_flags)}")
    failure = ""
    with progress("Restoring", preview.counts.total() - preview.unchanged_at_start) as bar:
        result = _Tally(bar, {Action.SKIP: sys.maxsize})
        result.counts[Action.NONE] = preview.unchanged_at_start
        try:
            await restore.run(result.add, is_preview=False, after=preview.unchanged_up_to)
        except (RemoteS3Error, NotVersionedError, OperatorError) as error:
            failure = _explain(error)
    click.echo(result.summary("restored", "deleted"))
    if failure:
        click.echo(f"{failure}, and then run: {_command(restore, store_flags)}", err=True)
    return not (failure or result.counts[Action.SKIP])


def _explain(error: RemoteS3Error | NotVersionedError | OperatorError) -> str:
    """Return why a restore stopped, and on a second line the remedy."""
    location = f" at {error.key}" if isinstance(error, StoppedError) else ""
    remedy = "Correct that"
    if isinstance(error, RemoteS3Error):
        remedy = "Wait until the store is available" if error.is_transient else remedy
        remedy = _REMEDIES.get(error.code, remedy)
    return printable(f"The restore stopped{location}: {error}") + f"\n{remedy}"


def _command(restore: Restore, store_flags: Sequence[str]) -> str:
    words = ["atoll", "bucket", "restore", restore.bucket.name, "--to", _exact(restore.time_ms)]
    words += [f"--prefix={restore.prefix}"] if restore.prefix else []
    words += ["--best-effort"] if restore.is_best_effort else []
    return printable(shlex.join([*words, *store_flags]))


def _exact(time_ms: int) -> str:
    return format_time_ms(time_ms, TimeFormat.MICROSECONDS).removesuffix("000Z") + "Z"
