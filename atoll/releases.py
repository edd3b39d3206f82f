"""The numbered releases, and how to recognize those that do not report their number. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final

RELEASES: Mapping[str, str] = MappingProxyType(
    {
        "0.1.0": "8145d16",
        "0.2.0": "df910c93",
        "0.3.0": "8d4f489d",
        "0.4.0": "d155c9b8",
    }
)
"""Release → its commit, oldest first. `tools/long/released.sh` reads these lines."""

UNANNOUNCED: Final = "0.2.0 or older"
"""These releases announce neither a version nor features."""
MISNUMBERED: Final = "0.3.0"
"""This release calls itself 0.1.0, announces only some of its features, and keeps no record."""

PREVIOUS: Final = list(RELEASES)[-1]
"""The release to which a node can return until its upgrade is finished."""
PREVIOUS_REVISIONS: Mapping[str, str] = MappingProxyType(
    {
        "admin": "0001",
        "autoscaling": "0001",
        "compute": "0007",
        "ec2": "0003",
        "elb": "0001",
        "identity": "0006",
        "image": "0002",
        "metering": "0005",
        "net": "0010",
        "orchestration": "0006",
        "sagas": "0003",
        "ssm": "0001",
        "volume": "0004",
    }
)
"""The newest revision of each service's tables that `PREVIOUS` can open."""


def recognize(reported: str) -> str:
    """Return the true version of a node, given the one that its supervisor reports, if any.

    A build between two releases keeps the suffix with its commit.
    """
    if not reported:
        return UNANNOUNCED
    number, _, commit = reported.partition("+")
    number = MISNUMBERED if number == "0.1.0" else number
    return number if commit in ("", RELEASES.get(number)) else f"{number}+{commit}"
