"""The report that a compute agent sends to the control process. Each has the host's full state."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, ClassVar, Literal

from pydantic import ConfigDict, TypeAdapter

from compute.driver.interface import Found, Host
from compute.protocol.desired_state import CloudId, Count, Id


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """The observed state of a host and its guests.

    Attributes:
        cloud: the id of the host's cloud.
        epoch: the epoch of the agent's desired state.
        revision: the last revision that the agent has; the response contains the newer documents.
        guests: every guest on the host, including those that control does not know.
        problems: by guest id, the error that keeps a guest from reaching its desired state.
        failed_migrations: by migration id, the error of a failed migration that is still desired.
    """

    __pydantic_config__: ClassVar = ConfigDict(extra="forbid")

    cloud: CloudId
    name: str
    epoch: Count
    revision: Count
    host: Host
    guests: dict[Id, Found]
    problems: dict[Id, str]
    failed_migrations: dict[Id, str] = field(default_factory=dict)
    version: Literal[1] = 1


_REPORT = TypeAdapter(Report)


def parse(body: object) -> Report:
    """Validate a JSON body as a report.

    Raises:
        ValueError: the body is invalid, or has an unknown version.
    """
    return _REPORT.validate_python(body)


def dump(report: Report) -> dict[str, Any]:
    """Return a report as a JSON body."""
    body: dict[str, Any] = _REPORT.dump_python(report, mode="json")
    return body
