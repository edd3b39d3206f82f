"""Errors with Gnocchi's and Aodh's messages, because clients tell errors apart by their text."""

from __future__ import annotations

from atoll import failures
from atoll.failures import (
    ConflictError,
    ForbiddenError,
    FormattedFailure,
    TooLargeError,
)


class NotFoundError(failures.NotFoundError):
    """A resource was not found, in Gnocchi's wording."""

    wire_name = "MissingError"
    template = "{kind} {name} does not exist"


class AlarmNotFoundError(FormattedFailure, failures.NotFoundError):
    """The alarm with the given id was not found, in Aodh's wording."""

    wire_name = "AlarmMissingError"
    template = "Alarm {} not found"


class AlreadyExistsError(ConflictError):
    """A resource with this name or id already exists."""

    wire_name = "TakenError"

    def __init__(self, kind: str, name: str) -> None:
        super().__init__(f"{kind} {name} already exists")


class QuotaExceededError(TooLargeError):
    """The project's quota is used up."""

    wire_name = "TooManyThingsError"

    def __init__(self, quota: str, limit: int) -> None:
        super().__init__(f"Quota exceeded: the project has {limit} {quota}, which is its limit.")


class NotOwnerError(ForbiddenError):
    """The caller can see the resource, but another project created it."""

    wire_name = "NotYoursError"

    def __init__(self, kind: str, name: str) -> None:
        super().__init__(f"{kind} {name} can be changed only by the project that created it.")


class CloudOwnedError(ForbiddenError):
    """The cloud meters the resource itself, so it is read-only for all users."""

    wire_name = "CountedError"

    def __init__(self, kind: str, name: str) -> None:
        super().__init__(f"{kind} {name} is read-only: it is metered by the cloud itself.")
