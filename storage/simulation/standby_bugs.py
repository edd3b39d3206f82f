"""The patches of `storage.simulation.planted` for standby sites."""

from __future__ import annotations

from typing import Any

from storage.simulation.patches import Real


def ignore_waiting(real: Real, follower: Any, record: Any) -> Any:
    """Report progress as if no copy were unfinished."""
    waiting, follower._waiting = follower._waiting, {}
    try:
        return real(follower, record)
    finally:
        follower._waiting = waiting


def ignore_tokens(real: Real, before: Any, now: Any, *rest: Any) -> Any:
    """Overlook that a log has started anew."""
    return real(before._replace(tokens=now.tokens), now, *rest)
