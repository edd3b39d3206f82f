"""Counts and logs the responses of the control role."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from starlette.types import Scope

from atoll.access_log import open_access_log
from atoll.agent import census
from atoll.config import LogSettings
from atoll.metrics import Metrics
from atoll.metrics.table import (
    AGENTS_DOWN,
    AGENTS_UP,
    BACKUPS_FAILED,
    CONTROL_REQUEST_SECONDS,
    CONTROL_REQUESTS,
    DUTY_FAILURES,
    POOLS_AT_RISK,
    SAGAS,
)
from atoll.roles import RoleContext

_GAUGES = {
    "agents_up": AGENTS_UP,
    "agents_down": AGENTS_DOWN,
    "sagas": SAGAS,
    "backups_failed": BACKUPS_FAILED,
    "pools_at_risk": POOLS_AT_RISK,
}
"""The counts that a service's duty `census` may report, and their gauges."""


def report_duties(metrics: Metrics, duties: Mapping[str, Any]) -> None:
    """Set the gauges of the services from `atoll.reconciler.Duties.status`."""
    for name, report in duties.items():
        metrics.gauge(DUTY_FAILURES)[name,] = report.get("failures", 0)
        service, _, duty = name.partition(".")
        if duty == census.NAME:
            for key in _GAUGES.keys() & report.keys():
                metrics.gauge(_GAUGES[key])[service,] = report[key]
        elif name == "sagas" and "left" in report:
            metrics.gauge(SAGAS)["shared",] = report["left"] - report["ended"]


def clear_duties(metrics: Metrics) -> None:
    """Zero the gauges of services that have moved away; published series cannot be removed."""
    for metric in (DUTY_FAILURES, *_GAUGES.values()):
        gauge = metrics.gauge(metric)
        gauge.update(dict.fromkeys(gauge, 0))


class Observer:
    """Sees every response."""

    def __init__(self, context: RoleContext) -> None:
        """Start with all counters at zero."""
        self._port = context.sockets[0].getsockname()[1]
        self._requests = context.metrics.counter(CONTROL_REQUESTS)
        self._seconds = context.metrics.histogram(CONTROL_REQUEST_SECONDS)
        self._is_logging = context.config[LogSettings].access
        self._access_log = open_access_log(context.world.clock, context.name)

    async def run(self) -> None:
        """Write the access log, for ever. On cancel: all lines have been written."""
        await self._access_log.run()

    def status(self) -> Mapping[str, object]:
        """Return counts of responses, for `atoll status`."""
        return {"port": self._port, "requests": int(sum(self._requests.values()))}

    def on_response(
        self, scope: Scope, status: int, sent: int, received: int, duration_s: float
    ) -> None:
        """Count and log a response."""
        name = scope.get("atoll", {}).get("service", "")
        self._requests[name, str(status)] += 1
        self._seconds.observe(duration_s, name)
        if self._is_logging:
            self._access_log.record_response(scope, status, sent, received, duration_s)
