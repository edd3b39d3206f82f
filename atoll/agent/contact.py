"""Tells a control process when it could not have heard from any agent.

While the broker or the database is down, every host is silent. That silence must not count against
them, or a broker's restart would fail every operation in progress.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Final

import trio
from blake3 import blake3

from atoll.agent import liveness
from atoll.bus import Body, Bus, Message
from atoll.failures import Failure
from atoll.fairness.limiter import urgently
from atoll.sql import Database, DatabaseError
from atoll.sql.clock import now_ms

PROBE_INTERVAL_S: Final = 1.0
GAP_S_MAX: Final = 5.0
"""A longer time between two successful probes is an outage."""
RECOVERY_S: Final = liveness.CALL_DEADLINE_S + liveness.COMPUTE.report_s
"""After an outage, every live agent has reported within this time."""
OUTAGE_S_MAX: Final = 300.0
"""After this time hosts count as down in any case, so that waiting operations end."""


class Contact:
    """Probes the way that agents' reports take. Without `run`, only a pause is an outage."""

    def __init__(self, monotonic_s: Callable[[], float]) -> None:
        self._monotonic_s = monotonic_s
        self._probed_s: float | None = None
        self._outage = (0.0, float("-inf"))

    def excused_ms(self) -> int:
        """Return how much of an agent's silence is due to a current or recent outage."""
        now_s = self._monotonic_s()
        start_s, end_s = self._outage_at(now_s)
        return 0 if now_s > end_s else round(min(now_s - start_s, OUTAGE_S_MAX) * 1000)

    def record_probe(self) -> None:
        """Record that a probe has succeeded."""
        now_s = self._monotonic_s()
        self._outage, self._probed_s = self._outage_at(now_s), now_s

    def record_pause(self, duration_s: float) -> None:
        """Record that no control process has run for this long, as before a takeover."""
        now_s = self._monotonic_s()
        self._outage = (now_s - duration_s, now_s + RECOVERY_S)

    def _outage_at(self, now_s: float) -> tuple[float, float]:
        """Return when the latest outage started, and when agents will have recovered from it."""
        if self._probed_s is None or now_s - self._probed_s <= GAP_S_MAX:
            return self._outage
        start_s, end_s = self._outage
        return start_s if self._probed_s <= end_s else self._probed_s, now_s + RECOVERY_S

    async def run(self, bus: Bus, database: Database, holder: str) -> None:
        """Call this process through the bus, and read the database, until cancelled."""
        address = f"contact.{blake3(holder.encode()).hexdigest(8)}"
        async with trio.open_nursery() as nursery:
            await nursery.start(bus.serve, address, _respond)
            while True:
                with urgently(), suppress(DatabaseError, Failure):
                    await bus.call(address, {}, deadline_s=GAP_S_MAX)
                    await database.read(now_ms)
                    self.record_probe()
                await trio.sleep(PROBE_INTERVAL_S)


async def _respond(_message: Message) -> Body:
    await trio.lowlevel.checkpoint()
    return {}
