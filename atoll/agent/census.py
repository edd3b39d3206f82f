"""The duty `census`, in which a service counts its agents for metrics and `atoll health`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

NAME: Final = "census"
INTERVAL_S: Final = 5.0


def count_agents(are_up: Sequence[bool]) -> dict[str, int]:
    """Return the duty's report, given whether each enabled agent is up."""
    up = sum(are_up)
    return {"agents_up": up, "agents_down": len(are_up) - up}
