"""Errors of CloudFormation's API."""

from __future__ import annotations

from atoll.failures import CodedError


class CloudFormationError(CodedError):
    """A rejected request. Clients see CloudFormation's error code, not the name of this class."""

    wire_name = "Refusal"


def missing(name: str) -> CloudFormationError:
    """Return the error for an unknown stack. AWS clients match on its exact text."""
    return CloudFormationError("ValidationError", f"Stack with id {name} does not exist")
