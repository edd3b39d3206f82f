"""Deletes a server, and the resources that `atoll launch` created for it.

A launch has a random id. It is in the server's metadata and in the descriptions of the floating IP
and the security group, so the commands keep no state, and never delete what a user created.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import trio

from atoll.client.launch import Resource
from atoll.client.session import CloudError
from atoll.errors import OperatorError
from compute.cli.servers.cloud import POLL_S, Cloud
from compute.cli.servers.keys import LAUNCH_PAIR
from compute.cli.servers.login import known_hosts

LAUNCH_ID: Final = "launch_id"
DELETE_DEADLINE_S: Final = 360.0


def description(launch_id: str) -> str:
    """Return the description of the network resources of a launch."""
    return f"Created by atoll launch {launch_id}"


async def remove_server(cloud: Cloud, server: Resource, *, is_forced: bool = False) -> list[str]:
    """Delete a server and release its resources; return those that are still in use, and kept.

    On cancel: a part may remain.

    Args:
        is_forced: whether to skip the period in which a cloud can restore deleted servers.

    Raises:
        OperatorError: something could not be deleted; the message names what remains.
    """
    launch_id = server["metadata"].get(LAUNCH_ID, "")
    resources = await created_by(cloud, launch_id, server["key_name"] or "") if launch_id else []
    if is_forced:
        await cloud.compute("POST", f"servers/{server['id']}/action", {"forceDelete": None})
    else:
        await cloud.compute("DELETE", f"servers/{server['id']}")
    try:
        await _wait_until_deleted(cloud, server)
    except OperatorError as error:
        names = ", ".join(name for name, _ in resources)
        raise OperatorError(f"{error}; left behind: {names}" if names else str(error)) from error
    known_hosts(server).unlink(missing_ok=True)
    return await release(cloud, resources, server["id"])


async def _wait_until_deleted(cloud: Cloud, server: Resource) -> None:
    with trio.move_on_after(DELETE_DEADLINE_S):
        while (current := await cloud.server(server["id"])) and current["status"] != "SOFT_DELETED":
            await trio.sleep(POLL_S / 2)
        return
    raise OperatorError(f"{server['name']!r} was not deleted within {DELETE_DEADLINE_S:g} s")


async def created_by(cloud: Cloud, launch_id: str, key_name: str) -> list[tuple[str, str]]:
    """Return the resources of a launch besides the server: a name for people, and an API path."""
    filters = {"project_id": cloud.session.project_id, "description": description(launch_id)}
    resources = [
        (f"floating IP {address['floating_ip_address']}", f"floatingips/{address['id']}")
        for address in await cloud.list_network("floatingips", **filters)
    ]
    resources += [
        (f"security group {group['name']}", f"security-groups/{group['id']}")
        for group in await cloud.list_network("security-groups", **filters)
    ]
    if LAUNCH_PAIR.fullmatch(key_name):
        resources.append((f"key pair {key_name}", f"os-keypairs/{key_name}"))
    return resources


async def release(
    cloud: Cloud, resources: Sequence[tuple[str, str]], server_id: str = ""
) -> list[str]:
    """Delete the resources of a launch whose server is gone; see `remove_server`."""
    kept, failures = [], []
    for name, path in resources:
        try:
            if not await _delete_unused(cloud, path, server_id):
                kept.append(name)
        except CloudError as error:
            if error.status == 409:
                kept.append(name)
            elif error.status != 404:
                failures.append(f"{name} ({error})")
    if failures:
        raise OperatorError(f"left behind: {', '.join(failures)}")
    return kept


async def _delete_unused(cloud: Cloud, path: str, server_id: str) -> bool:
    collection, _, name = path.partition("/")
    if collection == "os-keypairs":
        if any(server["key_name"] == name for server in await cloud.servers()):
            return False
        await cloud.compute("DELETE", path)
        return True
    if collection == "floatingips":
        address = (await cloud.network("GET", path))["floatingip"]
        # A server that can still be restored keeps its port.
        own = await cloud.list_network("ports", device_id=server_id) if server_id else []
        is_moved = address["port_id"] not in (None, *(port["id"] for port in own))
        if is_moved or address.get("port_forwardings"):
            return False
    await cloud.network("DELETE", path)
    return True
