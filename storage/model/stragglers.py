"""Decides how long a write that has its quorum waits for the other devices. Pure.

Devices are compared on the same write, so neither its size nor a load that slows all of them
matters. Each may take twice as long as the quorum. Time beyond that is charged to its credit, and
unused time refills it. A device without credit is a straggler: for a while, no write waits for it.
"""

from __future__ import annotations

import math
from typing import Final

MARGIN_S: Final = 0.005
"""A device that is less late may only have waited for the CPU."""
PAUSE_S_MIN: Final = 2.0
PAUSE_S_MAX: Final = 16.0
PAUSE_GROWTH: Final = 4.0
PROBATION_SHARE: Final = 1 / 32
"""The share of its credit with which a straggler is tried again."""
EXPIRY_S: Final = 60.0
"""A device that was not late for this long has its full credit, however little was written."""
FAILURE_EXPIRY_S: Final = 10.0


class _Account:
    def __init__(self, credit_s: float) -> None:
        self.credit_s = credit_s
        self.late_at_s = -math.inf
        self.pause_s = 0.0
        self.paused_until_s = -math.inf


class Stragglers:
    """The credit of each device, for one kind of write.

    Args:
        credit_s: the credit of a device that keeps up.

    Attributes:
        writes: how many are under way; their callers count them. They share each charge, so that
            one stall costs its duration only once.
        lossy: devices whose links lose packets. Their stalls are too rare to use up the credit,
            so they never get more patience than on probation.
    """

    def __init__(self, credit_s: float) -> None:
        self.credit_s = credit_s
        self.writes = 0
        self.lossy: set[int] = set()
        self._accounts: dict[int, _Account] = {}  # only those without their full credit
        self._failed_at_s: dict[int, float] = {}

    def is_straggler(self, number: int, now_s: float) -> bool:
        """Return whether writes should do without a device if they can."""
        account = self._find(number, now_s)
        return account is not None and now_s < account.paused_until_s

    def was_straggler(self, number: int) -> bool:
        """Return whether a device ran out of credit, and has not yet earned all of it back."""
        account = self._accounts.get(number)
        return account is not None and account.pause_s > 0

    def patience_s(self, number: int, quorum_s: float, now_s: float) -> float:
        """Return how long to wait for a device, after a quorum has finished in `quorum_s`."""
        if self.is_straggler(number, now_s):
            return 0.0
        account = self._accounts.get(number)
        credit_s = self.credit_s if account is None else account.credit_s
        if number in self.lossy:
            credit_s = min(credit_s, PROBATION_SHARE * self.credit_s)
        return quorum_s + MARGIN_S + credit_s

    def record(self, number: int, quorum_s: float, lag_s: float, now_s: float) -> None:
        """Record that a device finished `lag_s` after the quorum; 0 if it was part of it."""
        gain_s = (quorum_s + MARGIN_S - lag_s) / max(1, self.writes)
        account = self._find(number, now_s) if gain_s >= 0 else self._note_late(number, now_s)
        if account is None:
            return
        account.credit_s += gain_s
        if account.credit_s < 0:
            self._suspend(number, now_s)
        elif account.credit_s >= self.credit_s:
            self.reinstate(number)

    def record_timeout(self, number: int, now_s: float) -> None:
        """Record that a write gave a device up. A single stall only costs it most of its credit."""
        account = self._note_late(number, now_s)
        if not self.was_straggler(number):
            account.credit_s = PROBATION_SHARE * self.credit_s
            account.pause_s = PAUSE_S_MIN / PAUSE_GROWTH
        elif not self.is_straggler(number, now_s):
            self._suspend(number, now_s)

    def record_failure(self, number: int, now_s: float) -> None:
        """Record that a device failed a write."""
        self._failed_at_s[number] = now_s

    def has_failed(self, number: int, now_s: float) -> bool:
        """Return whether a device failed so recently that no quorum should depend on it."""
        return now_s < self._failed_at_s.get(number, -math.inf) + FAILURE_EXPIRY_S

    def _suspend(self, number: int, now_s: float) -> None:
        """Make a device a straggler; for longer if it was one recently."""
        account = self._accounts[number]
        if now_s >= account.paused_until_s:
            account.pause_s = min(max(PAUSE_GROWTH * account.pause_s, PAUSE_S_MIN), PAUSE_S_MAX)
        account.paused_until_s = now_s + account.pause_s
        account.credit_s = PROBATION_SHARE * self.credit_s

    def reinstate(self, number: int) -> None:
        """Restore a device's full credit."""
        self._accounts.pop(number, None)

    def _find(self, number: int, now_s: float) -> _Account | None:
        account = self._accounts.get(number)
        if account is not None and now_s > account.late_at_s + EXPIRY_S:
            self.reinstate(number)
            return None
        return account

    def _note_late(self, number: int, now_s: float) -> _Account:
        account = self._find(number, now_s) or _Account(self.credit_s)
        account.late_at_s = now_s
        self._accounts[number] = account
        return account
