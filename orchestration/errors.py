"""Heat's errors. Clients tell them apart by `wire_name`, which is the name that Heat uses."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from atoll.failures import (
    ConflictError,
    ForbiddenError,
    FormattedFailure,
    InvalidError,
    NotFoundError,
)


class StackValidationFailed(InvalidError):
    """A template, or what was said with it, cannot be used.

    Attributes:
        reason: what is wrong.
        place: where: names from the top of the template down.
    """

    wire_name = "StackValidationFailed"

    def __init__(self, reason: str, *place: str | int) -> None:
        self.reason = reason
        self.place: tuple[str | int, ...] = place
        super().__init__(reason)

    def __str__(self) -> str:
        """Return the place and the reason."""
        return f"{'.'.join(map(str, self.place))}: {self.reason}" if self.place else self.reason


@contextmanager
def at(*place: str | int) -> Iterator[None]:
    """Have errors of the block name a place in the template, above the one that they name."""
    try:
        yield
    except StackValidationFailed as failure:
        failure.place = (*place, *failure.place)
        raise


class InvalidTemplateVersion(StackValidationFailed):
    """The template does not say in a known way what kind of template it is."""

    wire_name = "InvalidTemplateVersion"


class InvalidTemplateSection(StackValidationFailed):
    """The template has a part that there is none of."""

    wire_name = "InvalidTemplateSection"


class UserParameterMissing(StackValidationFailed):
    """A parameter has no value."""

    wire_name = "UserParameterMissing"


class UnknownUserParameter(StackValidationFailed):
    """A value was given for a parameter that the template does not have."""

    wire_name = "UnknownUserParameter"


class RequestLimitExceeded(StackValidationFailed):
    """The template is larger than a stack may be."""

    wire_name = "RequestLimitExceeded"


class EntityNotFound(FormattedFailure, NotFoundError):
    """Something was not found; takes its kind and its name."""

    wire_name = "EntityNotFound"
    template = "The {} ({}) could not be found."


class ResourceNotFound(FormattedFailure, NotFoundError):
    """A stack has no such resource; takes the names of the resource and the stack."""

    wire_name = "ResourceNotFound"
    template = "The Resource ({}) could not be found in Stack {}."


class NotFound(FormattedFailure, NotFoundError):
    """Something was not found; takes the message."""

    wire_name = "NotFound"


class StackExists(ConflictError):
    """Another stack has the name."""

    wire_name = "StackExists"

    def __init__(self, name: str) -> None:
        super().__init__(f"The Stack ({name}) already exists.")


class ActionInProgress(ConflictError):
    """The stack is being changed."""

    wire_name = "ActionInProgress"

    def __init__(self, name: str, action: str) -> None:
        super().__init__(f"Stack {name} already has an action ({action}) in progress.")


class ExportInUse(ConflictError):
    """Another stack imports an export that would change or disappear."""

    wire_name = "ExportInUse"

    def __init__(self, export: str, importer: str) -> None:
        super().__init__(f"Export {export} cannot be changed or deleted: {importer} imports it.")


class NotSupported(InvalidError):
    """This cloud does not do that."""

    wire_name = "NotSupported"


class Forbidden(ForbiddenError):
    """The caller may not do this."""

    wire_name = "Forbidden"
