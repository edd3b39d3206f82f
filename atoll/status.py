"""Formats the output of `atoll status`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

WIDTH = 100
MEASURES = "measures"
"""Key in a status for the figures that only the dashboard shows."""
DUTIES = "duties"
"""Key in a role's status: the duties under way or told to pause, by name."""
NOTES = "notes"
"""Key in a role's status: sentences about this machine's limits, for the start screen."""
FAILOVER = "failover"
"""Key in a role's status: where the services of a cluster run, and who could take over."""


def failover_view(roles: Iterable[Mapping[str, Any]]) -> Mapping[str, Any] | None:
    """Return a node's view of the services' failover, given its supervisor's roles."""
    return next((one["status"][FAILOVER] for one in roles if FAILOVER in one["status"]), None)


def state_text(answer: Mapping[str, Any]) -> str:
    """Return in a few words what a supervisor is doing, given its answer."""
    state = "stopping" if answer["is_stopping"] else "up" if answer["is_up"] else "starting"
    return f"{state} for {format_duration(answer['uptime_s'])}, data in {answer['data']}"


def process_lines(answer: Mapping[str, Any]) -> list[str]:
    """Return a table of a supervisor's processes, and then what each one reports."""
    from textwrap import wrap

    from atoll.console import printable, table_lines

    roles = answer["roles"]
    lines = table_lines(
        ("NAME", "PHASE", "PID", "SINCE", "DEATHS", "REASON"),
        [
            (
                one["name"],
                one["phase"],
                one["pid"],
                format_duration(one["since_s"]),
                one["deaths"],
                one["reason"],
            )
            for one in roles
        ],
    )
    lines.append("")
    for role in roles:
        status = {
            key: value
            for key, value in role["status"].items()
            if key not in (DUTIES, MEASURES, NOTES)
        }
        if facts := printable(" ".join(_flatten(status))):
            lines += wrap(f"{role['name']}: {facts}", WIDTH, subsequent_indent="    ")
    return lines


def _flatten(facts: Mapping[str, Any], prefix: str = "") -> Iterator[str]:
    """Yield "name=value" for each value, with dotted names for nested ones."""
    for name, value in facts.items():
        if isinstance(value, list) and any(isinstance(one, Mapping | list) for one in value):
            value = dict(enumerate(value))
        if isinstance(value, Mapping):
            yield from _flatten(value, f"{prefix}{name}.")
        elif isinstance(value, bool):
            yield f"{prefix}{name}={'yes' if value else 'no'}"
        elif value not in ([], "", None):
            text = ",".join(map(str, value)) if isinstance(value, list) else value
            yield f"{prefix}{name}={text}"


def progress_text(facts: Mapping[str, Any]) -> str:
    """Return a duty's progress."""
    parts = ["paused"] if facts.get("paused") else []
    if "percent" in facts:
        parts.append(f"{facts['percent']} % done")
    if "remaining_s" in facts:
        parts.append(f"{format_duration(facts['remaining_s'])} left")
    return ", ".join(parts)


def format_duration(seconds: float) -> str:
    """Return a duration rounded to about two digits."""
    for unit, size_s in (("d", 86400), ("h", 3600), ("min", 60)):
        if seconds >= 2 * size_s:
            return f"{seconds / size_s:.0f} {unit}"
    return f"{seconds:.0f} s"
