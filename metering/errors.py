"""What Gnocchi says when it refuses something. Clients tell errors apart by these sentences."""

from __future__ import annotations

from atoll.failures import (
    ConflictError,
    ForbiddenError,
    FormattedFailure,
    NotFoundError,
    TooLargeError,
)


class MissingError(NotFoundError):
    """A resource was not found, in Gnocchi's wording."""

    wire_name = "MissingError"
    template = "{kind} {name} does not exist"


class AlarmMissingError(FormattedFailure, NotFoundError):
    """The alarm with the given id was not found, in Aodh's wording."""

    wire_name = "AlarmMissingError"
    template = "Alarm {} not found"


class TakenError(ConflictError):
    """There is such a thing already."""

    wire_name = "TakenError"

    def __init__(self, kind: str, name: str) -> None:
        super().__init__(f"{kind} {name} already exists")


class TooManyThingsError(TooLargeError):
    """The project has as many as it may."""

    wire_name = "TooManyThingsError"

    def __init__(self, quota: str, limit: int) -> None:
        super().__init__(f"This project may have {limit} {quota}, and has them.")


class NotYoursError(ForbiddenError):
    """The caller sees this, but another project made it."""

    wire_name = "NotYoursError"

    def __init__(self, kind: str, name: str) -> None:
        super().__init__(f"{kind} {name} was made by another project, which alone may change it.")


class CountedError(ForbiddenError):
    """The cloud itself counts this, so nobody else may change it."""

    wire_name = "CountedError"

    def __init__(self, kind: str, name: str) -> None:
        super().__init__(f"{kind} {name} is counted by the cloud itself; nobody can change it.")
