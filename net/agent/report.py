"""The results of reconciling a host."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Plugged:
    """A guest's port that is ready for use: its tap, and the namespace that contains it."""

    namespace: str
    tap: str
    mac: str
    mtu: int


@dataclass(frozen=True, slots=True)
class Report:
    """The state of a host after reconciling.

    Attributes:
        done: the applied revision of each network and router, by id.
        problems: by id, the error that prevented applying the desired revision.
        unknown: the cloud's namespaces and taps that no document names.
    """

    done: Mapping[str, int]
    problems: Mapping[str, str]
    unknown: Collection[str]
