"""A whole cloud in this process: real services, and hosts whose disks and guests are simulated."""

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import trio

from atoll.cluster import read_cluster
from atoll.world import real_world
from compute.agent.agent import Agent as GuestAgent
from compute.agent.sync import DesiredState
from compute.declaration import SERVICE as COMPUTE
from image.declaration import SERVICE as IMAGE
from net.declaration import SERVICE as NETWORK
from orchestration.declaration import SERVICE as ORCHESTRATION
from orchestration.facade import Orchestration
from tests.atoll.web.asgi_client import Answer
from tests.compute.rigs import Tap
from tests.compute.simulated_driver import SimulatedDriver as Guests
from tests.identity.identity_cloud import IdentityCloud, Person, accounts_of, open_cloud
from tests.volume.simulated_driver import SimulatedDriver as Disks
from volume.agent.agent import Agent as DiskAgent
from volume.declaration import SERVICE as VOLUME

HOST = "host1"
PATIENCE_S = 60
SERVICES = {"image": IMAGE, "network": NETWORK, "volume": VOLUME, "compute": COMPUTE}


@dataclass
class Tenant:
    """Somebody who uses the cloud in a project.

    Attributes:
        cloud: which.
        token: of the user.
        project_id: the project.
    """

    cloud: IdentityCloud
    token: str
    project_id: str

    def at(self, service: str) -> Person:
        """Return the user at a service."""
        return Person(self.cloud.apps[service], self.token)

    async def ask(self, method: str, path: str, body: object = None) -> Answer:
        """Return what Heat answers; paths are below the project's."""
        target = f"/v1/{self.project_id}/{path}"
        return await self.at("orchestration").ask(method, target, body)

    async def do(self, method: str, path: str, body: object = None, status: int = 200) -> Any:
        """Do what must succeed, and return the JSON of the answer."""
        answer = await self.ask(method, path, body)
        assert answer.status == status, (method, path, answer)
        return answer.json if answer.body else None

    async def refused(self, status: int, method: str, path: str, body: object = None) -> Any:
        """See that something is refused, and return the error."""
        answer = await self.ask(method, path, body)
        assert answer.status == status, answer
        assert answer.json["code"] == status
        return answer.json["error"]

    async def create(self, name: str, template: object, **more: object) -> str:
        """Have a stack begun, and return its path."""
        body = {"stack_name": name, "template": template, **more}
        made = (await self.do("POST", "stacks", body, 201))["stack"]
        return f"stacks/{name}/{made['id']}"

    async def update(self, path: str, template: object, **more: object) -> None:
        """Have a change begun."""
        await self.do("PUT", path, {"template": template, **more}, 202)

    async def show(self, path: str) -> Any:
        """Return a stack."""
        return (await self.do("GET", path))["stack"]

    async def settles(self, path: str) -> Any:
        """Return a stack once nothing is done to it."""
        with trio.fail_after(PATIENCE_S):
            while (stack := await self.show(path))["stack_status"].endswith("IN_PROGRESS"):
                await trio.sleep(0.05)
        return stack

    async def becomes(self, path: str, status: str) -> Any:
        """Return a stack once nothing is done to it, which must have a status then."""
        stack = await self.settles(path)
        assert stack["stack_status"] == status, stack["stack_status_reason"]
        return stack

    async def outputs(self, path: str) -> dict[str, Any]:
        """Return the outputs of a stack."""
        shown = (await self.show(path))["outputs"]
        return {one["output_key"]: one["output_value"] for one in shown}

    async def resources(self, path: str) -> dict[str, Any]:
        """Return the resources of a stack by name."""
        listed = (await self.do("GET", f"{path}/resources"))["resources"]
        return {one["resource_name"]: one for one in listed}


@dataclass
class Heat:
    """The cloud, with the user of the project demo.

    Attributes:
        cloud: identity and all services.
        tenant: the user.
        state: of the stacks.
        guests: on the only host.
        image_id: of a small image.
    """

    cloud: IdentityCloud
    tenant: Tenant
    state: Orchestration
    guests: Guests
    image_id: str = ""


async def _no_tap(_port_id: str) -> Tap:
    await trio.lowlevel.checkpoint()
    return Tap(os.open("/dev/null", os.O_RDWR))


async def tenant_of(cloud: IdentityCloud, name: str, password: str) -> Tenant:
    """Return a user of the project demo."""
    project = {"project": {"name": "demo", "domain": {"id": "default"}}}
    person = await cloud.person(name, password, project)
    answer = await person.ask("GET", "/v3/auth/projects")
    (project_id,) = (one["id"] for one in answer.json["projects"] if one["name"] == "demo")
    return Tenant(cloud, person.token, project_id)


@asynccontextmanager
async def heat_cloud(data: Path, *, has_hosts: bool = True, **services: Any) -> AsyncIterator[Heat]:
    """Have a cloud with stacks."""
    declared = {**(SERVICES if has_hosts else {}), "orchestration": ORCHESTRATION, **services}
    async with open_cloud(data, **declared) as cloud, trio.open_nursery() as nursery:
        tenant, guests = await tenant_of(cloud, "demo", cloud.passwords.demo), Guests(boot_s=0.02)
        heat = Heat(cloud, tenant, cloud.apps["orchestration"].state, guests)
        if has_hosts:
            _begin_host(cloud, data, guests, nursery)
            heat = replace(heat, image_id=await _image(cloud, tenant))
        yield heat
        nursery.cancel_scope.cancel()


def _begin_host(cloud: IdentityCloud, data: Path, guests: Guests, nursery: trio.Nursery) -> None:
    world, bus = real_world(), cloud.apps["network"].state.bus
    cluster = read_cluster(world.disk, data)
    assert cluster is not None
    id_ = cluster.cluster_id
    keeps = Disks(), bus, world.disk, data / "disks"
    nursery.start_soon(DiskAgent(id_, HOST, *keeps, store=accounts_of(cloud.engine)).run)
    following = DesiredState(id_, bus, world.disk, data / "guests")
    nursery.start_soon(GuestAgent(id_, HOST, guests, _no_tap, following, bus).run)


async def _image(cloud: IdentityCloud, tenant: Tenant) -> str:
    """Have a small image that everybody sees."""
    images = replace(cloud.admin_of("image"))
    about = {
        "name": "small",
        "disk_format": "raw",
        "container_format": "bare",
        "visibility": "public",
    }
    made = (await images.ask("POST", "/v2/images", about)).json
    content = {"Content-Type": "application/octet-stream"}
    answer = await images.ask("PUT", f"/v2/images/{made['id']}/file", bytes(1024), content)
    assert answer.status == 204, answer
    return str(made["id"])
