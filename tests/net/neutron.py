"""Networks alone, without identity: whoever asks is believed."""

import json
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import trio
from starlette.requests import Request

from atoll.bus import Body, Bus
from atoll.config import Config
from atoll.control.chassis import open_chassis
from atoll.control.gateway import Gateway
from atoll.control.opening import open_services
from atoll.failures import NotFoundError
from atoll.policy import Caller
from atoll.roles import RoleContext
from atoll.sql.transaction import SYSTEM
from atoll.web import ServiceContext
from atoll.world import real_world
from identity.facade import Identity
from identity.settings import IdentitySettings
from net import model
from net.api.octavia.declaration import SERVICE as OCTAVIA
from net.declaration import SERVICE
from net.facade import Net
from net.protocol.networks import parse
from tests.atoll.web.asgi_client import Answer, ask
from tests.net.documents import CLOUD

_PATHS = {
    "ndp_proxy": "ndp_proxies",
    "local_ip": "local_ips",
    "service_profile": "service_profiles",
}


class Limits:
    """As much of identity as networks ask of it."""

    settings = IdentitySettings()
    check_object_read = Identity.check_object_read
    _owns_account = Identity._owns_account

    def __init__(self) -> None:
        self.given: dict[str, dict[str, int]] = {}

    async def quotas(self, _type: str, project_id: str) -> dict[str, int]:
        return self.given.get(project_id, {})

    async def check_project(self, project_id: str) -> None:
        if project_id not in ("alice", "bob", "admins"):
            raise NotFoundError("project", project_id)


@dataclass
class Project:
    """Somebody who acts in a project."""

    app: Any
    name: str
    roles: tuple[str, ...] = ("reader", "member")

    async def ask(
        self, method: str, path: str, body: object = None, headers: Mapping[str, str] | None = None
    ) -> Answer:
        """Return what the API answers; paths are below /v2.0."""
        said = {"user_id": "u", "project_id": self.name, "roles": self.roles}
        own = {"x-auth-token": json.dumps(said), **(headers or {})}
        root = "/load-balancer/v2" if path.startswith("lbaas/") else "/v2.0"
        return await ask(self.app, method, f"{root}/{path}", headers=own, body=body)

    async def get(self, path: str) -> Any:
        """Return the one member of what must be there."""
        answer = await self.ask("GET", path)
        assert answer.status == 200, (path, answer)
        return next(iter(answer.json.values()))

    async def make(self, kind: str, below: str = "", **attributes: object) -> Any:
        """Make something and return it."""
        path = (f"{below}/{kind}s" if below else f"{kind.replace('_', '-')}s").replace(
            "cys", "cies"
        )
        answer = await self.ask("POST", _PATHS.get(kind, path), {kind: attributes})
        assert answer.status == 201, answer
        return answer.json[kind]

    async def put(self, path: str, **body: object) -> Any:
        """Change something and return what is answered."""
        answer = await self.ask("PUT", path, body)
        assert answer.status == 200, (path, answer)
        return answer.json

    async def delete(self, path: str) -> None:
        """Delete something."""
        answer = await self.ask("DELETE", path)
        assert answer.status == 204, (path, answer)

    async def subnet(self, cidr: str, network: Mapping[str, object] = {}, **more: object) -> Any:
        """Make a network, and return its one subnet."""
        made = await self.make("network", **network)
        return await self.make(
            "subnet", network_id=made["id"], cidr=cidr, ip_version=6 if ":" in cidr else 4, **more
        )

    async def port(self, subnet: Any, **more: object) -> Any:
        """Make a port in the network of a subnet."""
        return await self.make("port", network_id=subnet["network_id"], **more)

    async def router(self, *subnets: Any, outside: Any = None, **more: object) -> Any:
        """Make a router between subnets, maybe with a gateway in an external one."""
        gateway = outside and {"network_id": outside["network_id"]}
        router = await self.make("router", external_gateway_info=gateway, **more)
        for subnet in subnets:
            await self.put(f"routers/{router['id']}/add_router_interface", subnet_id=subnet["id"])
        return router

    async def firewall(self, router: Any, subnet: Any, **policies: list[Any]) -> Any:
        """Guard a router's interface in a subnet, by rules for `ingress` and `egress`."""
        named = {}
        for direction, rules in policies.items():
            ids = [(await self.make("firewall_rule", "fwaas", **one))["id"] for one in rules]
            policy = await self.make("firewall_policy", "fwaas", firewall_rules=ids)
            named[f"{direction}_firewall_policy_id"] = policy["id"]
        (leg,) = await self.get(f"ports?device_id={router['id']}&network_id={subnet['network_id']}")
        return await self.make("firewall_group", "fwaas", ports=[leg["id"]], **named)

    async def refused(self, status: int, kind: str, method: str, path: str, **body: object) -> str:
        """See that something is refused by Neutron's name for it, and return the sentence."""
        answer = await self.ask(method, path, body or None)
        assert answer.status == status, answer
        told = answer.json["NeutronError"]
        assert told["type"] == kind, told
        return str(told["message"])


@dataclass
class Neutron:
    """The API, and the service behind it."""

    app: Any
    net: Net
    limits: Limits
    bus: Bus
    alice: Project = field(init=False)
    bob: Project = field(init=False)
    admin: Project = field(init=False)

    def __post_init__(self) -> None:
        self.alice, self.bob = Project(self.app, "alice"), Project(self.app, "bob")
        self.admin = Project(self.app, "admins", ("admin", "member", "reader"))

    async def settled(self) -> None:
        """Wait until hosts have carried out everything."""
        is_behind = model.deliveries.c.done_revision < model.deliveries.c.revision
        with trio.fail_after(60):
            while await self.net.read(SYSTEM, lambda tx: tx.exists(is_behind)):
                await trio.sleep(0.05)

    async def outside(self, cidr: str = "172.30.0.0/24") -> Any:
        """Make the default external network, and return its subnet."""
        return await self.admin.subnet(
            cidr, {"router:external": True, "is_default": True}, enable_dhcp=False
        )


class Listener:
    """Speaks to control as the agent of a host does, and keeps what it is told."""

    def __init__(self, cloud: Neutron, name: str, **about: object) -> None:
        self.name, self.about, self._bus = name, about, cloud.bus
        self.things: dict[str, Any] = {}
        self._known = {"epoch": -1, "revision": 0}

    async def say(self, **told: object) -> Body:
        return await self._bus.call("net", {"host": self.name, **told}, deadline_s=60)

    async def follow(self, **report: object) -> set[str]:
        """Take what has changed and report it as done; return its ids."""
        answer = await self.say(wanted=self._known, about=self.about)
        self._known = {name: answer[name] for name in self._known}
        documents = [parse(one) for one in answer["documents"]]
        things = self.things | {one.id: one.thing for one in documents}
        self.things = {id_: thing for id_, thing in things.items() if thing}
        done = {one.id: one.revision for one in documents}
        await self.say(report={"epoch": answer["epoch"], "done": done, **report})
        return set(done)

    async def port(self, port: Any) -> Any:
        """Return what is wanted of a port now."""
        await self.follow()
        return next(one for one in self.things[port["network_id"]].ports if one.id == port["id"])


def address(port: Any) -> str:
    """Return the first address of a port."""
    return str(port["fixed_ips"][0]["ip_address"])


async def _believe(_net: Net, request: Request, _kind: str) -> Caller:
    facts = json.loads(request.headers["x-auth-token"])
    return Caller(**facts | {"roles": frozenset(facts["roles"])})


@asynccontextmanager
async def neutron(data: Path, problem: str = "", database_url: str = "") -> AsyncIterator[Neutron]:
    """Have networks without any host."""
    limits, found = Limits(), []

    @asynccontextmanager
    async def opened(context: ServiceContext) -> AsyncIterator[Net]:
        net = Net(CLOUD, bytes(32), context, limits, problem)  # type: ignore[arg-type]
        found.append(net)
        yield net

    service = replace(SERVICE, open=opened, authenticate=_believe)
    context = RoleContext(
        config=Config().replace("the test", {"database.url": database_url}),
        data=data,
        world=real_world(),
        name="control",
    )
    async with (
        open_chassis(context) as chassis,
        open_services(
            context, chassis, {"network": service, "load-balancer": OCTAVIA}, 9696
        ) as apps,
    ):
        yield Neutron(Gateway(apps, {5000: "network"}), found[0], limits, chassis.bus)
