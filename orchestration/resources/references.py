"""Finds things that templates name, by id or by name."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Any, Final
from urllib.parse import quote

from orchestration.errors import StackValidationFailed
from orchestration.resources.resource_type import RefusedError

_ID: Final = re.compile(r"[0-9a-fA-F]{8}(?:-?[0-9a-fA-F]{4}){3}-?[0-9a-fA-F]{12}")

Ask = Callable[[str, str, str], Awaitable[Any]]
"""Takes a service, a method and a path, and returns the JSON of the answer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Collection:
    """Where things of a kind are listed.

    Attributes:
        word: what messages call one of them.
        service: whose they are.
        members: the list's name in JSON.
        filters_names: whether `?name=` selects by name.
        has_free_ids: whether ids may look like anything.
    """

    word: str
    service: str
    path: str
    members: str
    filters_names: bool = True
    has_free_ids: bool = False


def _of_network(word: str, members: str) -> Collection:
    path = f"/v2.0/{members.replace('_', '-')}"
    return Collection(word=word, service="network", path=path, members=members)


COLLECTIONS: Final[Mapping[str, Collection]] = MappingProxyType(
    {
        "network": _of_network("Network", "networks"),
        "subnet": _of_network("Subnet", "subnets"),
        "port": _of_network("Port", "ports"),
        "router": _of_network("Router", "routers"),
        "security_group": _of_network("SecurityGroup", "security_groups"),
        "image": Collection(word="Image", service="image", path="/v2/images", members="images"),
        "server": Collection(
            word="Server", service="compute", path="/v2.1/servers", members="servers"
        ),
        "flavor": Collection(
            word="Flavor",
            service="compute",
            path="/v2.1/flavors",
            members="flavors",
            filters_names=False,
            has_free_ids=True,
        ),
        "volume": Collection(
            word="Volume", service="volume", path="/v3/{project_id}/volumes", members="volumes"
        ),
        "snapshot": Collection(
            word="VolumeSnapshot",
            service="volume",
            path="/v3/{project_id}/snapshots",
            members="snapshots",
        ),
    }
)
KEY: Final = "key"
"""Key pairs have no ids but their names."""


async def find_id(ask: Ask, project_id: str, kind: str, named: Any) -> str:
    """Return the id of a thing.

    Args:
        ask: asks the cloud's services.
        project_id: whose things are looked at.
        kind: one of `COLLECTIONS`, or `KEY`.
        named: its id or name.

    Raises:
        StackValidationFailed: there is no such thing, or several have the name.
        RefusedError: nobody can tell.
    """
    name = str(named)
    if kind == KEY:
        if await _is_there(ask, "compute", f"/v2.1/os-keypairs/{quote(name, safe='')}"):
            return name
        raise StackValidationFailed(f"The Key ({name}) could not be found.")
    where = COLLECTIONS[kind]
    path = where.path.format(project_id=project_id)
    may_be_id = where.has_free_ids or _ID.fullmatch(name)
    if may_be_id and await _is_there(ask, where.service, f"{path}/{quote(name, safe='')}"):
        return name
    query = f"?name={quote(name, safe='')}" if where.filters_names else ""
    listed = (await ask(where.service, "GET", f"{path}{query}"))[where.members]
    found = [one["id"] for one in listed if one.get("name") == name]
    if len(found) > 1:
        raise StackValidationFailed(
            f"Multiple {where.word} were found with name ({name}); use an id."
        )
    if not found:
        raise StackValidationFailed(f"The {where.word} ({name}) could not be found.")
    return str(found[0])


async def _is_there(ask: Ask, service: str, path: str) -> bool:
    try:
        await ask(service, "GET", path)
    except RefusedError as error:
        if error.status != 404:
            raise
        return False
    return True
