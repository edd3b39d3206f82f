"""Errors with Keystone's messages, because clients look for these texts."""

from __future__ import annotations

from collections.abc import Sequence

from atoll import failures
from atoll.failures import InvalidError, UnauthenticatedError

__all__ = [
    "ConflictError",
    "ForbiddenError",
    "InvalidError",
    "MoreMethodsError",
    "NotFoundError",
    "UnknownCallerError",
    "duplicate",
    "expected",
]


class UnknownCallerError(UnauthenticatedError):
    """The caller could not be authenticated. Only the log says what exactly was wrong.

    Attributes:
        reason: what was wrong.
    """

    wire_name = "UnknownCallerError"

    def __init__(self, reason: str, message: str = "") -> None:
        self.reason = reason
        super().__init__(message or "The request you have made requires authentication.")


class MoreMethodsError(UnknownCallerError):
    """The methods used so far succeeded, but the user must use further ones.

    Attributes:
        user_id: the user.
        methods: the methods that succeeded.
        rules: sets of methods; one complete set is enough.
    """

    wire_name = "MoreMethodsError"

    def __init__(
        self, user_id: str, methods: tuple[str, ...], rules: Sequence[Sequence[str]]
    ) -> None:
        self.user_id = user_id
        self.methods = methods
        self.rules = rules
        super().__init__("the user must use more methods")


class ForbiddenError(failures.ForbiddenError):
    """The caller lacks the permission, or the present state forbids it for everyone."""

    wire_name = "ForbiddenError"

    def __init__(
        self, message: str = "You are not authorized to perform the requested action."
    ) -> None:
        super().__init__(message)


class NotFoundError(failures.NotFoundError):
    """A resource of identity was not found."""

    wire_name = "MissingError"


class ConflictError(failures.ConflictError):
    """The request contradicts an existing resource."""

    wire_name = "ConflictError"

    def __init__(self, kind: str, details: str) -> None:
        super().__init__(f"Conflict occurred attempting to store {kind} - {details}.")


def duplicate(kind: str, name: str, domain_id: str | None = None) -> ConflictError:
    """Return the error for a name that already exists."""
    where = f" at domain ID {domain_id}" if domain_id else ""
    return ConflictError(kind, f"Duplicate entry found with name {name}{where}")


def expected(attribute: str, target: str) -> InvalidError:
    """Return the error for a missing attribute."""
    return InvalidError(
        f"Expecting to find {attribute} in {target}. The server could not comply with the request "
        "since it is either malformed or otherwise incorrect. The client is assumed to be in error."
    )
