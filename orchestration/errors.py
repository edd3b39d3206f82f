"""What Heat says when it does not do what it was asked.

Clients tell errors apart by the names of these classes, which are Heat's.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from atoll.failures import ConflictError, ForbiddenError, InvalidError, NotFoundError


class StackValidationFailed(InvalidError):
    """A template, or what was said with it, cannot be used.

    Attributes:
        reason: what is wrong.
        place: where: names from the top of the template down.
    """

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


class InvalidTemplateSection(StackValidationFailed):
    """The template has a part that there is none of."""


class UserParameterMissing(StackValidationFailed):
    """A parameter has no value."""


class UnknownUserParameter(StackValidationFailed):
    """A value was given for a parameter that the template does not have."""


class RequestLimitExceeded(StackValidationFailed):
    """The template is larger than a stack may be."""


class EntityNotFound(NotFoundError):
    """There is no such thing, or none that the caller sees."""

    def __init__(self, entity: str, name: str) -> None:
        self.args = (f"The {entity} ({name}) could not be found.",)


class ResourceNotFound(NotFoundError):
    """A stack has no such resource."""

    def __init__(self, name: str, stack: str) -> None:
        self.args = (f"The Resource ({name}) could not be found in Stack {stack}.",)


class NotFound(NotFoundError):
    """There is no such thing; the sentence says which."""

    def __init__(self, sentence: str) -> None:
        self.args = (sentence,)


class StackExists(ConflictError):
    """Another stack has the name."""

    def __init__(self, name: str) -> None:
        super().__init__(f"The Stack ({name}) already exists.")


class ActionInProgress(ConflictError):
    """The stack is being changed."""

    def __init__(self, name: str, action: str) -> None:
        super().__init__(f"Stack {name} already has an action ({action}) in progress.")


class NotSupported(InvalidError):
    """This cloud does not do that."""


class Forbidden(ForbiddenError):
    """The caller may not do this."""
