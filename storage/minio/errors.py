"""The errors of the admin API."""

from __future__ import annotations


class AdminError(Exception):
    """An error with one of MinIO's codes, by which its clients decide what to do."""

    def __init__(self, status: int, code: str, message: str) -> None:
        self.status = status
        self.code = code
        self.message = message
        super().__init__(f"{code}: {message}")


def invalid(message: str) -> AdminError:
    """Return the error for an invalid argument."""
    return AdminError(400, "XMinioAdminInvalidArgument", message)


def no_such(kind: str, name: str) -> AdminError:
    """Return the error for a missing user, group, policy or service account."""
    code = f"XMinioAdminNoSuch{kind.title().replace(' ', '')}"
    return AdminError(404, code, f"The {kind} {name[:128]} does not exist.")
