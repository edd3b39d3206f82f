"""Builds a stack's definition from its inputs, and validates it before anything is created."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import AbstractContextManager
from typing import Any, Final

import trio

from orchestration.errors import (
    EntityNotFound,
    RequestLimitExceeded,
    StackValidationFailed,
    at,
)
from orchestration.facade import Orchestration
from orchestration.model import StackRow
from orchestration.resources.properties import Find, Properties, read_properties, with_ids
from orchestration.resources.registry import kind_of
from orchestration.resources.resource_type import Kind
from orchestration.service import stacks
from orchestration.service.transaction import Transaction
from orchestration.template.design import Design, Facts, Given
from orchestration.template.values import UNKNOWN

RESOURCES_MAX: Final = 1000
"""Maximum number of resources in one template, as in Heat."""


async def design_for(state: Orchestration, stack: StackRow) -> Design:
    """Build the definition of a stored stack.

    Raises:
        StackValidationFailed: its template or parameters are invalid.
    """
    project_id, region = stack["project_id"], state.neighbours.region

    def read(tx: Transaction) -> tuple[Given | None, Mapping[str, Any]]:
        return stacks.given_of(tx, stack), stacks.exports(tx, project_id)

    given, exports = await state.read(read)
    if given is None:
        raise StackValidationFailed("The stack has no template.")
    facts = Facts(name=stack["name"], id=stack["id"], project_id=project_id, region=region)
    return await state.compute(project_id, build, given, facts, exports)


async def design_or_none(state: Orchestration, stack: StackRow) -> Design | None:
    """Build the definition of a stored stack; None if it is invalid, which its status reports."""
    try:
        return await design_for(state, stack)
    except StackValidationFailed:
        return None


def build(given: Given, facts: Facts, exports: Mapping[str, Any]) -> Design:
    """Build a stack's definition, including the implicit dependencies between resource types.

    Raises:
        StackValidationFailed: the inputs are invalid; the error has the path in the template.
    """

    def imported(name: str) -> Any:
        if name not in exports:
            raise StackValidationFailed(f"No export named {name} found.")
        return exports[name]

    design = Design(given, facts, imported)
    by_type = check_types(design)
    design.follow(lambda type_: by_type[type_].follows)
    return design


def check_types(design: Design) -> dict[str, Kind]:
    """Return the resource types that a template uses, by their names in the template.

    Raises:
        StackValidationFailed: one is unknown, or there are too many resources.
    """
    if len(design.resources) > RESOURCES_MAX:
        raise RequestLimitExceeded(f"Maximum resources per stack exceeded: {RESOURCES_MAX}.")
    return {one.type: _kind(name, one.type, design.given) for name, one in design.resources.items()}


def _kind(name: str, type_: str, given: Given) -> Kind:
    try:
        return kind_of(type_, given)
    except EntityNotFound as error:
        raise StackValidationFailed(str(error), "resources", name) from error


class Expected:
    """Stands in for resources that do not exist yet, and checks the names of attributes."""

    def __init__(self, design: Design) -> None:
        """Use the resources of a definition."""
        self._design = design

    def reference(self, _name: str) -> Any:
        """Return UNKNOWN."""
        return UNKNOWN

    def attribute(self, name: str, attribute: str) -> Any:
        """Check that the resource's type has the attribute, and return UNKNOWN."""
        kind = kind_of(self._design.resources[name].type, self._design.given)
        if attribute and not kind.has_attribute(attribute):
            raise StackValidationFailed(
                f"The Referenced Attribute ({name} {attribute}) is incorrect."
            )
        return UNKNOWN


def check(design: Design) -> dict[str, dict[str, Any]]:
    """Validate a template without calling other services; return each resource's properties.

    Raises:
        StackValidationFailed: the template is invalid; the error has the path.
    """
    expected, found = Expected(design), {}
    for name in design.order():
        written = design.properties(name, expected)
        design.metadata(name, expected)
        with _at_properties(design, name):
            found[name] = read_properties(_schema(design, name), written)
    for name in design.outputs():
        design.output(name, expected)
        design.export(name)
    return found


async def check_references(
    design: Design, properties: Mapping[str, Mapping[str, Any]], find: Find
) -> None:
    """Check that the images, flavors, networks and so on that properties name exist.

    Args:
        properties: the result of `check`.

    Raises:
        StackValidationFailed: a name or id is unknown; the error has the path.
        RefusedError: a service rejected the lookup, or failed.
    """
    for name, values in properties.items():
        await trio.lowlevel.checkpoint()
        with _at_properties(design, name):
            await with_ids(_schema(design, name), values, find)


def _schema(design: Design, name: str) -> Properties:
    return kind_of(design.resources[name].type, design.given).schema(design.given)


def _at_properties(design: Design, name: str) -> AbstractContextManager[None]:
    if design.template.is_hot:
        return at("resources", name, "properties")
    return at("Resources", name, "Properties")
