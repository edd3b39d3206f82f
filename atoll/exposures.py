"""Credentials that a stolen node reveals, and that a rotation keeps because clients hold them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Final, NamedTuple

ADDRESS: Final = "control.exposures"
"""Where the bus returns those of all services: at most `LISTED_MAX`, and the number of the rest."""
LISTED_MAX: Final = 5000
ROLE: Final = "operator"
"""The role of commands on the bus."""


class Exposure(NamedTuple):
    """One credential. Its name identifies it to an operator, and contains no secret."""

    kind: str
    name: str


ExposureSource = Callable[[], Awaitable[Sequence[Exposure]]]
