"""Returns the objects of a bucket to their state at an earlier time, by adding versions.

It stores nothing about its progress. An object that already has its earlier state needs no change,
so a restore resumes by being repeated. It holds one batch of objects in memory.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from dataclasses import dataclass
from typing import Final, NamedTuple

from atoll.aws.s3_client import ListedObject, RemoteS3Error
from atoll.concurrency import gather
from atoll.errors import OperatorError
from storage.buckets.bucket import Bucket
from storage.buckets.history import Action, Expiry, History
from storage.buckets.keep_deleted import read_protection
from storage.buckets.versions import (
    NotRestoredError,
    NotVersionedError,
    add_delete_marker,
    is_copy,
    is_reference,
    is_stored,
    restore_version,
)
from storage.s3 import bucket_details as details

BATCH_SIZE: Final = 1000
AT_ONCE: Final = 8
_CHANGED: Final = "It was written during the restore."
_UNFINISHED: Final = "It is listed as deleted, but that deletion has not finished."
_FATAL: Final = frozenset(
    ("NoSuchBucket", "QuotaExceeded", "InsufficientStorage", "InvalidAccessKeyId", "ExpiredToken")
)
_CONFLICTS: Final = frozenset(("PreconditionFailed", "ConditionalRequestConflict", "NoSuchKey"))


class StoppedError(RemoteS3Error):
    """The request for an object failed in a way in which those for the others would fail too."""

    def __init__(self, key: str, error: RemoteS3Error) -> None:
        super().__init__(str(error), error.status, error.code)
        self.key = key


class Outcome(NamedTuple):
    """What was done with an object, or would be.

    Attributes:
        size_bytes: the size of the copy.
        reason: why it was skipped.
        is_reference: whether it depends on other objects, so that a preview may be wrong.
    """

    key: str
    action: Action
    size_bytes: int = 0
    reason: str = ""
    is_reference: bool = False


async def read_expiry(bucket: Bucket) -> Expiry:
    """Return what may have removed a bucket's versions.

    Raises:
        NotVersionedError: versioning is not enabled.
        OperatorError: the store does not say.
    """
    protection = await read_protection(bucket)
    if not protection.versioning:
        raise NotVersionedError(f"{bucket.name} never had versioning, so it has no earlier state")
    if not protection.is_on:
        raise NotVersionedError(
            f"the versioning of {bucket.name} is suspended, so a restore would overwrite objects "
            f"for good; first run: atoll bucket set {bucket.name} --versioning on"
        )
    has_locks = await bucket.subresource("object-lock") is not None
    answer = await bucket.request("GET", "", {"versioning": ""}, {details.DETAILS: "true"})
    if details.NOW_MS not in answer.headers:
        raise OperatorError("a restore needs a store with Atoll 0.5.0 or later on all nodes")
    return Expiry(
        int(answer.headers[details.NOW_MS]),
        protection.rules,
        float(answer.headers[details.LIFECYCLE_DAY_S]),
        int(answer.headers[details.VERSIONING_CHANGED_MS]),
        int(answer.headers[details.LIFECYCLE_CHANGED_MS]),
        has_locks,
    )


@dataclass(frozen=True, slots=True)
class Restore:
    """A restore.

    Attributes:
        time_ms: versions up to and including this time count.
        started_ms: an object that was written after this time is left alone.
        is_best_effort: whether to assume that no version is missing, instead of skipping objects.
    """

    bucket: Bucket
    time_ms: int
    started_ms: int
    prefix: str = ""
    is_best_effort: bool = False

    async def run(
        self, report: Callable[[Outcome], None], *, is_preview: bool, after: str = ""
    ) -> None:
        """Restore the objects after a key, and report each. On cancel: repeat it.

        A preview reports them in order. Otherwise Swift's large objects and symlinks come last,
        because their copies read the current segments and targets.

        Raises:
            RemoteS3Error: the store is unavailable, or would refuse the other objects too. It is
                a `StoppedError` if the request was for an object. What was done is reported first.
            NotVersionedError: versioning is not enabled.
            OperatorError: a node of an older release has answered, or a reference has changed.
        """
        deferred = 0
        async with aclosing(self._batches(after)) as batches:
            async for batch in batches:
                due = [history for history in batch if is_preview or not _is_reference(history)]
                deferred += len(batch) - len(due)
                await self._run_batch(due, report, is_preview)
        if deferred:
            count, digest = await self._visit_references(after, report)
            # One may have expired meanwhile, or have been copied before another that it refers to.
            _, digest_now = await self._visit_references(after)
            if count < deferred or digest != digest_now:
                raise OperatorError("a symlink or large object changed during the restore")

    async def _visit_references(
        self, after: str, report: Callable[[Outcome], None] | None = None
    ) -> tuple[int, int]:
        """Return their number and a digest of their listed content; with `report`, restore them."""
        count = digest = 0
        async with aclosing(self._batches(after)) as batches:
            async for batch in batches:
                references = list(filter(_is_reference, batch))
                count += len(references)
                for history in references:
                    if (then := history.then) and is_reference(then):
                        digest = hash((digest, then.key, then.etag))
                if report and references:
                    await self._run_batch(references, report, is_preview=False)
        return count, digest

    async def _run_batch(
        self, batch: list[History], report: Callable[[Outcome], None], is_preview: bool
    ) -> None:
        # It is read after the listing, so that it accounts for all that expired before.
        expiry = await read_expiry(self.bucket)
        outcomes: dict[int, Outcome] = {}

        async def restore(number: int) -> None:
            outcomes[number] = await self._try(expiry, is_preview, batch[number])

        try:
            await gather(restore, range(len(batch)), AT_ONCE)
        finally:
            for number in sorted(outcomes):
                report(outcomes[number])

    async def _batches(self, after: str) -> AsyncGenerator[list[History]]:
        batch: list[History] = []
        async with aclosing(self.bucket.versions(self.prefix, after)) as versions:
            async for version in versions:
                if not batch or batch[-1].current.key != version.key:
                    if len(batch) == BATCH_SIZE:
                        yield batch
                        batch = []
                    batch.append(History(version))
                batch[-1].add(version, self.time_ms)
        yield batch

    async def _try(self, expiry: Expiry, is_preview: bool, history: History) -> Outcome:
        try:
            return await self._restore(expiry, is_preview, history)
        except NotRestoredError as error:
            reason = str(error)
        except RemoteS3Error as error:
            # A version whose data is lost gets 500 every time, and must not block the others.
            if (error.is_transient and error.status != 500) or error.code in _FATAL:
                raise StoppedError(history.current.key, error) from error
            reason = f"Failed: {error}"
        return Outcome(history.current.key, Action.SKIP, reason=reason)

    async def _restore(self, expiry: Expiry, is_preview: bool, history: History) -> Outcome:
        current, then, action = history.current, history.then, history.action
        if not self.is_best_effort and (gap := expiry.gap_in(history, self.time_ms)):
            raise NotRestoredError(gap)
        if history.successor is None or await self._is_as_before(history, current):
            return Outcome(current.key, Action.NONE, is_reference=_is_reference(history))
        if current.modified_ms > self.started_ms:
            raise NotRestoredError(_CHANGED)
        try:
            if not is_preview:
                await self._write(expiry, history)
        except RemoteS3Error as error:
            if error.code not in _CONFLICTS:
                raise
            # If an answer was lost, the repeated request conflicts with its own first attempt.
            async with aclosing(self.bucket.versions(current.key)) as versions:
                latest = await anext(versions, current)
            if latest.key != current.key or not await self._is_as_before(history, latest):
                raise NotRestoredError(_CHANGED) from error
        return Outcome(current.key, action, then.size_bytes if then else 0)

    async def _is_as_before(self, history: History, current: ListedObject) -> bool:
        """Return whether a version that is newer than the time gives the object its old state."""
        if history.then and history.action is Action.RESTORE:
            return await is_copy(self.bucket, history.then, current)
        if current.is_delete_marker and not await is_stored(self.bucket, current):
            raise NotRestoredError(_UNFINISHED)
        return current.is_delete_marker

    async def _write(self, expiry: Expiry, history: History) -> None:
        current, then = history.current, history.then
        if then is None or then.is_delete_marker:
            await add_delete_marker(self.bucket, current)
            return
        # The version may be in such a class only because it was replaced.
        archives = {
            transition.storage_class
            for rule in expiry.rules
            if current.key.startswith(rule.filter.prefix)
            for transition in rule.noncurrent_transitions
        }
        await restore_version(self.bucket, then, current, archives)


def _is_reference(history: History) -> bool:
    """Return whether the version to restore, or the current one, has its data in other objects."""
    if history.action is not Action.RESTORE or history.then is None:
        return False
    return is_reference(history.then) or is_reference(history.current)
