"""Two projects with an image and a network each, on a cloud with one simulated host."""

from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

import trio

from tests.atoll.web.asgi_client import ask
from tests.compute.aws import PATIENCE_S, aws_cloud


@dataclass
class Tenant:
    """A user with a token for a project; paths begin with the service's name."""

    app: Any
    token: str
    project_id: str = ""
    aws: Any = None
    admin: Any = None
    image_id: str = ""
    subnet_id: str = ""
    network: dict = field(default_factory=dict)

    async def ask(self, method, path, body=None, **headers):
        headers |= {"x-auth-token": self.token, "openstack-api-version": "volume 3.60"}
        path = path.replace("volume/v3/", f"volume/v3/{self.project_id}/")
        return await ask(self.app, method, f"/{path}", headers=headers, body=body)

    async def do(self, method, path, body=None, **headers):
        """Return the JSON of a request that must succeed."""
        answer = await self.ask(method, path, body, **headers)
        assert answer.status < 300, (method, path, answer)
        return answer.json if answer.body else None

    async def create(self, path, kind, /, **attributes):
        return (await self.do("POST", path, {kind: attributes}))[kind]

    async def until(self, path, kind, status):
        """Return a resource once it has a status."""
        with trio.fail_after(PATIENCE_S):
            while (found := (await self.do("GET", path))[kind])["status"] != status:
                await trio.sleep(0.05)
        return found

    async def image(self, **properties):
        about = {"name": "own", "disk_format": "raw", "container_format": "bare", **properties}
        image_id = (await self.do("POST", "image/v2/images", about))["id"]
        kind = {"content-type": "application/octet-stream"}
        await self.do("PUT", f"image/v2/images/{image_id}/file", b"boots", **kind)
        return image_id

    async def volume(self, **attributes):
        volume = await self.create("volume/v3/volumes", "volume", size=1, **attributes)
        return await self.until(f"volume/v3/volumes/{volume['id']}", "volume", "available")

    def server(self, **attributes):
        """Return the body of a request for a server."""
        usual = {"name": "web", "flavorRef": "1", "imageRef": self.image_id}
        return {
            "server": {**usual, "networks": [{"uuid": self.network["network_id"]}], **attributes}
        }

    async def boot(self, **attributes):
        made = await self.do("POST", "compute/v2.1/servers", self.server(**attributes))
        path = f"compute/v2.1/servers/{made['server']['id']}"
        return (await self.until(path, "server", "ACTIVE"))["id"]

    async def ports(self, server_id):
        """Return the ports in a server's list of interfaces."""
        found = await self.do("GET", f"compute/v2.1/servers/{server_id}/os-interface")
        paths = [f"network/v2.0/ports/{one['port_id']}" for one in found["interfaceAttachments"]]
        return [(await self.do("GET", path))["port"] for path in paths]


async def _tenant(made, name, cidr):
    identity, admin = made.cloud.admin, Tenant(made.app, made.cloud.admin.token)
    project = await identity.make("/v3/projects", "project", name=name)
    user = await identity.make("/v3/users", "user", name=name, password="s3cret")
    (role,) = (await identity.get("/v3/roles?name=member"))["roles"]
    await identity.do("PUT", f"/v3/projects/{project['id']}/users/{user['id']}/roles/{role['id']}")
    person, aws = await made.person(name, "s3cret", name)
    tenant = Tenant(made.app, person.token, project["id"], aws, admin)
    tenant.image_id = await tenant.image()
    network = await tenant.create("network/v2.0/networks", "network", name=name)
    tenant.network = {"network_id": network["id"]}
    subnet = {**tenant.network, "cidr": cidr, "ip_version": 4}
    tenant.subnet_id = (await tenant.create("network/v2.0/subnets", "subnet", **subnet))["id"]
    return tenant


@asynccontextmanager
async def two_tenants(data, settings=None, **others):
    """Yield the cloud and a member of each project."""
    async with aws_cloud(data, settings, **others) as made:
        owner = await _tenant(made, "owner", "10.1.0.0/24")
        yield made.cloud, owner, await _tenant(made, "stranger", "10.2.0.0/24")
