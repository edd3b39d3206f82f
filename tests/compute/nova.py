"""Servers alone: whoever asks is believed, hosts are simulated, and so is all that servers need."""

import json
import os
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import trio
from starlette.requests import Request

from atoll.bus import Bus
from atoll.cluster import create_cluster, read_cluster, write_cluster
from atoll.config import Config
from atoll.control.chassis import open_chassis
from atoll.control.gateway import Gateway
from atoll.control.opening import open_services
from atoll.policy import Caller
from atoll.roles import RoleContext
from atoll.world import World, real_world
from compute.agent.agent import Agent
from compute.agent.listener import HostListener
from compute.agent.sync import DesiredState
from compute.declaration import service
from compute.driver.interface import Driver
from compute.facade import Clients, Compute
from tests.atoll.web.asgi_client import Answer, ask
from tests.compute.fake_clients import Images, Networks, Shelf, Wires
from tests.compute.rigs import Tap
from tests.compute.simulated_driver import SimulatedDriver

PATIENCE_S = 60


class Limits:
    """As much of identity as servers ask of it."""

    def __init__(self) -> None:
        self.given: dict[str, dict[str, int]] = {}

    async def quotas(self, _type: str, project_id: str) -> dict[str, int]:
        await trio.lowlevel.checkpoint()
        return self.given.get(project_id, {})


@dataclass
class Project:
    """Somebody who acts in a project."""

    app: Any
    name: str
    roles: tuple[str, ...] = ("reader", "member")
    version: str = "2.1"

    def at(self, version: str) -> "Project":
        """Return the same, speaking a microversion."""
        return replace(self, version=version)

    async def ask(self, method: str, path: str, body: object = None) -> Answer:
        """Return what the API answers; paths are below /v2.1."""
        said = {"user_id": f"{self.name}-user", "project_id": self.name, "roles": self.roles}
        own = {"x-auth-token": json.dumps(said), "x-openstack-nova-api-version": self.version}
        return await ask(self.app, method, f"/v2.1/{path}", headers=own, body=body)

    async def get(self, path: str) -> Any:
        """Return the first member of what must be there."""
        answer = await self.ask("GET", path)
        assert answer.status == 200, (path, answer)
        return next(iter(answer.json.values()))

    async def do(self, method: str, path: str, body: object = None, status: int = 202) -> Any:
        """Do what must succeed."""
        answer = await self.ask(method, path, body)
        assert answer.status == status, (method, path, answer)
        return answer.json if answer.body else None

    async def refused(self, status: int, method: str, path: str, body: object = None) -> str:
        """See that something is refused, and return the sentence."""
        answer = await self.ask(method, path, body)
        assert answer.status == status, answer
        ((_, told),) = answer.json.items()
        assert told["code"] == status
        return str(told["message"])

    async def create(self, **server: object) -> str:
        """Have a server made; return its id."""
        body = {"server": {"name": "web", "flavorRef": "1", **server}}
        return str((await self.do("POST", "servers", body))["server"]["id"])

    async def act(self, server_id: str, action: str, facts: object = None) -> Any:
        """Do something to a server."""
        return await self.do("POST", f"servers/{server_id}/action", {action: facts})

    async def becomes(self, server_id: str, status: str) -> Any:
        """Return a server once it has a status; None once it is gone."""
        with trio.fail_after(PATIENCE_S):
            while True:
                answer = await self.ask("GET", f"servers/{server_id}")
                if answer.status == 404:
                    assert status == "DELETED"
                    return None
                server = answer.json["server"]
                if server["status"] == status and not server["OS-EXT-STS:task_state"]:
                    return server
                await trio.sleep(0.02)


@dataclass
class Nova:
    """The API, the service behind it, and what stands around it."""

    app: Any
    bus: Bus
    cloud: str
    world: World
    data: Path
    limits: Limits
    shelf: Shelf
    wires: Wires
    nursery: trio.Nursery
    compute: Compute
    running: dict[str, trio.CancelScope] = field(default_factory=dict)
    hosts: dict[str, SimulatedDriver] = field(default_factory=dict)
    alice: Project = field(init=False)
    bob: Project = field(init=False)
    admin: Project = field(init=False)

    def __post_init__(self) -> None:
        self.alice, self.bob = Project(self.app, "alice"), Project(self.app, "bob")
        self.admin = Project(self.app, "admins", ("admin", "member", "reader"))

    async def join(self, name: str, driver: Driver, take_tap: Callable[..., Any]) -> Agent:
        """Have one more host."""
        following = DesiredState(self.cloud, self.bus, self.world.disk, self.data / f"epoch-{name}")
        door = HostListener(self.world, str(self.data / f"door-{name}"))
        agent = Agent(self.cloud, name, driver, take_tap, following, self.bus, door)
        scope = self.running[name] = trio.CancelScope()

        async def run() -> None:
            with scope:
                await agent.run()

        self.nursery.start_soon(run)
        with trio.fail_after(PATIENCE_S):
            while name not in [one["host"] for one in await self.admin.get("os-services")]:
                await trio.sleep(0.01)
        return agent

    async def simulate(self, name: str = "host1", **facts: Any) -> SimulatedDriver:
        """Have one more simulated host."""
        self.hosts[name] = SimulatedDriver(**{"boot_s": 0.05, "answer_s": 0.02, **facts})
        await self.join(name, self.hosts[name], no_tap)
        return self.hosts[name]


async def no_tap(_port_id: str) -> Tap:
    """Return a tap that leads nowhere."""
    await trio.lowlevel.checkpoint()
    return Tap(os.open("/dev/null", os.O_RDWR))


async def _believe(_compute: Compute, request: Request, _kind: str) -> Caller:
    facts = json.loads(request.headers["x-auth-token"])
    return Caller(**facts | {"roles": frozenset(facts["roles"])})


@asynccontextmanager
async def nova(
    data: Path,
    settings: Mapping[str, object] | None = None,
    after: Nova | None = None,
    volumes: Any = None,
) -> AsyncIterator[Nova]:
    """Have servers without any host; perhaps with the clients of a control that has ended."""
    world, limits = real_world(), Limits()
    shelf, wires = (after.shelf, after.wires) if after else (Shelf(), Wires())
    if read_cluster(world.disk, data) is None:
        write_cluster(world.disk, data, create_cluster(world))
    cluster = read_cluster(world.disk, data)
    assert cluster is not None
    clients = Clients(
        identity=limits,  # type: ignore[arg-type]
        images=Images(shelf),
        volumes=volumes or shelf,
        networks=Networks(wires),
    )
    declared = replace(service(lambda _context: clients), authenticate=_believe)
    context = RoleContext(
        config=Config().replace("the test", settings or {}), data=data, world=world, name="control"
    )
    async with (
        open_chassis(context) as chassis,
        open_services(context, chassis, {"compute": declared}, 8774) as apps,
        trio.open_nursery() as nursery,
    ):
        context.ready()
        yield Nova(
            Gateway(apps, {5000: "compute"}),
            chassis.bus,
            cluster.cluster_id,
            world,
            data,
            limits,
            shelf,
            wires,
            nursery,
            apps["compute"].state,
        )
        nursery.cancel_scope.cancel()
