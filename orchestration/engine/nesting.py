"""Checks the nested stacks of a template before anything is created.

It checks only values that are known beforehand, for a bounded time. The engine enforces the same
limits on whatever this could not foresee: see `orchestration.service.tree`.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from orchestration.engine.blueprint import Expected, check_types
from orchestration.errors import RequestLimitExceeded, StackValidationFailed, at
from orchestration.resources.groups import COUNT_MAX
from orchestration.resources.nested import Stack, TemplateKind
from orchestration.resources.properties import read_properties
from orchestration.resources.registry import kind_of
from orchestration.resources.resource_type import Kind
from orchestration.service.tree import check_limits
from orchestration.template.design import Design, Given
from orchestration.template.limits import CHARACTERS_PER_STEP, STEPS_MAX, check_size, measure
from orchestration.template.substitution import members
from orchestration.template.values import UNKNOWN, has_unknown

_GROUPS: Final = {
    "OS::Heat::ResourceGroup": ("resource_def", "count"),
    "OS::Heat::AutoScalingGroup": ("resource", "min_size"),
}
"""Group type → its properties for the member definition and for the minimum number of members."""


def check_nesting(design: Design) -> None:
    """Check the limits of a stack's tree, and the resource types in it.

    Raises:
        StackValidationFailed: a limit is exceeded or a type is unknown; the error names the place.
    """
    _Walk().visit(design, depth=0, copies=1)


class _Walk:
    """Visits nested stacks depth first. One member represents all members of a group."""

    def __init__(self) -> None:
        self._resource_count = self._steps = 0

    def visit(self, design: Design, *, depth: int, copies: int) -> None:
        self._resource_count += copies * len(design.resources)
        check_limits(resource_count=self._resource_count)
        for name, resource in design.resources.items():
            if self._steps > STEPS_MAX:
                return
            kind = kind_of(resource.type, design.given)
            if isinstance(kind, TemplateKind | Stack) or kind.type in _GROUPS:
                with at("resources", name):
                    self._visit_nested(design, name, kind, depth + 1, copies)

    def _visit_nested(self, outer: Design, name: str, kind: Kind, depth: int, copies: int) -> None:
        try:
            written = outer.properties(name, Expected(outer))
            properties = read_properties(kind.schema(outer.given), written)
            given, count = _nested(kind, properties, outer.given)
            if not count:
                return
            check_limits(depth=depth)
            self._steps += _reading_steps(given)
            design = Design(given, outer.facts, lambda _name: UNKNOWN)
        except RequestLimitExceeded:
            raise
        except StackValidationFailed:  # perhaps only because a value is not known yet
            return
        self._steps += design.budget.steps + design.budget.characters // CHARACTERS_PER_STEP
        check_types(design)
        self.visit(design, depth=depth, copies=copies * count)


def _reading_steps(given: Given) -> int:
    values, characters = measure(given.template)
    return 50 + len(given.defaults) + values + characters // 4


def _nested(kind: Kind, properties: Mapping[str, Any], outer: Given) -> tuple[Given, int]:
    """Return a nested stack's inputs and its number of copies; 0 if they are not known yet."""
    if isinstance(kind, TemplateKind):
        return replace(outer, template=outer.files[kind.type], parameters=properties), 1
    if isinstance(kind, Stack):
        template, parameters = properties["template"], properties["parameters"]
        if has_unknown(template) or parameters is UNKNOWN:
            return outer, 0
        return replace(outer, template=template, parameters=parameters, defaults={}), 1
    definition, count = (properties[name] for name in _GROUPS[kind.type])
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
