"""Every metric of the ground layer; other layers have their own tables (`METRIC_TABLES`)."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Literal

from atoll.invariant import invariant

Kind = Literal["counter", "gauge", "histogram"]

_NAME = re.compile(r"atoll_[a-z0-9_]+")

# fmt: off
LATENCY_BOUNDS_S = (
    0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0
)
# fmt: on
"""Bucket bounds for request durations, from a read of a cached page to a stuck disk."""


@dataclass(frozen=True, slots=True)
class Metric:
    """One metric.

    Attributes:
        name: starts with "atoll_"; a counter's ends in "_total", and the unit comes before that.
        kind: counter, gauge or histogram; a gauge is summed over the processes.
        help: one line for people.
        labels: names of its labels; their values must come from a small, fixed set.
        bounds: upper bounds of a histogram's buckets, ascending; a last one without a bound is
            implied.
    """

    name: str
    kind: Kind
    help: str
    labels: tuple[str, ...] = ()
    bounds: tuple[float, ...] = ()

    def __post_init__(self) -> None:
        """Check the declaration."""
        invariant(_NAME.fullmatch(self.name), "a metric is named atoll_…", name=self.name)
        invariant(
            (self.kind == "counter") == self.name.endswith("_total"),
            "counters, and only they, end in _total",
            name=self.name,
        )
        invariant(
            (self.kind == "histogram") == bool(self.bounds)
            and list(self.bounds) == sorted(self.bounds),
            "histograms, and only they, have ascending bounds",
            name=self.name,
        )


ROLE_RUNNING = Metric(
    "atoll_role_running", "gauge", "1 if the process is running and ready.", ("name",)
)
ROLE_DEATHS = Metric(
    "atoll_role_deaths_total", "counter", "Unexpected exits of the process.", ("name",)
)
MASTER_KEY_AT_RISK = Metric(
    "atoll_master_key_at_risk",
    "gauge",
    "1 if the node cannot have Vault unwrap its master key again, or its token is about to end.",
)
CERTIFICATE_EXPIRY = Metric(
    "atoll_certificate_expiry_timestamp_seconds",
    "gauge",
    "Unix time at which a certificate expires; 0 if it is no longer used.",
    ("certificate",),
)
CERTIFICATE_EXPIRING = Metric(
    "atoll_certificate_expiring",
    "gauge",
    "1 if a certificate has expired, or will within `supervisor.certificate_warning_days`.",
    ("certificate",),
)
PROCESS_CPU = Metric(
    "atoll_process_cpu_seconds_total", "counter", "CPU time, user and system.", ("name",)
)
PROCESS_MEMORY = Metric(
    "atoll_process_resident_bytes", "gauge", "Resident memory of the process.", ("name",)
)
PROCESS_COLLECTED = Metric(
    "atoll_process_collected_objects_total",
    "counter",
    "Objects in reference cycles that Python's garbage collector freed. Ordinary requests leave "
    "none.",
    ("name",),
)
CONTROL_REQUESTS = Metric(
    "atoll_control_requests_total",
    "counter",
    "Requests handled by the cloud services.",
    ("service", "status"),
)
CONTROL_REQUEST_SECONDS = Metric(
    "atoll_control_request_seconds",
    "histogram",
    "Time from receiving a request's headers to the end of its response.",
    ("service",),
    LATENCY_BOUNDS_S,
)
DUTY_FAILURES = Metric(
    "atoll_control_duty_failures",
    "gauge",
    "Consecutive failures of a service's background duty; `copies` backs up the tables.",
    ("duty",),
)
AGENTS_UP = Metric(
    "atoll_agents_up", "gauge", "Enabled agents that report to a service.", ("service",)
)
AGENTS_DOWN = Metric(
    "atoll_agents_down", "gauge", "Enabled agents that have stopped reporting.", ("service",)
)
SAGAS = Metric(
    "atoll_sagas",
    "gauge",
    "Unfinished sagas of servers (`compute`), and interrupted ones of other services (`shared`).",
    ("service",),
)
BACKUPS_FAILED = Metric(
    "atoll_service_backups_failed",
    "gauge",
    "Backups of the block storage API in the state `error`.",
    ("service",),
)
POOLS_AT_RISK = Metric(
    "atoll_volume_pools_at_risk",
    "gauge",
    "Pools whose thin volumes total more than their capacity, and that have less than 20% free.",
    ("service",),
)
CONTROL_ACTIVE = Metric(
    "atoll_control_active", "gauge", "1 on the node of a cluster that runs the services."
)
CONTROL_STANDBYS = Metric(
    "atoll_control_standbys", "gauge", "Nodes that could take over the services."
)
CONTROL_STANDBY_MISSING = Metric(
    "atoll_control_standby_missing",
    "gauge",
    "1 on the active node of a cluster of several nodes, if none of them could take over.",
)
CONTROL_UNREACHABLE = Metric(
    "atoll_control_unreachable", "gauge", "1 while a node of a cluster cannot reach the services."
)
METRICS = (
    CONTROL_ACTIVE,
    CONTROL_STANDBYS,
    CONTROL_STANDBY_MISSING,
    CONTROL_UNREACHABLE,
    DUTY_FAILURES,
    AGENTS_UP,
    AGENTS_DOWN,
    SAGAS,
    BACKUPS_FAILED,
    POOLS_AT_RISK,
    ROLE_RUNNING,
    ROLE_DEATHS,
    MASTER_KEY_AT_RISK,
    CERTIFICATE_EXPIRY,
    CERTIFICATE_EXPIRING,
    PROCESS_CPU,
    PROCESS_MEMORY,
    PROCESS_COLLECTED,
    CONTROL_REQUESTS,
    CONTROL_REQUEST_SECONDS,
)
