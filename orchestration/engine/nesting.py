"""Checks the nested stacks of a template before anything is created.

It checks only values that are known beforehand, for a bounded time. The engine enforces the same
limits on whatever this could not foresee: see `orchestration.service.tree`.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from orchestration.engine.blueprint import ExpectedResources, check_types
from orchestration.engine.policies import policies_of
from orchestration.errors import RequestLimitExceeded, StackValidationFailed, at
from orchestration.resources.groups import COUNT_MAX
from orchestration.resources.nested import Stack, TemplateResource
from orchestration.resources.properties import read_properties
from orchestration.resources.registry import type_of
from orchestration.resources.resource_type import ResourceType
from orchestration.service.tree import check_limits
from orchestration.template.design import StackDefinition, StackInputs
from orchestration.template.limits import CHARACTERS_PER_STEP, STEPS_MAX, check_size, measure
from orchestration.template.substitution import members
from orchestration.template.values import UNKNOWN, has_unknown

_GROUPS: Final = {
    "OS::Heat::ResourceGroup": ("resource_def", "count"),
    "OS::Heat::AutoScalingGroup": ("resource", "min_size"),
}
"""Group type → its properties for the member definition and for the minimum number of members."""


def check_nesting(definition: StackDefinition) -> None:
    """Check the limits of a stack's tree, and the resource types and policies in it.

    Raises:
        StackValidationFailed: one of them is refused; the error names the place.
    """
    _Walk().visit(definition, depth=0, copies=1)


class _Walk:
    """Visits nested stacks depth first. One member represents all members of a group."""

    def __init__(self) -> None:
        self._resource_count = self._steps = 0

    def visit(self, definition: StackDefinition, *, depth: int, copies: int) -> None:
        self._resource_count += copies * len(definition.resources)
        check_limits(resource_count=self._resource_count)
        for name, resource in definition.resources.items():
            if self._steps > STEPS_MAX:
                return
            resource_type = type_of(resource.type, definition.inputs)
            if depth and _has_known_policies(definition, name):
                policies_of(definition, name, resource_type)
            if isinstance(resource_type, TemplateResource | Stack) or resource_type.type in _GROUPS:
                with at("resources", name):
                    self._visit_nested(definition, name, resource_type, depth + 1, copies)

    def _visit_nested(
        self,
        outer: StackDefinition,
        name: str,
        resource_type: ResourceType,
        depth: int,
        copies: int,
    ) -> None:
        try:
            written = outer.properties(name, ExpectedResources(outer))
            properties = read_properties(resource_type.schema(outer.inputs), written)
            inputs, count = _nested(resource_type, properties, outer.inputs)
            if not count:
                return
            check_limits(depth=depth)
            self._steps += _reading_steps(inputs)
            definition = StackDefinition(inputs, outer.identity, lambda _name: UNKNOWN)
        except RequestLimitExceeded:
            raise
        except StackValidationFailed:  # perhaps only because a value is not known yet
            return
        self._steps += definition.budget.steps + definition.budget.characters // CHARACTERS_PER_STEP
        check_types(definition)
        self.visit(definition, depth=depth, copies=copies * count)


def _has_known_policies(definition: StackDefinition, name: str) -> bool:
    """Return False if a policy may depend on a parameter whose value is not known yet."""
    resource = definition.resources[name]
    written = [resource.deletion, resource.replacement, resource.update_policy]
    try:
        return not any(has_unknown(definition.policy(name, "policy", one)) for one in written)
    except StackValidationFailed:
        return False


def _reading_steps(inputs: StackInputs) -> int:
    values, characters = measure(inputs.template)
    return 50 + len(inputs.defaults) + values + characters // 4


def _nested(
    resource_type: ResourceType, properties: Mapping[str, Any], outer: StackInputs
) -> tuple[StackInputs, int]:
    """Return a nested stack's inputs and its number of copies; 0 if they are not known yet."""
    if isinstance(resource_type, TemplateResource):
        return replace(outer, template=outer.files[resource_type.type], parameters=properties), 1
    if isinstance(resource_type, Stack):
        template, parameters = properties["template"], properties["parameters"]
        if has_unknown(template) or parameters is UNKNOWN:
            return outer, 0
        return replace(outer, template=template, parameters=parameters, defaults={}), 1
    definition, count = (properties[name] for name in _GROUPS[resource_type.type])
    word = properties.get("index_var", "%index%")
    if UNKNOWN in (definition, count, word) or count < 1:
        return outer, 0
    if count > COUNT_MAX:
        raise RequestLimitExceeded(f"A group has at most {COUNT_MAX} members.")
    resources = members(definition, word, ["0"])
    values, characters = measure(resources)
    check_size(values=count * (values - 1), characters=count * characters)
    template = {"heat_template_version": "2021-04-16", "resources": resources}
    return replace(outer, template=template, parameters={}, defaults={}), count
