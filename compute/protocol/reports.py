"""What the agent of a host tells control: how everything is, each time anew."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, ClassVar, Literal

from pydantic import ConfigDict, TypeAdapter

from compute.driver.interface import Found, Host
from compute.protocol.desired_state import CloudId, Count, Id


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """How a host is.

    Attributes:
        cloud: that it belongs to.
        epoch: of the documents that the agent follows.
        revision: of the last document that it knows; it is answered with the newer ones.
        host: what there is for guests.
        guests: all that there is a trace of, wanted or not.
        problems: why a guest is not as it should be, as far as the agent could not mend that.
        failed_migrations: why each failed, by its id, for as long as it is wanted.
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
    """Return the report that JSON told.

    Raises:
        ValueError: it is none, or of a version that this program does not know.
    """
    return _REPORT.validate_python(body)


def dump(report: Report) -> dict[str, Any]:
    """Return a report as JSON has it."""
    told: dict[str, Any] = _REPORT.dump_python(report, mode="json")
    return told
