"""The registry of resource types: built-in ones, and those from installed plug-ins."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cache
from importlib.metadata import entry_points

from atoll.log import get_logger
from orchestration.errors import EntityNotFound
from orchestration.resources import (
    aws,
    cinder,
    groups,
    heat,
    iam,
    nested,
    neutron,
    nova,
    scaling,
    swift,
)
from orchestration.resources.nested import TemplateKind
from orchestration.resources.resource_type import Kind
from orchestration.template.design import Given

GROUP = "atoll.resources"
"""The entry point group for plug-ins."""
_OWN = (neutron, nova, cinder, swift, heat, nested, groups, scaling, aws, iam)

log = get_logger()


@cache
def every_kind() -> Mapping[str, Kind]:
    """Return all resource types by name. A plug-in that fails to load is skipped."""
    return {
        kind.type: kind for kind in (*_added(), *(one() for some in _OWN for one in some.KINDS))
    }


def _added() -> Iterator[Kind]:
    for point in entry_points(group=GROUP):
        try:
            kind = point.load()()
        except Exception as error:  # a broken plug-in must not stop the service
            log.error("a type of resources cannot be loaded", error, type=point.name)
            continue
        kind.type = point.name
        yield kind


def resolve(type_: str, given: Given) -> str:
    """Apply the stack's `resource_registry`; return the final type name or template file."""
    name, seen = type_, set[str]()
    while name in given.types and name not in seen:
        seen.add(name)
        name = given.types[name]
    return name


def kind_of(type_: str, given: Given) -> Kind:
    """Return the resource type for a name in a template, which may also name a template file.

    Raises:
        EntityNotFound: the type is unknown.
    """
    name = resolve(type_, given)
    if name not in given.files and name not in every_kind():
        raise EntityNotFound("Resource Type", type_)
    return TemplateKind(name) if name in given.files else kind_named(name)


def kind_named(name: str) -> Kind:
    """Return the type of a stored resource, by the name that `resolve` returned for it."""
    return every_kind().get(name) or TemplateKind(name)
