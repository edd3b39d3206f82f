"""All types of resources: ours, and those that installed packages add."""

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
"""The group of entry points by which packages add types."""
_OWN = (neutron, nova, cinder, swift, heat, nested, groups, scaling, aws, iam)

log = get_logger()


@cache
def every_kind() -> Mapping[str, Kind]:
    """Return all types by name. One that an installed package fails to load is left out."""
    return {
        kind.type: kind for kind in (*_added(), *(one() for some in _OWN for one in some.KINDS))
    }


def _added() -> Iterator[Kind]:
    for point in entry_points(group=GROUP):
        try:
            kind = point.load()()
        except Exception as error:  # the package is somebody else's
            log.error("a type of resources cannot be loaded", error, type=point.name)
            continue
        kind.type = point.name
        yield kind


def resolve(type_: str, given: Given) -> str:
    """Return the type or template file that stands for a type."""
    name, seen = type_, set[str]()
    while name in given.types and name not in seen:
        seen.add(name)
        name = given.types[name]
    return name


def kind_of(type_: str, given: Given) -> Kind:
    """Return a type of resources.

    Args:
        type_: its name, or the name of a template among the files.
        given: with the names that the user gave to types.

    Raises:
        EntityNotFound: there is none.
    """
    name = resolve(type_, given)
    if name not in given.files and name not in every_kind():
        raise EntityNotFound("Resource Type", type_)
    return TemplateKind(name) if name in given.files else kind_named(name)


def kind_named(name: str) -> Kind:
    """Return the type of resources that are there, by what `resolve` returned for them."""
    return every_kind().get(name) or TemplateKind(name)
