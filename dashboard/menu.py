"""The navigation menu. Entries of disabled services are hidden."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from atoll.web.operations import Operations


class MenuEntry(NamedTuple):
    """A menu entry.

    Attributes:
        icon: an id in `icons.svg`.
        path: relative to the dashboard's root.
        service: the entry is hidden unless this service is enabled.
        is_operators: shown only to administrators. Authorization is up to the APIs.
    """

    icon: str
    path: str
    label: str
    service: str = "identity"
    is_operators: bool = False


MENU: Final = (
    MenuEntry("overview", "", "Overview"),
    MenuEntry("server", "servers", "Servers", "compute"),
    MenuEntry("volume", "volumes", "Volumes", "volume"),
    MenuEntry("image", "images", "Images", "image"),
    MenuEntry("network", "networks", "Networks", "network"),
    MenuEntry("bucket", "objects", "Buckets"),
    MenuEntry("stack", "stacks", "Stacks", "orchestration"),
    MenuEntry("usage", "usage", "Usage", "metering"),
    MenuEntry("key", "access", "Access"),
    MenuEntry("globe", "operator/resources", "All projects", "compute", is_operators=True),
    MenuEntry("bucket", "operator/buckets", "All buckets", "admin", is_operators=True),
    MenuEntry("usage", "operator/performance", "Performance", "admin", is_operators=True),
    MenuEntry("node", "operator/nodes", "Nodes and devices", "admin", is_operators=True),
    MenuEntry("server", "operator/hosts", "Hosts and services", is_operators=True),
    MenuEntry("people", "operator/users", "Users and quotas", is_operators=True),
    MenuEntry("download", "operator/imports", "Imports", "admin", is_operators=True),
    MenuEntry("clock", "operator/backups", "Off-site backups", "admin", is_operators=True),
    MenuEntry("list", "operator/audit", "Audit", "admin", is_operators=True),
)
IAM_MENU: Final = (
    MenuEntry("overview", "", "Overview"),
    MenuEntry("bucket", "objects", "Buckets"),
)
OWN_KEYS: Final = MenuEntry("key", "own-keys", "Access keys")
_CLOUD_SERVICES: Final = ("compute", "volume", "image", "network", "orchestration")
_CLOUD_PAGES: Final = ("operator/users",)
"""Not in the menu if only the store runs, where "users" are those of IAM."""


def is_store_only(services: Operations) -> bool:
    """Return whether only the object store runs. Pages then speak of S3 instead of OpenStack."""
    return not any(service in services for service in _CLOUD_SERVICES)


def visible_entries(
    places: Sequence[MenuEntry], services: Operations, *, is_operator: bool
) -> list[MenuEntry]:
    """Return the menu entries that a user sees."""
    hidden = _CLOUD_PAGES if is_store_only(services) else ()
    enabled = (one for one in places if one.service in services and one.path not in hidden)
    return [one for one in enabled if is_operator or not one.is_operators]


def current(places: Sequence[MenuEntry], path: str) -> MenuEntry | None:
    """Return the menu entry that a page belongs to."""
    return next((one for one in places if f"{path}/".startswith(f"{one.path}/")), None)
