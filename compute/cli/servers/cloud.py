"""The requests that the server commands send. Methods raise `OperatorError`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import urlencode, urlsplit

from atoll.client.glance import Glance
from atoll.client.launch import Resource
from atoll.client.session import CloudError
from atoll.errors import OperatorError
from atoll.world import World

POLL_S: Final = 0.5
_MICROVERSION: Final = {"OpenStack-API-Version": "compute 2.67"}
_FIRST_BOOT: Final = "with_first_boot=true"


class Cloud:
    """One user's access to the compute, network and image APIs."""

    def __init__(self, world: World, variables: Mapping[str, str]) -> None:
        """Use the `OS_*` variables."""
        self.world = world
        self.glance = Glance(world, variables)
        self.session = self.glance.session

    async def compute(self, method: str, path: str, body: object = None) -> Any:
        """Send a request to a path below the root of Nova's API."""
        url = f"{self.session.endpoint('compute')}/{path}"
        return await self.session.request(method, url, body, _MICROVERSION)

    async def network(self, method: str, path: str, body: object = None) -> Any:
        """Send a request to a path below the root of Neutron's API."""
        url = f"{self.session.endpoint('network')}/v2.0/{path}"
        return await self.session.request(method, url, body)

    async def list_network(self, collection: str, **filters: str) -> list[Resource]:
        """Return the resources of one of Neutron's collections."""
        path = f"{collection}?{urlencode(filters)}"
        return await self._all(self.network, path, collection.replace("-", "_"))

    async def flavors(self) -> list[Resource]:
        """Return the flavors that the project may use."""
        return await self._all(self.compute, "flavors/detail", "flavors")

    async def key_pairs(self) -> list[Resource]:
        """Return the user's key pairs."""
        return [one["keypair"] for one in await self._all(self.compute, "os-keypairs", "keypairs")]

    async def images(self, **filters: str) -> list[Resource]:
        """Return the active images that the project can see."""
        images: list[Resource] = []
        page: Any = {"next": f"/v2/images?{urlencode({'status': 'active', **filters})}"}
        while "next" in page:
            page = await self.glance.request("GET", page["next"])
            images += page["images"]
        return images

    async def servers(self) -> list[Resource]:
        """Return the project's servers."""
        return await self._all(self.compute, f"servers/detail?{_FIRST_BOOT}", "servers")

    async def server(self, server_id: str) -> Resource | None:
        """Return a server, or None if it has been deleted."""
        try:
            server: Resource = (await self.compute("GET", f"servers/{server_id}?{_FIRST_BOOT}"))[
                "server"
            ]
        except CloudError as error:
            if error.status == 404:
                return None
            raise
        return server

    async def find_server(self, name: str) -> Resource:
        """Return the project's only server with a name or id."""
        matches = [one for one in await self.servers() if name in (one["name"], one["id"])]
        if not matches:
            raise OperatorError(f"there is no server {name!r}; list the servers with: atoll ls")
        if len(matches) > 1:
            ids = ", ".join(server["id"] for server in matches)
            raise OperatorError(f"{len(matches)} servers are called {name!r}; use an id: {ids}")
        return matches[0]

    async def console_log(self, server: Resource) -> str:
        """Return the end of a server's console log."""
        action = {"os-getConsoleOutput": {"length": None}}
        return str((await self.compute("POST", f"servers/{server['id']}/action", action))["output"])

    async def console_url(self, server: Resource, protocol: str) -> str:
        """Return a URL that opens the console "serial" or "vnc" for ten minutes."""
        kind = {"protocol": protocol, "type": "novnc" if protocol == "vnc" else protocol}
        path = f"servers/{server['id']}/remote-consoles"
        response = await self.compute("POST", path, {"remote_console": kind})
        return str(response["remote_console"]["url"])

    async def _all(self, request: Any, path: str, member: str) -> list[Resource]:
        resources: list[Resource] = []
        while True:
            page = await request("GET", path)
            resources += page[member]
            links = [one["href"] for one in page.get(f"{member}_links", ()) if one["rel"] == "next"]
            if not links:
                return resources
            path = f"{path.partition('?')[0]}?{urlsplit(links[0]).query}"


def address_of(server: Resource) -> str:
    """Return a server's floating IP, or else a fixed one, IPv4 first; empty if it has none."""
    addresses = [address for of_network in server["addresses"].values() for address in of_network]
    addresses.sort(key=lambda one: (one.get("OS-EXT-IPS:type") != "floating", one["version"]))
    return str(addresses[0]["addr"]) if addresses else ""
