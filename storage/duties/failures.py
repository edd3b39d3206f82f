"""Confines a failure to the item or the duty that caused it, and records it for `atoll health`.

    for bucket in buckets:
        with isolate(f"bucket {bucket.name}") as attempt:
            await work_on(bucket)
        report.postponed += attempt.has_failed

The failure is recorded for the duty that runs the current task. Outside of a duty nobody would read
that record, so unexpected errors are raised there.
"""

from __future__ import annotations

import errno
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Self

import trio

from atoll.log import get_logger
from atoll.together import first_error
from atoll.world import Clock
from storage.model.container import ContainerRecord
from storage.model.errors import StoreError
from storage.model.index import IndexFailedError
from storage.model.object import NULL_VERSION
from storage.model.timestamp import ClockDriftError
from storage.proxy.payloads.fanout import FAILURES

EXPECTED = (
    StoreError,
    ClockDriftError,
    IndexFailedError,
    ConnectionError,
    trio.TooSlowError,
    *FAILURES,
)
"""Errors that an outage explains. They are logged without a traceback."""
OUTAGE_S, OUTAGE_FAILURES = 60.0, 3
"""Health reports an expected error once it has lasted this long, and for this many attempts."""
ITEMS_MAX = 100
MESSAGE_LENGTH_MAX = 300
RESTART_DELAY_S_MIN, RESTART_DELAY_S_MAX = 1.0, 60.0
RETENTION_S_MIN, RETENTION_S_MAX = 60.0, 2 * 86400.0
WHOLE_DUTY, OTHER_ITEMS = "", "further items"

log = get_logger()


@dataclass(slots=True)
class _Failure:
    """The consecutive failures of one item."""

    first_s: float
    last_s: float
    interval_s: float = 0.0
    count: int = 0
    message: str = ""
    is_unexpected: bool = False

    @property
    def is_serious(self) -> bool:
        is_lasting = self.count >= OUTAGE_FAILURES and self.last_s - self.first_s >= OUTAGE_S
        return self.is_unexpected or is_lasting

    def is_current(self, now_s: float, round_s: float) -> bool:
        """Return false once retries are overdue, because a deleted item never succeeds."""
        retention_s = max(3 * self.interval_s, 2 * round_s, RETENTION_S_MIN)
        return now_s - self.last_s < min(retention_s, RETENTION_S_MAX)


class FailureLog:
    """The failing items of one task of a duty.

    Attributes:
        round_s: the pause between the task's rounds.
        is_strict: unexpected errors are raised, as the simulation needs.
    """

    def __init__(self, duty: str, clock: Clock, *, is_strict: bool = False) -> None:
        self.round_s = 0.0
        self.is_strict = is_strict
        self._duty = duty
        self._clock = clock
        self._failures: dict[str, _Failure] = {}

    async def supervise(self, work: Callable[[], Awaitable[None]]) -> None:
        """Run the task until it returns, and restart it whenever it fails."""
        token, delay_s = _current.set(self), RESTART_DELAY_S_MIN
        try:
            while True:
                with isolate(WHOLE_DUTY):
                    return await work()
                await trio.sleep(delay_s)
                delay_s = min(2 * delay_s, RESTART_DELAY_S_MAX)
        finally:
            _current.reset(token)

    def record(self, item: str, error: Exception) -> None:
        """Count a failure. Repetitions are logged less and less often."""
        now_s, message = self._clock.monotonic_s(), _describe(error)
        if item != WHOLE_DUTY and item not in self._failures and len(self._failures) >= ITEMS_MAX:
            self._failures = self._current_failures()
            if len(self._failures) >= ITEMS_MAX:
                item, message = OTHER_ITEMS, f"{item}: {message}"
        failure = self._failures.setdefault(item, _Failure(now_s, now_s))
        failure.interval_s = max(failure.interval_s, now_s - failure.last_s)
        failure.last_s, failure.message = now_s, _printable(message)
        failure.count += 1
        logger = log.bind(duty=self._duty, item=item, failures=failure.count)
        is_due = failure.count.bit_count() == 1
        if _is_expected(error, is_retried=item == WHOLE_DUTY):  # an item may be given up
            if is_due:
                logger.warning("keeper will try again", reason=message)
        elif is_due or not failure.is_unexpected:
            failure.is_unexpected = True
            logger.error("a duty failed", error)

    def clear(self, item: str) -> None:
        """Forget the failures of an item that has succeeded."""
        self._failures.pop(item, None)

    def report(self) -> list[dict[str, object]]:
        """Return the failures that need an operator's attention, that of the whole duty first."""
        return [
            {
                "duty": self._duty,
                "item": _printable(item),
                "count": failure.count,
                "error": failure.message,
            }
            for item, failure in sorted(self._current_failures().items())
            if failure.is_serious
        ]

    def _current_failures(self) -> dict[str, _Failure]:
        now_s = self._clock.monotonic_s()
        return {
            item: failure
            for item, failure in self._failures.items()
            if failure.is_current(now_s, self.round_s)
        }


_current: ContextVar[FailureLog | None] = ContextVar("failure_log", default=None)


@dataclass(slots=True)
class ItemAttempt:
    """The context manager that `isolate` returns."""

    item: str
    fatal: tuple[type[Exception], ...]
    error: Exception | None = None

    @property
    def has_failed(self) -> bool:
        """Whether the block ended with an error."""
        return self.error is not None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> bool:
        failures = _current.get()
        if error is None and failures is not None:
            failures.clear(self.item)
        if not isinstance(error, Exception) or isinstance(error, self.fatal):
            return False
        if (failures is None or failures.is_strict) and not _is_expected(error):
            return False
        if failures is None:
            log.warning("an item was skipped", item=self.item, reason=_describe(error))
        else:
            failures.record(self.item, error)
        self.error = error
        return True


def isolate(item: str, *fatal: type[Exception]) -> ItemAttempt:
    """Return a context manager that records the failure of its block instead of raising it.

    Args:
        item: what the block works on, such as "bucket photos"; the same in each attempt.
        fatal: errors to raise nevertheless, such as the failure of the device that has all items.
    """
    return ItemAttempt(item, fatal)


def isolate_object(
    container: ContainerRecord, name: str, version: bytes = NULL_VERSION, *fatal: type[Exception]
) -> ItemAttempt:
    """Isolate the work on an object, or on one of its versions."""
    suffix = "" if version == NULL_VERSION else f" (version {version.hex()})"
    return isolate(f"object {container.account}/{container.name}/{name}{suffix}", *fatal)


def set_round_interval(interval_s: float) -> None:
    """Declare the current task's pause between rounds, so that failures stay reported meanwhile."""
    if (failures := _current.get()) is not None:
        failures.round_s = interval_s


def _is_expected(error: Exception, *, is_retried: bool = False) -> bool:
    if isinstance(error, ExceptionGroup):
        return all(_is_expected(one, is_retried=is_retried) for one in error.exceptions)
    lacks_descriptors = isinstance(error, OSError) and error.errno in (errno.EMFILE, errno.ENFILE)
    return isinstance(error, EXPECTED) or (is_retried and lacks_descriptors)


def _describe(error: Exception) -> str:
    cause = first_error(error)
    parts = *getattr(cause, "__notes__", ()), type(cause).__name__, str(cause)
    return ": ".join(filter(None, parts))


def _printable(text: str) -> str:
    """Escape control characters, because tenants choose names that reach an operator's terminal."""
    return "".join(
        char if char.isprintable() else repr(char)[1:-1] for char in text[:MESSAGE_LENGTH_MAX]
    )
