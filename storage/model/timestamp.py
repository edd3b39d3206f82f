"""Hybrid logical clocks: they draw timestamps that order all records and never repeat.

A `Timestamp` has 12 bytes, and byte order is time order: 48 bits of physical milliseconds, a 16-bit
counter, and 32 bits that identify the process (node, slot, incarnation). After Kulkarni et al.,
"Logical Physical Clocks", 2014.
"""

from __future__ import annotations

from typing import Final, NewType

from atoll.invariant import invariant
from atoll.world import Clock, wall_ms
from storage.model.errors import UnavailableError

Timestamp = NewType("Timestamp", bytes)

TIMESTAMP_SIZE_BYTES: Final = 12
ZERO: Final = Timestamp(bytes(TIMESTAMP_SIZE_BYTES))
DRIFT_MS_MAX: Final = 10_000
_COUNTER_BITS: Final = 16
_ALL_ONES: Final = (1 << 96) - 1


class ClockDriftError(UnavailableError):
    """This clock and another one differ too much, so one of the two is wrong.

    A node with a wrong clock cannot serve requests; nodes with the right time can.

    Attributes:
        ahead_ms: the difference.
    """

    def __init__(self, ahead_ms: int) -> None:
        self.ahead_ms = ahead_ms
        super().__init__(f"this node's clock and another one are {ahead_ms} ms apart")


def milliseconds(timestamp: bytes) -> int:
    """Return a timestamp's physical part, in milliseconds since 1970."""
    return int.from_bytes(timestamp[:6])


def seconds(timestamp: bytes) -> float:
    """Return a timestamp's physical part in seconds; the counter adds steps of 10 µs."""
    counter = int.from_bytes(timestamp[6:8])
    return (milliseconds(timestamp) * 100 + min(counter, 99)) / 100_000


def at_milliseconds(wall_ms: int) -> Timestamp:
    """Return the first timestamp of a physical millisecond."""
    return Timestamp(wall_ms.to_bytes(6) + bytes(6))


def inverse(timestamp: bytes) -> bytes:
    """Return the complement, which makes the newest sort first. Its complement is the original."""
    return (int.from_bytes(timestamp) ^ _ALL_ONES).to_bytes(TIMESTAMP_SIZE_BYTES)


class HybridClock:
    """Draws the timestamps of one process.

    Args:
        clock: physical time.
        process: 32 bits that no other living process has (see `process_id`).
        drift_ms_max: how far an observed timestamp may be ahead of the physical clock.
        floor: every timestamp drawn is greater than this one.

    Attributes:
        drift_ms: how far the clock is ahead of the others, if it is wrong; otherwise 0. While it is
            wrong, no timestamps are drawn.
    """

    def __init__(
        self, clock: Clock, process: int, *, drift_ms_max: int = DRIFT_MS_MAX, floor: bytes = ZERO
    ) -> None:
        self._clock = clock
        self._process = process.to_bytes(4)
        self.drift_ms_max = drift_ms_max
        self._last = int.from_bytes(floor[:8])
        self.drift_ms = 0

    @property
    def latest_ms(self) -> int:
        """The physical part of the last timestamp that was drawn or observed."""
        return self._last >> _COUNTER_BITS

    @property
    def margin_ms(self) -> int:
        """The allowance for one clock's error when timestamps are compared.

        It is never below the default drift, which also covers rounding and the delays of messages.
        """
        return max(self.drift_ms_max, DRIFT_MS_MAX)

    def fall_back(self, wall_ms: int) -> None:
        """Set the clock back, because no other node's clock has followed it beyond that time.

        The process continues as its next incarnation. Timestamps name payloads, so a repeated one
        would replace the payload of another write.
        """
        self._last = wall_ms << _COUNTER_BITS
        self._process = self._process[:-1] + ((self._process[-1] + 1) & 0xFF).to_bytes(1)

    def now(self) -> Timestamp:
        """Draw a timestamp greater than all that were drawn or observed before.

        Raises:
            ClockDriftError: this clock is wrong.
        """
        if self.drift_ms:
            raise ClockDriftError(abs(self.drift_ms))
        physical = (wall_ms(self._clock)) << _COUNTER_BITS
        last = self._last + 1
        self._last = last = physical if physical > last else last
        return Timestamp(last.to_bytes(8) + self._process)

    @property
    def ahead_ms(self) -> int:
        """How far timestamps are ahead of physical time; 0 if that is within the usual drift.

        If the physical clock was ahead and is corrected, timestamps stay where they are until it
        catches up, or until `fall_back`.
        """
        ahead_ms = self.latest_ms - self._clock.wall_ns() // 1_000_000
        return ahead_ms if ahead_ms > self.drift_ms_max else 0

    def told(self, timestamp: Timestamp) -> Timestamp:
        """Return the time that clients see for a timestamp drawn just now; see `ahead_ms`."""
        ahead_ms = self.ahead_ms
        return at_milliseconds(milliseconds(timestamp) - ahead_ms) if ahead_ms else timestamp

    def observe(self, timestamp: bytes) -> None:
        """Ensure that later timestamps are greater than this one.

        Raises:
            ClockDriftError: it is too far in the future to be plausible.
        """
        seen = int.from_bytes(timestamp[:8])
        if seen <= self._last:
            return
        ahead_ms = milliseconds(timestamp) - wall_ms(self._clock)
        if ahead_ms > self.drift_ms_max:
            raise ClockDriftError(ahead_ms)
        self._last = seen


def process_id(node: int, slot: int, incarnation: int) -> int:
    """Return the 32 bits that identify a process in its timestamps.

    Args:
        node: number in the cluster, below 4096.
        slot: number of the process on the node, below 4096.
        incarnation: distinguishes a process from earlier ones in the same slot; any integer.
    """
    invariant(0 <= node < 4096 and 0 <= slot < 4096, "node and slot fit", node=node, slot=slot)
    return node << 20 | slot << 8 | incarnation & 0xFF
