"""From what was given for a stack to its design, with all that can be checked before."""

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
"""Resources of a stack, Heat's limit."""


async def design_for(state: Orchestration, stack: StackRow) -> Design:
    """Return what a stack is to be.

    Raises:
        StackValidationFailed: that makes no sense.
    """
    project_id, region = stack["project_id"], state.neighbours.region

    def read(tx: Transaction) -> tuple[Given | None, Mapping[str, Any]]:
        return stacks.given_of(tx, stack), stacks.exports(tx, project_id)

    given, exports = await state.read(read)
    if given is None:
        raise StackValidationFailed("nobody said what the stack is to be")
    facts = Facts(name=stack["name"], id=stack["id"], project_id=project_id, region=region)
    return await state.compute(project_id, build, given, facts, exports)


async def design_or_none(state: Orchestration, stack: StackRow) -> Design | None:
    """Return what a stack is to be; None if that makes no sense, which its status explains."""
    try:
        return await design_for(state, stack)
    except StackValidationFailed:
        return None


def build(given: Given, facts: Facts, exports: Mapping[str, Any]) -> Design:
    """Return a design whose resources are in the order in which they are made.

    Raises:
        StackValidationFailed: something given makes no sense; the error names the place.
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
    """Return the resource types that a template uses, by the names that it uses.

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
    """The resources of a template before any is there: what one may ask of them, not the answer."""

    def __init__(self, design: Design) -> None:
        """Take the template."""
        self._design = design

    def reference(self, _name: str) -> Any:
        """Return that it is not known."""
        return UNKNOWN

    def attribute(self, name: str, attribute: str) -> Any:
        """Return that it is not known, if there will be such an attribute."""
        kind = kind_of(self._design.resources[name].type, self._design.given)
        if attribute and not kind.has_attribute(attribute):
            raise StackValidationFailed(
                f"The Referenced Attribute ({name} {attribute}) is incorrect."
            )
        return UNKNOWN


def check(design: Design) -> dict[str, dict[str, Any]]:
    """Check all of a template that needs no other service; return each resource's properties.

    Raises:
        StackValidationFailed: something is wrong; the error names the place.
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
    """Check that the things exist which the properties name.

    Args:
        properties: as `check` returned them.
        find: returns ids of things that the template names.

    Raises:
        StackValidationFailed: one does not; the error names the place.
        RefusedError: a service that has to know does not answer.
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
