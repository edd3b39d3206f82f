"""Compares the output of `atoll health --json` with the injected state. No I/O."""

import re
from collections.abc import Mapping
from typing import NamedTuple

from tests.model_checker.model import Violation

IMPOSSIBLE = {"objects_lost", "volume_lost", "unreadable", "master_key", "feature_missing"}
"""No event justifies these, so the run does not wait for them to disappear."""
NOISE = {"device_slow", "link_slow"}
"""These may be true at any time, because the nodes share a machine."""
LATE = {"audit_overdue", "replication_lag"}
"""Background work has fallen behind."""
CRITICAL = {"device_full", "last_copy"}
_SHORT = frozenset(
    {"copies_missing", "volume_short", "node_trouble", "item_failing", "duty_failing"}
    | {"offsite_backup", "replication_lag"}
)
_DOWN = _SHORT | {"last_copy", "repair_pending", "repair_held", "devices_unreached"}


class State(NamedTuple):
    """What was injected.

    Attributes:
        required: checks that must be reported, with a pattern of the parts that each may name.
        allowed: their possible consequences.
    """

    required: Mapping[str, str]
    allowed: frozenset[str] = frozenset()

    def allowing(self, *checks: str) -> "State":
        return State(self.required, self.allowed.union(checks))


HEALTHY = State({})
UPGRADING = State({"upgrade_unfinished": "upgrade"})


def node_down(name: str, *devices: int) -> State:
    numbers = "|".join(map(str, devices))
    return State({"node_down": f"node {name}", "device_down": f"device ({numbers})"}, _DOWN)


def device_down(device: int) -> State:
    return State({"device_down": f"device {device}"}, _DOWN)


def device_full(device: int) -> State:
    return State({"device_full": f"device {device}"}, _SHORT | {"weights", "index_nearly_full"})


def device_slow(device: int) -> State:
    return State({"device_slow": f"device {device}"}, _SHORT)


def contradictions(state: State, health: dict) -> list[str]:
    """Return the contradictions that may be due to a delay; raise Violation for the others."""
    problems, missing = [], dict(state.required)
    for reason in health["reasons"]:
        check, message = reason["check"], reason["message"]
        if check in IMPOSSIBLE:
            raise Violation(f"health reports {check}: {message}")
        if check in state.required and re.search(rf"\b{state.required[check]}\b", message):
            missing.pop(check, None)
        elif check not in state.allowed | NOISE:
            problems.append(f"health reports {check}: {message}")
    problems += [f"health does not report {check} for {part}" for check, part in missing.items()]
    checks = {reason["check"] for reason in health["reasons"]}
    verdict = "critical" if checks & CRITICAL else "warning" if checks else "ok"
    if not problems and health["verdict"] != verdict:
        raise Violation(f"the verdict should be {verdict}: {health}")
    return problems
