"""A resource's deletion, replacement and update policies. One that we cannot honour is refused."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, TypeVar

from orchestration.errors import StackValidationFailed, at
from orchestration.resources.properties import read_properties
from orchestration.resources.resource_type import ResourceType
from orchestration.template.design import StackDefinition
from orchestration.template.values import has_unknown

DELETE: Final = "delete"
RETAIN: Final = "retain"
RETAIN_EXCEPT_ON_CREATE: Final = "retainexceptoncreate"

T = TypeVar("T")


@dataclass(frozen=True, kw_only=True)
class Policies:
    """The policies of one resource.

    Attributes:
        deletion: applies when the resource leaves the stack.
        replacement: applies to the old resource when it is replaced; empty if `deletion` does.
        update: the type's `update_policy`.
    """

    deletion: str = DELETE
    replacement: str = ""
    update: Mapping[str, Any] = field(default_factory=dict)

    @property
    def retains(self) -> bool:
        """Whether the physical resource is kept when the resource is removed from the stack."""
        return self.deletion != DELETE

    def retains_replaced(self, *, was_retained: bool) -> bool:
        """Return whether the old resource outlives its replacement."""
        return self.replacement == RETAIN if self.replacement else self.retains or was_retained


def policies_of(definition: StackDefinition, name: str, resource_type: ResourceType) -> Policies:
    """Return the policies of a resource.

    Raises:
        StackValidationFailed: one is invalid, or not supported.
    """
    resource, is_hot = definition.resources[name], definition.template.is_hot

    def read(word: str, expression: Any, reader: Callable[[Any], T]) -> T:
        value = definition.policy(name, word, expression)
        with at("resources", name, word):
            return reader(value)

    words = ("deletion_policy", "update_policy") if is_hot else ("DeletionPolicy", "UpdatePolicy")
    deletion = read(words[0], resource.deletion, _deletion) or DELETE
    try:
        replacement = read("UpdateReplacePolicy", resource.replacement, _replacement)
        update = read(words[1], resource.update_policy, partial(_update_policy, resource_type))
        if resource.creation_policy:
            reason = "It is not supported. Remove it, and wait for signals with a WaitCondition."
            raise StackValidationFailed(reason, "resources", name, "CreationPolicy")
    except StackValidationFailed:
        if not definition.inputs.is_lenient:
            raise
        return Policies(deletion=deletion)
    return Policies(deletion=deletion, replacement=replacement, update=update)


def _deletion(written: Any) -> str:
    is_special = str(written).lower() == RETAIN_EXCEPT_ON_CREATE
    return RETAIN_EXCEPT_ON_CREATE if is_special else _replacement(written)


def _replacement(written: Any) -> str:
    if written is None:
        return ""
    if str(written).lower() not in (DELETE, RETAIN):
        raise StackValidationFailed("This policy is not supported; use Delete or Retain.")
    return DELETE if str(written).lower() == DELETE else RETAIN


def _update_policy(resource_type: ResourceType, written: Any) -> dict[str, Any]:
    if not written:
        return {}
    if not resource_type.update_policy:
        raise StackValidationFailed(f"{resource_type.type} supports no update policy. Remove it.")
    if not isinstance(written, dict) or has_unknown(written):
        raise StackValidationFailed("It must be a mapping that refers to no resource.")
    return read_properties(resource_type.update_policy, written)
