"""How far replication is behind, for status, health and metrics."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from atoll.metrics import Metrics
from storage.metrics import REPLICATION_BACKLOG, REPLICATION_LAG
from storage.node.site_record import Role, SiteRecord

LATE_S: Final = 300


class Lag(NamedTuple):
    """What one keeper knows about one kind of replication.

    Attributes:
        kind: "rules" or "standby".
        subject: the destination that is furthest behind.
    """

    kind: str
    subject: str
    backlog: int
    lag_s: float
    problem: str = ""


def rollback_warnings(record: SiteRecord) -> list[str]:
    """Return what an operator has to know about a site that went back in time."""
    warnings = []
    if record.rollback:
        outcome = "the full comparison of the sites has not ended"
        if record.role is Role.ALONE:
            outcome = (
                "this site was promoted before the sites were compared; "
                "`atoll site recovered --acknowledge` ends this warning"
            )
        warnings.append(
            f"the {record.rollback} went back in time, as after a restore from a copy, "
            f"and {outcome}"
        )
    if record.needs_review:
        warnings.append(
            "after a restore, the standby has set aside data that the primary lacks; "
            "review it there with `atoll site recovered`"
        )
    return warnings


def report_lags(metrics: Metrics, lags: Iterable[Lag | None]) -> list[dict[str, object]]:
    """Set the gauges, and return the lags for the keeper's status."""
    known = [lag for lag in lags if lag is not None]
    metrics.gauge(REPLICATION_BACKLOG).set_all({(lag.kind,): lag.backlog for lag in known})
    metrics.gauge(REPLICATION_LAG).set_all({(lag.kind,): lag.lag_s for lag in known})
    return [lag._asdict() | {"is_late": lag.lag_s > LATE_S or bool(lag.problem)} for lag in known]
