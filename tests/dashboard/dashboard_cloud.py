"""What the dashboard's tests have: a cloud with all services in this process."""

import socket
import struct
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

import trio

from atoll.cluster import read_cluster
from atoll.control.gateway import Gateway
from atoll.control.proxies import BehindProxies
from atoll.http import serve
from atoll.registry import SERVICES, load
from atoll.web import ServiceContext
from atoll.world import World, real_world
from compute.agent.agent import Agent as ComputeAgent
from compute.agent.listener import HostListener
from compute.agent.sync import DesiredState
from dashboard.admin.api import SERVICE as ADMIN
from dashboard.declaration import SERVICE as DASHBOARD
from storage.access_review.actions import AccessReview
from storage.access_review.simulator import Simulator
from storage.auth.access_keys import AccessKeys
from storage.processes.front import Front
from storage.proxy.multipart.multipart import Multipart, MultipartSettings
from storage.s3.access.veto import Veto
from storage.s3.app import S3App
from storage.s3.configuration import Configurations
from storage.s3.encryption.by_default import EncryptionByDefault
from storage.s3.encryption.keyring import Keyring
from storage.s3.iam.app import IamApp
from storage.s3.iam.principals import Principals
from storage.s3.iam.store import DirectoryStore
from storage.s3.settings import S3Settings
from storage.swift.app import SwiftApp
from storage.swift.settings import SwiftSettings
from tests.atoll.web.asgi_client import ask
from tests.compute.controls import no_tap
from tests.compute.simulated_driver import SimulatedDriver
from tests.dashboard.text_browser import PATIENCE_S, Browser
from tests.identity.identity_cloud import IdentityCloud, Person, open_cloud
from tests.volume.simulated_driver import SimulatedDriver as SimulatedDisks
from volume.agent.agent import Agent as VolumeAgent

HOST = "host1"
ALL_BUT_THE_STORE = tuple(SERVICES.keys() - {"admin", "dashboard"})
_HEAD = struct.pack(">4sIQIIQIIQQI", b"QFI\xfb", 2, 0, 0, 16, 2**30, 0, 2, 2**16, 2**16, 1)
QCOW2 = _HEAD.ljust(2**17, b"\0")
"""An empty image of 1 GiB."""
PRICES = {"vcpus": 0.01, "memory": 0.005, "volume.size": 0.0001}


@dataclass
class DashboardCloud:
    """The cloud, with its user demo."""

    identity: IdentityCloud
    app: Any
    url: str
    world: World
    demo: Person
    start_host: Callable[[str], None]

    def api(self, service: str) -> Person:
        """Return the user demo at the API of a service."""
        return replace(self.demo, app=self.identity.apps[service])

    @property
    def password(self) -> str:
        """Of the user demo."""
        return str(self.identity.passwords.demo)

    def browser(self) -> Browser:
        """Return a browser that nobody has signed in with."""
        return Browser(self.app)

    async def signed_in(self, user: str = "demo") -> Browser:
        """Return a browser with which demo or admin has signed in to their own project."""
        browser, password = self.browser(), getattr(self.identity.passwords, user)
        page = await browser.submit("sign-in", user=user, password=password)
        assert page.status == 200, page.text
        if user == "admin":
            (project,) = (await self.identity.admin.get("/v3/projects?name=admin"))["projects"]
            await browser.submit("project", project=project["id"])
        return browser

    async def add_host(self, name: str) -> None:
        """Have another host."""
        self.start_host(name)
        await _host_is_known(self.identity, name)

    async def new_image(self, name: str = "tiny", **more: object) -> str:
        """Have an image that servers can start with."""
        images = self.api("image")
        asked = {"name": name, "disk_format": "qcow2", "container_format": "bare", **more}
        made = await images.do("POST", "/v2/images", asked, 201)
        headers = {"content-type": "application/octet-stream"}
        path = f"/v2/images/{made.json['id']}/file"
        answer = await ask(
            images.app, "PUT", path, body=QCOW2, headers={"x-auth-token": images.token, **headers}
        )
        assert answer.status == 204, answer
        return str(made.json["id"])

    async def new_server(self, name: str) -> str:
        """Have a server that runs."""
        compute = self.api("compute")
        asked = {"name": name, "flavorRef": "1", "imageRef": await self.new_image()}
        made = await compute.do("POST", "/v2.1/servers", {"server": asked}, 202)
        server_id = str(made.json["server"]["id"])
        await self.becomes(server_id, "ACTIVE")
        return server_id

    async def becomes(self, server_id: str, status: str) -> None:
        """Wait until a server has a status."""
        with trio.fail_after(PATIENCE_S):
            while True:
                server = (await self.api("compute").get(f"/v2.1/servers/{server_id}"))["server"]
                assert server["status"] in (status, "BUILD", "ACTIVE"), server.get("fault")
                if server["status"] == status:
                    return
                await trio.sleep(0.02)


@asynccontextmanager
async def dashboard_cloud(
    data: Path, settings: Mapping[str, object] | None = None, without: Sequence[str] = ()
) -> AsyncIterator[DashboardCloud]:
    """Have a cloud that a browser can reach, until the end of the block."""
    contexts: list[ServiceContext] = []

    @asynccontextmanager
    async def opened(context: ServiceContext) -> AsyncIterator[Any]:
        contexts.append(context)
        async with DASHBOARD.open(context) as dashboard:
            yield dashboard

    left_out = {"identity", "ec2", "ssm", "cloudformation", *without}
    left_out |= {"elasticloadbalancing", "autoscaling"}
    services = {name: load(path) for name, (_, path) in SERVICES.items() if name not in left_out}
    services |= {"admin": ADMIN, "dashboard": replace(DASHBOARD, open=opened)}
    for_store, for_all = (socket.create_server(("127.0.0.1", 0)) for _ in range(2))
    settings = {
        "server.listen": f"127.0.0.1:{for_store.getsockname()[1]}",
        "metering.prices": PRICES,
        **(settings or {}),
    }
    world, stopping = real_world(), trio.Event()
    async with open_cloud(data, settings, **services) as identity, trio.open_nursery() as nursery:
        store = _store(identity, contexts[0].world, contexts[0].config[S3Settings])
        app = BehindProxies(Gateway(identity.apps, {}), ("127.0.0.1",), "")
        for served, at in ((store, for_store), (app, for_all)):
            nursery.start_soon(_serve, served, at, world, stopping)
        start_host = partial(_start_host, contexts[0], world, data, nursery, SimulatedDisks())
        if "compute" in services:
            start_host(HOST)
            await _host_is_known(identity, HOST)
        project = {"project": {"id": "demo"}}
        demo = await identity.person("demo", identity.passwords.demo, project)
        url = f"http://127.0.0.1:{for_all.getsockname()[1]}/dashboard/"
        yield DashboardCloud(identity, app, url, world, demo, start_host)
        contexts[0].stopping.set()
        nursery.cancel_scope.cancel()


def _store(identity: IdentityCloud, world: World, settings: S3Settings) -> Front:
    engine, users = identity.engine, identity.workers
    multipart = Multipart(world, engine.clock, engine, MultipartSettings())
    engine.keys = keyring = Keyring([bytes(32)])
    encryption = EncryptionByDefault(Configurations(engine), keyring, world)
    directories, usage = DirectoryStore(engine), identity.app.state.key_usage
    fixed = AccessKeys(engine, {}, identity.secret, world)
    keys = Principals(users, {}, directories, identity.secret, world)
    simulator = Simulator(engine, settings, SwiftSettings(), world)
    review = AccessReview(simulator, keys, directories, {}, fixed, [users], usage).handlers()
    iam = IamApp(
        keys, directories, {}, settings, world, tokens=[users], extensions=review, usage=usage
    )
    s3 = S3App(engine, multipart, keys, settings, world, keys, keyring=keyring, tokens=[users])
    return Front(
        SwiftApp(
            engine,
            users,
            SwiftSettings(),
            world,
            Veto(Configurations(engine)),
            encryption=encryption,
        ),
        s3,
        s3.addressing.bucket_of_host,
        bytes,
        iam=iam,
    )


async def _serve(app: Any, at: socket.socket, world: World, stopping: trio.Event) -> None:
    def fail(error: Exception, _scope: object) -> None:
        raise error

    await serve(app, [at], world=world, stopping=stopping, on_error=fail)


async def _host_is_known(identity: IdentityCloud, name: str) -> None:
    """Wait until a host has reported."""
    (project,) = (await identity.admin.get("/v3/projects?name=admin"))["projects"]
    volumes, servers = identity.admin_of("volume"), identity.admin_of("compute")
    with trio.fail_after(PATIENCE_S):
        while name not in str(await volumes.get(f"/v3/{project['id']}/os-services")):
            await trio.sleep(0.01)
        while name not in str(await servers.get("/v2.1/os-services")):
            await trio.sleep(0.01)


def _start_host(
    context: ServiceContext,
    world: World,
    data: Path,
    nursery: trio.Nursery,
    backend: SimulatedDisks,
    name: str,
) -> None:
    """Have a host that runs guests and keeps disks, none of which are real."""
    cluster = read_cluster(world.disk, data)
    assert cluster is not None
    cloud, bus, disk = cluster.cluster_id, context.bus, world.disk
    disks = VolumeAgent(
        cloud,
        name,
        backend.on_another_host(),
        bus,
        disk,
        data / f"volume-{name}",
        store=context.store,
    )
    guests = SimulatedDriver(vcpus=512, memory_mib=2**20, boot_s=0.05, answer_s=0.02)
    following = DesiredState(cloud, bus, disk, data / f"compute-{name}")
    nursery.start_soon(disks.run)
    door = HostListener(world, str(data / name))
    nursery.start_soon(ComputeAgent(cloud, name, guests, no_tap, following, bus, door).run)
