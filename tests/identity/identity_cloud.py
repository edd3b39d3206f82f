"""A cloud that has nothing but identity, and somebody who asks its API."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import ExitStack, asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any
from unittest.mock import patch

from atoll.cluster import create_cluster, read_cluster, write_cluster
from atoll.config import Config, load_config
from atoll.control.chassis import open_chassis
from atoll.control.opening import open_services
from atoll.registry import load_registry
from atoll.roles import RoleContext
from atoll.web import Service
from atoll.world import World, real_world
from identity.bootstrap import first_passwords, secret_of
from identity.declaration import SERVICE
from identity.facade import Identity
from identity.roster.offline import RosterUsers
from storage.proxy.engine import Engine
from storage.services.opening import Accounts
from tests.atoll.web.asgi_client import Answer, ask
from tests.storage.memory_store import memory_store

QUICK = {"identity.password_cost_log2": 4}


class TurnableClock:
    """The real clock, and how far tests have turned it."""

    def __init__(self, clock: Any) -> None:
        self._clock = clock
        self.ahead_s = 0.0

    def wall_ns(self) -> int:
        return self._clock.wall_ns() + int(self.ahead_s * 1e9)

    def monotonic_s(self) -> float:
        return self._clock.monotonic_s() + self.ahead_s


@dataclass
class Person:
    """Somebody with a token.

    Attributes:
        app: that is asked.
        token: or nothing.
    """

    app: Any
    token: str = ""

    async def ask(
        self, method: str, path: str, body: object = None, headers: Mapping[str, str] | None = None
    ) -> Answer:
        """Return what the API answers."""
        own = {"X-Auth-Token": self.token} if self.token else {}
        return await ask(self.app, method, path, body=body, headers={**own, **(headers or {})})

    async def get(self, path: str) -> Any:
        """Return the JSON of what must be there."""
        answer = await self.ask("GET", path)
        assert answer.status == 200, (path, answer)
        return answer.json

    async def make(self, path: str, kind: str, /, **attributes: object) -> Any:
        """Make a resource and return it."""
        answer = await self.ask("POST", path, {kind: attributes})
        assert answer.status == 201, (path, answer)
        return answer.json[kind]

    async def do(self, method: str, path: str, body: object = None, status: int = 204) -> Answer:
        """Do what must succeed."""
        answer = await self.ask(method, path, body)
        assert answer.status == status, (method, path, answer)
        return answer


@dataclass
class IdentityCloud:
    """Identity, running.

    Attributes:
        identity: itself.
        app: its API.
        apps: the APIs of all services, by name.
        engine: of the store.
        workers: what a storage worker knows of it.
        clock: of it all.
        passwords: of the first users.
        secret: of the cluster.
        admin: with the role admin in the project admin.
    """

    identity: Identity
    app: Any
    apps: Mapping[str, Any]
    engine: Engine
    workers: RosterUsers
    clock: TurnableClock
    passwords: Any
    secret: bytes
    admin: Person = field(init=False)

    def admin_of(self, service: str) -> Person:
        """Return the administrator, at the API of another service."""
        return replace(self.admin, app=self.apps[service])

    async def log_in(self, scope: object = None, **identity: Any) -> Answer:
        """Ask for a token."""
        auth: dict[str, Any] = {"identity": {"methods": list(identity), **identity}}
        if scope is not None:
            auth["scope"] = scope
        return await ask(self.app, "POST", "/v3/auth/tokens", body={"auth": auth})

    async def person(self, name: str, password: str, scope: object = None) -> Person:
        """Return a user of the default domain, logged in."""
        user = {"name": name, "domain": {"id": "default"}, "password": password}
        answer = await self.log_in(scope, password={"user": user})
        assert answer.status == 201, answer
        return Person(self.app, answer.headers["x-subject-token"])


@asynccontextmanager
async def engine_in_memory() -> AsyncIterator[Engine]:
    """Have a real engine on devices in memory."""
    async with memory_store() as opened:
        yield opened.store


def accounts_of(engine: Engine) -> Accounts:
    """Return the store as services reach it."""

    async def open_engine() -> Engine:
        return engine

    return Accounts(open_engine)


@asynccontextmanager
async def _on_any_host(data: Path, services: Mapping[str, object]) -> AsyncIterator[None]:
    """Give a new cloud the same contents for every user, whatever the host has installed."""
    with ExitStack() as stack:
        if "network" in services:  # no agent runs, so the default networks need no root
            stack.enter_context(patch("net.declaration.check_networking", lambda *_: ""))
        if "compute" in services:  # uploading build/tiny.qcow2 takes longer than most tests
            stack.enter_context(
                patch("compute.defaults.first_start.first_image", lambda: data / "no.qcow2")
            )
        yield


@asynccontextmanager
async def open_cloud(
    data: Path,
    settings: Mapping[str, object] | None = None,
    last_exit_code: int = 0,
    **others: Service[Any],
) -> AsyncIterator[IdentityCloud]:
    """Have identity run on a data folder, and other services after it."""
    real = real_world()
    clock = TurnableClock(real.clock)
    world = World(clock, real.random, real.disk, real.network, real.threads)
    if read_cluster(world.disk, data) is None:
        write_cluster(world.disk, data, create_cluster(world))
    config: Config = load_config(None, sections=load_registry().CONFIG_SECTIONS)
    config = config.replace("the test", {**QUICK, **(settings or {})})
    context = RoleContext(config=config, data=data, world=world, name="control")
    context.last_exit_code = last_exit_code
    async with (
        _on_any_host(data, others),
        open_chassis(context) as shared,
        engine_in_memory() as engine,
        open_services(
            context,
            replace(shared, store=accounts_of(engine)),
            {"identity": SERVICE, **others},
            5000,
        ) as apps,
    ):
        app = apps["identity"]
        identity: Identity = app.state
        secret = secret_of(data, world)
        workers = RosterUsers(data, secret, config, world, identity.tokens)
        cloud = IdentityCloud(
            identity, app, apps, engine, workers, clock, first_passwords(secret), secret
        )
        project = {"project": {"name": "admin", "domain": {"id": "default"}}}
        cloud.admin = await cloud.person("admin", cloud.passwords.admin, project)
        yield cloud
