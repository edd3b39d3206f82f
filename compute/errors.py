"""What Nova says when it does not do what it was asked.

The sentences are the protocol's: clients and people search for them.
"""

from __future__ import annotations

from atoll import failures
from atoll.failures import (
    ConflictError,
    ForbiddenError,
    FormattedFailure,
    InvalidError,
)


class NotFoundError(FormattedFailure, failures.NotFoundError):
    """A resource was not found. Nova words each case differently, so this takes the message."""


class ServerNotFoundError(NotFoundError):
    """The server with the given id was not found."""

    template = "Instance {} could not be found."


class FlavorNotFoundError(NotFoundError):
    """The flavor with the given id was not found."""

    template = "Flavor {} could not be found."


class StateError(ConflictError):
    """A server cannot do that in the state that it is in."""

    def __init__(self, action: str, server_id: str, attribute: str, state: str) -> None:
        super().__init__(
            f"Cannot '{action}' instance {server_id} while it is in {attribute} {state}"
        )


class LockedError(ConflictError):
    """Somebody locked the server, so that nothing happens to it."""

    def __init__(self, server_id: str) -> None:
        super().__init__(f"Instance {server_id} is locked")


class QuotaError(ForbiddenError):
    """The project has as much as it may."""

    def __init__(self, name: str, wanted: int, used: int, limit: int) -> None:
        super().__init__(
            f"Quota exceeded for {name}: Requested {wanted}, but already used {used} of {limit} "
            f"{name}"
        )


class NoHostError(InvalidError):
    """No host has room for a server, or may have it."""
