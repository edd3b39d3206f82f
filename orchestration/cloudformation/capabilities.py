"""The capabilities with which a caller acknowledges that a template creates IAM resources."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from orchestration.cloudformation.errors import CloudFormationError
from orchestration.template.template import Template

IAM: Final = "CAPABILITY_IAM"
NAMED_IAM: Final = "CAPABILITY_NAMED_IAM"


def required_capabilities(template: Template) -> list[str]:
    """Return the capabilities that a template's own resources need."""
    iam = [one for one in template.resources.values() if one.type.startswith("AWS::IAM::")]
    if any(one.type == "AWS::IAM::User" and "UserName" in one.properties for one in iam):
        return [NAMED_IAM]
    return [IAM] if iam else []


def check_capabilities(template: Template, acknowledged: Collection[str]) -> None:
    """Refuse a template that needs more than the caller acknowledged.

    Raises:
        CloudFormationError: a capability is missing.
    """
    missing = [one for one in required_capabilities(template) if one not in acknowledged]
    if missing and NAMED_IAM not in acknowledged:
        message = f"Requires capabilities : [{', '.join(missing)}]"
        raise CloudFormationError("InsufficientCapabilitiesException", message)
