"""Errors, and their gRPC status codes."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from atoll.errors import OperatorError
from storage.volume import errors
from storage.volume.remote.protocol import ForbiddenError, TokenError


class CsiError(Exception):
    """A call fails with the status code of this name."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code = code


_CODES: Final[Mapping[type[Exception], str]] = {
    TokenError: "UNAUTHENTICATED",
    ForbiddenError: "PERMISSION_DENIED",
    errors.MissingError: "NOT_FOUND",
    errors.ExistsError: "ALREADY_EXISTS",
    errors.InUseError: "FAILED_PRECONDITION",
    errors.MissingKeyError: "FAILED_PRECONDITION",
    errors.NoRoomError: "RESOURCE_EXHAUSTED",
    errors.VolumeError: "INVALID_ARGUMENT",
    errors.DamagedError: "DATA_LOSS",
    errors.UnreachableError: "UNAVAILABLE",
    OperatorError: "FAILED_PRECONDITION",
    OSError: "INTERNAL",
}
EXPECTED: Final[tuple[type[Exception], ...]] = (CsiError, *_CODES)


def code_of(error: Exception) -> str:
    """Return the name of an error's status code."""
    if isinstance(error, CsiError):
        return error.code
    return next((code for kind, code in _CODES.items() if isinstance(error, kind)), "INTERNAL")
