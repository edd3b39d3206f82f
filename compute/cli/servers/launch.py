"""Creates a server with everything that a login needs, or else leaves nothing but its image."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import trio

from atoll.client.launch import (
    Resource,
    default_flavor,
    default_network,
    disk_gib_min,
    fits,
    server_request,
    smallest_first,
)
from atoll.client.session import CloudError
from atoll.console import progress
from atoll.errors import OperatorError
from compute.cli.servers import removal
from compute.cli.servers.cloud import POLL_S, Cloud
from compute.cli.servers.images import resolve_image
from compute.cli.servers.inputs import Notify, PortRange
from compute.cli.servers.keys import Key, default_key
from compute.cli.servers.login import USER

IMAGE: Final = "launch_image"
"""The item of a server's metadata that names its image; a volume-backed server has no other."""
BUILD_DEADLINE_S: Final = 3600.0
ROLLBACK_DEADLINE_S: Final = 420.0
SSH: Final = PortRange(22, 22)


@dataclass(frozen=True, slots=True, kw_only=True)
class LaunchOptions:
    """What the user chose.

    Attributes:
        data: the data folder, which may have the cloud's own SSH key.
        source: a file, an image or an entry of the catalog.
        size: a flavor's name or id; empty for the default.
        disk_gib: 0 for the flavor's disk.
        needs_login: whether a login follows, which an installer does not offer.
    """

    data: Path
    source: str
    name: str
    size: str = ""
    disk_gib: int = 0
    user_data: bytes = b""
    ports: Sequence[PortRange] = ()
    key: Key | None = None
    needs_login: bool = False


class Launch:
    """One run of `atoll launch`.

    Attributes:
        kept: the names of what was created and not deleted again.
        is_iso: whether the server boots from a CD.
    """

    def __init__(self, cloud: Cloud, options: LaunchOptions, notify: Notify) -> None:
        self.kept: list[str] = []
        self.is_iso = False
        self._cloud = cloud
        self._options = options
        self._notify = notify
        self._id = cloud.world.random.randbytes(8).hex()
        self._key_name = ""

    async def create(self) -> Resource:
        """Return the server once it runs and has its address. On cancel: it is rolled back.

        Raises:
            OperatorError: it failed, and was rolled back.
        """
        cloud, options = self._cloud, self._options
        if any(server["name"] == options.name for server in await cloud.servers()):
            raise OperatorError(
                f"a server is already called {options.name!r}; "
                "choose another name, or delete it with atoll rm"
            )
        flavors = _candidates(await cloud.flavors(), options.size)
        image = await resolve_image(cloud, options.source, self.kept)
        self.is_iso = image["disk_format"] == "iso"
        if self.is_iso and options.needs_login:
            raise OperatorError("an ISO image boots an installer; use atoll console, not --ssh")
        flavor = _choose_flavor(flavors, image, options)
        try:
            with progress(f"Creating {options.name}"):
                server_id = await self._create_server(image, flavor)
                await self._wait_until_active(server_id)
                await self._add_address(server_id)
                server = await self._wait_until_active(server_id)
        except BaseException:
            await self._roll_back()
            raise
        return server

    async def _create_server(self, image: Resource, flavor: Resource) -> str:
        cloud, options = self._cloud, self._options
        networks = await cloud.list_network("networks")
        own = [one for one in networks if one["project_id"] == cloud.session.project_id]
        network = default_network(own) or default_network(one for one in networks if one["shared"])
        metadata = {removal.LAUNCH_ID: self._id, IMAGE: image["name"] or image["id"]}
        if user := image.get("os_admin_user"):
            metadata[USER] = user
        body = server_request(
            options.name,
            image["id"],
            flavor["id"],
            key_name=await self._key_pair(),
            network_id=network["id"] if network else "",
            groups=await self._security_groups(),
            disk_gib=options.disk_gib,
            user_data=options.user_data,
            metadata=metadata,
        )
        return str((await cloud.compute("POST", "servers", body))["server"]["id"])

    async def _key_pair(self) -> str:
        pairs = await self._cloud.key_pairs()
        key = self._options.key or default_key(
            self._cloud.world.disk, self._options.data, pairs, self._notify
        )
        if pair := key.pair_in(pairs):
            return str(pair["name"])
        self._key_name = key.pair_name
        body = {"keypair": {"name": self._key_name, "public_key": key.public}}
        await self._cloud.compute("POST", "os-keypairs", body)
        return self._key_name

    async def _security_groups(self) -> list[str]:
        """Return the default group, and a new one if ports must be opened for this server."""
        cloud, project_id = self._cloud, self._cloud.session.project_id
        defaults = await cloud.list_network(
            "security-groups", project_id=project_id, name="default"
        )
        ports = dict.fromkeys(self._options.ports)
        if not any(_allows_ssh(rule) for one in defaults for rule in one["security_group_rules"]):
            ports[SSH] = None
        if not ports:
            return ["default"]
        new = {
            "name": f"{self._options.name[:200]}-ports",
            "description": removal.description(self._id),
        }
        group = (await cloud.network("POST", "security-groups", {"security_group": new}))[
            "security_group"
        ]
        for port in ports:
            for ethertype in ("IPv4", "IPv6"):
                rule = {
                    "security_group_id": group["id"],
                    "direction": "ingress",
                    "ethertype": ethertype,
                    "protocol": port.protocol,
                    "port_range_min": port.first,
                    "port_range_max": port.last,
                }
                await cloud.network("POST", "security-group-rules", {"security_group_rule": rule})
        return ["default", group["id"]]

    async def _wait_until_active(self, server_id: str) -> Resource:
        with trio.move_on_after(BUILD_DEADLINE_S):
            while (server := await self._cloud.server(server_id)) and server["status"] == "BUILD":
                await trio.sleep(POLL_S / 2)
            if server is None:
                raise OperatorError("the server was deleted while it was being created")
            if server["status"] == "ERROR":
                raise OperatorError(
                    f"the server could not be created: {server['fault']['message']}"
                )
            return server
        raise OperatorError(f"the server was not created within {BUILD_DEADLINE_S:g} s")

    async def _add_address(self, server_id: str) -> None:
        """Allocate a floating IP from the first external network that can reach the server."""
        cloud = self._cloud
        external = await cloud.list_network("networks", **{"router:external": "true"})
        for port in (await cloud.list_network("ports", device_id=server_id))[:1]:
            for network in sorted(external, key=lambda one: not one.get("is_default")):
                address = {
                    "floating_network_id": network["id"],
                    "port_id": port["id"],
                    "description": removal.description(self._id),
                }
                try:
                    await cloud.network("POST", "floatingips", {"floatingip": address})
                except CloudError as error:
                    if error.status != 404:  # no router connects the two networks
                        raise
                else:
                    return
        self._notify("The server's network has no router to outside, so it has no floating IP.")

    async def _roll_back(self) -> None:
        """Delete what was created. The launch's id finds it even if a response was lost."""
        cloud, problem = self._cloud, f"it took more than {ROLLBACK_DEADLINE_S:g} s"
        with trio.move_on_after(ROLLBACK_DEADLINE_S, shield=True), progress("Cleaning up"):
            try:
                for server in await cloud.servers():
                    if server["metadata"].get(removal.LAUNCH_ID) == self._id:
                        await removal.remove_server(cloud, server, is_forced=True)
                rest = await removal.created_by(cloud, self._id, self._key_name)
                self.kept += await removal.release(cloud, rest)
            except OperatorError as error:
                problem = str(error)
            else:
                return
        self._notify(f"Cleaning up failed: {problem}")
        self.kept.append(f"server {self._options.name}, if atoll ls shows it")
        self.kept.append(f'any floating IP or security group "{removal.description(self._id)}"')
        self.kept += [f"key pair {self._key_name}"] if self._key_name else []


def _candidates(flavors: Sequence[Resource], size: str) -> list[Resource]:
    """Return the flavor that the user named, or else all."""
    flavors = smallest_first(flavors)
    if not size:
        return flavors
    for name in (size, f"m1.{size}"):
        if named := [flavor for flavor in flavors if name in (flavor["name"], flavor["id"])]:
            return named[:1]
    choices = ", ".join(f"{flavor['name']} ({describe_flavor(flavor)})" for flavor in flavors)
    raise OperatorError(f"--size {size!r}: there is no such flavor; choose from {choices}")


def _choose_flavor(
    flavors: Sequence[Resource], image: Resource, options: LaunchOptions
) -> Resource:
    disk_gib = disk_gib_min(image)
    if 0 < options.disk_gib < disk_gib:
        raise OperatorError(f"{options.source} needs at least --disk {disk_gib}")
    has_own_disk = bool(options.disk_gib)
    if flavor := default_flavor(
        [one for one in flavors if fits(image, one, has_own_disk=has_own_disk)]
    ):
        return flavor
    which = f"--size {options.size} has too little" if options.size else "no flavor has enough"
    if any(fits(image, one, has_own_disk=True) for one in flavors):
        raise OperatorError(f"{which} disk for {options.source}; add --disk {disk_gib} or more")
    raise OperatorError(f"{which} memory for {options.source}, which needs {image['min_ram']} MiB")


def _allows_ssh(rule: Resource) -> bool:
    """Return whether a rule lets anybody reach port 22 over IPv4."""
    return (
        (rule["direction"], rule["ethertype"]) == ("ingress", "IPv4")
        and rule["protocol"] in (None, "tcp", "6")
        and (rule["port_range_min"] or 1) <= SSH.first <= (rule["port_range_max"] or 65535)
        and rule["remote_ip_prefix"] in (None, "0.0.0.0/0")
        and not (rule["remote_group_id"] or rule.get("remote_address_group_id"))
    )


def describe_flavor(flavor: Resource) -> str:
    """Return a flavor's vCPUs and memory, such as "2 vCPU, 4 GiB"."""
    memory_mib = flavor["ram"]
    memory = f"{memory_mib} MiB" if memory_mib % 1024 else f"{memory_mib // 1024} GiB"
    return f"{flavor['vcpus']} vCPU, {memory}"
