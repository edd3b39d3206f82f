"""Maps errors to status codes, and to the response bodies that clients of each service expect."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from http import HTTPStatus
from typing import TypeAlias

from atoll.failures import (
    ConflictError,
    Failure,
    ForbiddenError,
    InvalidError,
    NotFoundError,
    TooLargeError,
    TooManyError,
    UnauthenticatedError,
    UnavailableError,
    UnsupportedError,
    wire_name_of,
)
from atoll.validation import ERRORS_MAX as ERRORS_MAX
from atoll.validation import VALUE_LENGTH_MAX as VALUE_LENGTH_MAX
from atoll.validation import explain as explain

STATUSES: Mapping[type[Failure], int] = {
    InvalidError: 400,
    UnauthenticatedError: 401,
    ForbiddenError: 403,
    NotFoundError: 404,
    ConflictError: 409,
    TooLargeError: 413,
    TooManyError: 429,
    UnsupportedError: 501,
    UnavailableError: 503,
}


class HttpError(Exception):
    """An error in the HTTP of a request. Errors in terms of a service are a `Failure`.

    Attributes:
        status: a code from 400 on.
        headers: further headers of the response.
        code: what the protocol calls it, if it has names of its own.
    """

    wire_name = "HttpError"
    code = ""

    def __init__(self, status: int, message: str, headers: Mapping[str, str] | None = None) -> None:
        self.status = status
        self.headers = headers or {}
        super().__init__(message)


class UnknownActionError(HttpError):
    """The path has no such action."""

    wire_name = "UnknownActionError"

    def __init__(self, action: str) -> None:
        super().__init__(400, f"There is no such action: {action[:64]}.")


@dataclass(frozen=True, slots=True)
class Problem:
    """An error as reported to a client.

    Attributes:
        status: a code from 400 on.
        message: what the caller can do about it, or that it is not the caller's fault.
        kind: wire name of the failure, such as "NotFoundError".
        request_id: the id with which an operator finds the details in the log.
        headers: further headers of the response.
        code: what the protocol calls the failure, if it has names of its own.
        details: the failure's `details`, for protocols that describe some errors with data.
        accept: the request's `Accept` header.
    """

    status: int
    message: str
    kind: str = ""
    request_id: str = ""
    headers: Mapping[str, str] | None = None
    code: str = ""
    details: Mapping[str, object] | None = None
    accept: str = ""

    @property
    def title(self) -> str:
        """The status in words."""
        return HTTPStatus(self.status).phrase


ErrorBody: TypeAlias = Callable[[Problem], Mapping[str, object]]
"""Encodes an error in the format that a service's clients expect."""


FAULT_NAMES: Mapping[int, str] = {
    400: "badRequest",
    401: "unauthorized",
    403: "forbidden",
    404: "itemNotFound",
    405: "badMethod",
    409: "conflictingRequest",
    413: "overLimit",
    429: "overLimit",
    503: "serviceUnavailable",
}
"""The key under which both Nova and Cinder report an error of each status."""


def fault_body(problem: Problem, names: Mapping[int, str] = FAULT_NAMES) -> Mapping[str, object]:
    """Encode an error as Nova and Cinder do."""
    fault = {"code": problem.status, "message": problem.message}
    return {names.get(problem.status, "computeFault"): fault}


def plain_body(problem: Problem) -> Mapping[str, object]:
    """Encode an error for an API that has no format of its own."""
    return {"error": {"code": problem.status, "message": problem.message}}


def problem_of(error: Failure | HttpError, request_id: str) -> Problem:
    """Return the report of an error for the client."""
    kind, code = wire_name_of(error), error.code
    if isinstance(error, HttpError):
        return Problem(error.status, str(error), kind, request_id, error.headers, code)
    status = next(STATUSES[one] for one in type(error).__mro__ if one in STATUSES)
    headers: dict[str, str] = {}
    if isinstance(error, TooManyError):
        headers["retry-after"] = str(max(1, round(error.retry_after_s)))
    details = getattr(error, "details", None)
    return Problem(status, str(error), kind, request_id, headers, code, details)
