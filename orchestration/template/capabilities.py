"""The capabilities with which a caller acknowledges that a template creates IAM resources."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from orchestration.errors import InsufficientCapabilities
from orchestration.template.template import Template

IAM: Final = "CAPABILITY_IAM"
NAMED_IAM: Final = "CAPABILITY_NAMED_IAM"
_PREFIX: Final = "AWS::IAM::"
_RELEASED: Final = ("AWS::IAM::User", "AWS::IAM::AccessKey")
"""Earlier releases created these without any `Capabilities`, and their stacks still may."""
_NAMED: Final = ("User", "Group", "Role", "InstanceProfile", "ManagedPolicy")


def required_capabilities(template: Template) -> list[str]:
    """Return the capabilities that a template's own resources need."""
    iam = [entry for entry in template.resources.values() if entry.type.startswith(_PREFIX)]
    for resource in iam:
        noun = resource.type.removeprefix(_PREFIX)
        if noun in _NAMED and f"{noun}Name" in resource.properties:
            return [NAMED_IAM]
    return [IAM] if iam else []


def check_capabilities(
    template: Template, acknowledged: Collection[str], *, is_strict: bool = False
) -> None:
    """Refuse a template that needs more than the caller acknowledged.

    Args:
        is_strict: whether users and access keys need a capability too.

    Raises:
        InsufficientCapabilities: a capability is missing.
    """
    types = {resource.type for resource in template.resources.values()}.difference(_RELEASED)
    if not (is_strict or acknowledged or any(name.startswith(_PREFIX) for name in types)):
        return
    missing = [name for name in required_capabilities(template) if name not in acknowledged]
    if missing and NAMED_IAM not in acknowledged:
        raise InsufficientCapabilities(f"Requires capabilities : [{', '.join(missing)}]")
