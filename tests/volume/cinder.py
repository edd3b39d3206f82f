"""Volumes with identity before them, and an agent whose disks are simulated."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import trio

from atoll.cluster import read_cluster
from atoll.sql.transaction import SYSTEM
from atoll.web import ServiceContext
from atoll.world import real_world
from image.declaration import SERVICE as IMAGES
from storage.volume.keys import DataKeys
from tests.atoll.web.asgi_client import Answer
from tests.identity.identity_cloud import IdentityCloud, Person, open_cloud
from tests.volume.disk_rigs import new_id
from tests.volume.simulated_driver import SimulatedDriver
from volume.agent.agent import Agent
from volume.declaration import SERVICE
from volume.driver.interface import Driver
from volume.facade import Volumes
from volume.service import backends, reconcile, tasks
from volume.service.transaction import Transaction

HOST = "host1"
PATIENCE_S = 60


async def pieces(*data: bytes) -> AsyncIterator[bytes]:
    for one in data:
        yield one


@dataclass
class Attachment:
    """A volume in a server."""

    volume_id: str
    id: str = field(default_factory=new_id)
    server_id: str = field(default_factory=new_id)
    host: str = HOST
    device: str = "/dev/vdb"


@dataclass
class Source:
    image_id: str = ""
    snapshot_id: str = ""
    volume_id: str = ""


@dataclass
class User:
    """Somebody who acts in a project."""

    person: Person
    project_id: str
    version: str = "3.66"

    async def ask(self, method: str, path: str, body: object = None) -> Answer:
        """Return what the API answers; paths are below the project's."""
        headers = {"OpenStack-API-Version": f"volume {self.version}"}
        return await self.person.ask(method, f"/v3/{self.project_id}/{path}", body, headers)

    async def do(self, method: str, path: str, body: object = None, status: int = 200) -> Any:
        """Do what must succeed, and return the one member of the answer."""
        answer = await self.ask(method, path, body)
        assert answer.status == status, (method, path, answer)
        return next(iter(answer.json.values())) if answer.body else None

    async def get(self, path: str) -> Any:
        """Return what must be there."""
        return await self.do("GET", path)

    async def make(self, kind: str, /, **attributes: object) -> Any:
        """Make something, and return it as it is once it is made."""
        made = await self.do("POST", f"{kind}s", {kind: attributes}, 202)
        return await self.until(f"{kind}s/{made['id']}", lambda one: one["status"] != "creating")

    async def act(self, volume: Any, action: str, status: int = 202, /, **body: object) -> Any:
        """Do something with a volume."""
        return await self.do("POST", f"volumes/{volume['id']}/action", {action: body}, status)

    async def until(self, path: str, is_so: Callable[[Any], bool]) -> Any:
        """Return something once it is so."""
        with trio.fail_after(PATIENCE_S):
            while not is_so(found := await self.get(path)):
                await trio.sleep(0.02)
        return found

    async def kind(self, name: str, **specs: str) -> Any:
        """Make a volume type."""
        return await self.do("POST", "types", {"volume_type": {"name": name, "extra_specs": specs}})

    async def reason(self, thing: Any) -> str:
        """Return why something failed last."""
        return str((await self.get(f"messages?resource_uuid={thing['id']}"))[0]["user_message"])

    async def refused(self, status: int, method: str, path: str, body: object = None) -> str:
        """See that something is refused, and return the sentence."""
        answer = await self.ask(method, path, body)
        assert answer.status == status, answer
        (error,) = answer.json.values()
        assert error["code"] == status
        return str(error["message"])


@dataclass
class Cinder:
    """Volumes, running."""

    cloud: IdentityCloud
    admin: User
    volumes: Volumes
    driver: Any
    context: ServiceContext
    nursery: trio.Nursery
    agents: dict[str, trio.CancelScope] = field(default_factory=dict)

    async def start(self, host: str, driver: Driver, *, is_default: bool = True) -> None:
        """Run the agent of a back end."""
        context, world, name = self.context, real_world(), f"{host}@{driver.name}"
        cluster = read_cluster(world.disk, context.data)
        assert cluster is not None
        known = cluster.cluster_id, host, driver, context.bus, world.disk, context.data / name
        keys = DataKeys.of_node(world, context.data)
        agent = Agent(*known, store=context.store, is_default=is_default, keys=keys)
        scope = self.agents[name] = trio.CancelScope()

        async def run() -> None:
            with scope:
                await agent.run()

        self.nursery.start_soon(run)
        with trio.fail_after(PATIENCE_S):
            await self.volumes.until(lambda tx: backends.by_name(tx).get(name))

    async def member(self) -> User:
        """Return a member of a new project."""
        admin, password = self.cloud.admin, "a long password"
        project = await admin.make("/v3/projects", "project", name="tenant")
        user = await admin.make("/v3/users", "user", name="member", password=password)
        (role,) = (await admin.get("/v3/roles?name=member"))["roles"]
        await admin.do("PUT", f"/v3/projects/{project['id']}/users/{user['id']}/roles/{role['id']}")
        person = await self.cloud.person("member", password, {"project": {"id": project["id"]}})
        return User(replace(person, app=self.cloud.apps["volume"]), project["id"])

    async def mark_down(self, name: str) -> None:
        """Do what control does once a back end whose agent was stopped has been silent for long."""

        def run(transaction: Transaction) -> None:
            backends.change(transaction, name, heard_ms=0)
            reconcile.expire_tasks(transaction)

        await self.volumes.write(SYSTEM, run)

    async def rest(self) -> None:
        """Wait until the back ends have done everything."""
        with trio.fail_after(PATIENCE_S):
            await self.volumes.until(lambda tx: not tasks.queued(tx) or None)

    async def look(self, volume: Any) -> Any:
        """Return a volume once nothing is under way."""
        await self.rest()
        return await self.admin.get(f"volumes/{volume['id']}")

    async def disk(self, volume: Any) -> Any:
        """Return the simulated disk of a volume once nothing is under way."""
        return self.driver.disks[(await self.look(volume))["provider_id"]]

    async def image(self, content: bytes, **more: object) -> str:
        """Upload an image."""
        images, project_id = self.volumes.images, self.admin.project_id
        formats = {"disk_format": "raw", "container_format": "bare"}
        image_id = await images.create(project_id, {**formats, **more})
        await self.cloud.apps["image"].state.upload(project_id, image_id, pieces(content))
        return image_id


@asynccontextmanager
async def cinder(data: Path, driver: Driver | None = None) -> AsyncIterator[Cinder]:
    """Have volumes and images, on one host."""
    contexts: list[ServiceContext] = []

    @asynccontextmanager
    async def opened(context: ServiceContext) -> AsyncIterator[Volumes]:
        contexts.append(context)
        async with SERVICE.open(context) as volumes:
            yield volumes

    service = replace(SERVICE, open=opened, duties=())  # tests say when those run
    async with (
        open_cloud(data, image=IMAGES, volume=service) as cloud,
        trio.open_nursery() as nursery,
    ):
        projects = await cloud.admin.get("/v3/projects?name=admin")
        admin = User(cloud.admin_of("volume"), projects["projects"][0]["id"])
        state = cloud.apps["volume"].state
        running = Cinder(cloud, admin, state, driver or SimulatedDriver(), contexts[0], nursery)
        await running.start(HOST, running.driver)
        yield running
        nursery.cancel_scope.cancel()
