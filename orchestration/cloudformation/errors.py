"""What CloudFormation says when it does not do what it was asked."""

from __future__ import annotations

from atoll.failures import CodedError


class CloudFormationError(CodedError):
    """A rejected request. Clients see CloudFormation's error code, not the name of this class."""

    wire_name = "Refusal"


def missing(name: str) -> CloudFormationError:
    """Return the refusal for a stack that is not there, by which clients know that."""
    return CloudFormationError("ValidationError", f"Stack with id {name} does not exist")
