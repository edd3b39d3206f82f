"""The menu. It has no entry of a service that does not run."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from atoll.web.operations import Operations


class Place(NamedTuple):
    """An entry of the menu.

    Attributes:
        icon: its picture in `icons.svg`.
        path: below the dashboard's root.
        label: its words.
        service: without which the entry is left out.
        is_operators: whether only administrators see it. The APIs decide what they may do.
    """

    icon: str
    path: str
    label: str
    service: str = "identity"
    is_operators: bool = False


PLACES: Final = (
    Place("overview", "", "Overview"),
    Place("server", "servers", "Servers", "compute"),
    Place("volume", "volumes", "Volumes", "volume"),
    Place("image", "images", "Images", "image"),
    Place("network", "networks", "Networks", "network"),
    Place("bucket", "objects", "Objects"),
    Place("stack", "stacks", "Stacks", "orchestration"),
    Place("usage", "usage", "Usage", "metering"),
    Place("key", "access", "Access"),
    Place("node", "operator/nodes", "Nodes and devices", "admin", is_operators=True),
    Place("server", "operator/hosts", "Hosts and services", is_operators=True),
    Place("people", "operator/users", "Users and quotas", is_operators=True),
    Place("list", "operator/audit", "Audit", "admin", is_operators=True),
)


def shown_places(
    places: Sequence[Place], services: Operations, *, is_operator: bool
) -> list[Place]:
    """Return the entries that somebody sees."""
    return [
        one for one in places if one.service in services and (is_operator or not one.is_operators)
    ]


def current(places: Sequence[Place], path: str) -> Place | None:
    """Return the entry that a page belongs to."""
    return next((one for one in places if f"{path}/".startswith(f"{one.path}/")), None)
