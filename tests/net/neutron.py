"""Networks alone, without identity: whoever asks is believed."""

import json
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from asgi_client import Answer, ask
from documents import CLOUD
from starlette.requests import Request

from atoll.bus import Bus
from atoll.config import Config
from atoll.control.chassis import open_chassis
from atoll.control.gateway import Gateway
from atoll.control.opening import open_services
from atoll.policy import Caller
from atoll.roles import RoleContext
from atoll.web import ServiceContext
from atoll.world import real_world
from net.api.service import SERVICE
from net.service.net import Net


class Limits:
    """As much of identity as networks ask of it."""

    def __init__(self) -> None:
        self.given: dict[str, dict[str, int]] = {}

    async def quotas(self, _type: str, project_id: str) -> dict[str, int]:
        return self.given.get(project_id, {})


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
        return await ask(self.app, method, f"/v2.0/{path}", headers=own, body=body)

    async def get(self, path: str) -> Any:
        """Return the one member of what must be there."""
        answer = await self.ask("GET", path)
        assert answer.status == 200, (path, answer)
        return next(iter(answer.json.values()))

    async def make(self, kind: str, **attributes: object) -> Any:
        """Make something and return it."""
        path = f"{kind.replace('_', '-')}s"
        answer = await self.ask("POST", path, {kind: attributes})
        assert answer.status == 201, answer
        return answer.json[kind]

    async def put(self, path: str, **body: object) -> Any:
        """Change something and return what is answered."""
        answer = await self.ask("PUT", path, body)
        assert answer.status == 200, (path, answer)
        return answer.json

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


async def _believe(_net: Net, request: Request, _kind: str) -> Caller:
    facts = json.loads(request.headers["x-auth-token"])
    return Caller(**facts | {"roles": frozenset(facts["roles"])})


@asynccontextmanager
async def neutron(data: Path, lack: str = "") -> AsyncIterator[Neutron]:
    """Have networks without any host."""
    limits, found = Limits(), []

    @asynccontextmanager
    async def opened(context: ServiceContext) -> AsyncIterator[Net]:
        net = Net(CLOUD, bytes(32), context, limits, lack)  # type: ignore[arg-type]
        found.append(net)
        yield net

    service = replace(SERVICE, open=opened, authenticate=_believe)
    context = RoleContext(config=Config(), data=data, world=real_world(), name="control")
    async with (
        open_chassis(context) as chassis,
        open_services(context, chassis, {"network": service}, 9696) as apps,
    ):
        yield Neutron(Gateway(apps, {5000: "network"}), found[0], limits, chassis.bus)
