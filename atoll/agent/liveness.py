"""Every limit that decides whether an agent is alive, in one place because they must agree."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import Final

CALL_DEADLINE_S: Final = 10.0
"""How long an agent waits for the response to a report."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Liveness:
    """The time limits of one kind of agent.

    Attributes:
        report_s: the longest interval between an agent's reports.
        record_s: control stores the time of a report without news at most this often.
        lease_s: how long after a response the agent may assume that nothing took over its work.
        down_s: control treats an agent as down after this long without a report.
    """

    report_s: float
    record_s: float
    lease_s: float
    down_s: float

    @property
    def down_ms(self) -> int:
        """`down_s` in milliseconds."""
        return round(self.down_s * 1000)


COMPUTE: Final = Liveness(report_s=10, record_s=0, lease_s=20, down_s=35)
"""Once the lease has expired, the watchdog freezes guests whose root disk was taken over."""
VOLUME: Final = Liveness(report_s=4, record_s=3.9, lease_s=15, down_s=20)
"""Once the lease has expired, the agent stops deleting backup chunks, as backups may resume."""
NET: Final = Liveness(report_s=10, record_s=15, lease_s=math.inf, down_s=75)
"""Routers keep forwarding without their agent. 75 s is Neutron's `agent_down_time`."""

FENCE_S: Final = 4.0
"""A guest on a silent host is frozen within this time after its root disk was taken over."""
OUTAGE_S: Final = 20.0
"""If no compute agent reports for this long, control suspects itself and evacuates no host."""

HEARTBEAT_S: Final = 1.0
"""The interval at which net agents send heartbeats to control and ping each other's hosts."""
MISSED_PINGS_MAX: Final = 3
"""A host is unreachable once it has missed this many pings in a row."""
FAILOVER_S: Final = 4.0
"""The routers of an unreachable host move once its agent has sent nothing for this long."""
