"""The errors of Nova's API. Their messages are Nova's, because clients match on them."""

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
    """The server's current state does not allow the action."""

    def __init__(self, action: str, server_id: str, attribute: str, state: str) -> None:
        super().__init__(
            f"Cannot '{action}' instance {server_id} while it is in {attribute} {state}"
        )


class LockedError(ConflictError):
    """The server is locked, and the caller is not an administrator."""

    def __init__(self, server_id: str) -> None:
        super().__init__(f"Instance {server_id} is locked")


class QuotaError(ForbiddenError):
    """The request would exceed a quota."""

    def __init__(self, name: str, requested: int, used: int, limit: int) -> None:
        super().__init__(
            f"Quota exceeded for {name}: Requested {requested}, but already used {used} of {limit} "
            f"{name}"
        )


class NoHostError(InvalidError):
    """No host has enough capacity and meets the server's constraints."""
