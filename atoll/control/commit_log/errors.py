"""The errors of the commit log."""

from __future__ import annotations

from atoll.errors import OperatorError


class FencedError(Exception):
    """Another process has taken over the log. This one can never commit again."""


class NotReadyError(OperatorError):
    """The store does not have the complete tables, so this node cannot take over."""


class DamagedLogError(OperatorError):
    """An entry or a checkpoint cannot be used. Skipping it would lose acknowledged changes."""

    def __init__(self, problem: str) -> None:
        super().__init__(
            f"the services' commit log is damaged: {problem}; if no node can run the services, "
            "restore a copy with: atoll control restore --at TIME"
        )


class TrimmedError(Exception):
    """The entry is gone, because a checkpoint has replaced it."""
