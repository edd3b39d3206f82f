"""What the dashboard's tests have: a cloud, its address, and a browser without a screen."""

import re
import socket
import struct
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from html import unescape
from pathlib import Path
from typing import Any
from urllib.parse import urlencode, urljoin

import trio
from asgi_client import Answer, ask
from controls import no_tap
from identity_cloud import IdentityCloud, Person, open_cloud

from atoll.cluster import read_cluster
from atoll.control.gateway import Gateway
from atoll.control.proxies import BehindProxies
from atoll.http import serve
from atoll.web import ServiceContext
from atoll.world import World, real_world
from compute.agent.agent import Agent as ComputeAgent
from compute.agent.following import Following
from compute.api.declaration import SERVICE as COMPUTE
from compute.driver.simulated import SimulatedDriver
from dashboard.service import SERVICE as DASHBOARD
from image.api import SERVICE as IMAGE
from metering.api.service import SERVICE as METERING
from net.api.service import SERVICE as NETWORK
from orchestration.api.service import SERVICE as ORCHESTRATION
from storage.swift.app import SwiftApp
from storage.swift.settings import SwiftSettings
from volume.agent.agent import Agent as VolumeAgent
from volume.api.service import SERVICE as VOLUME
from volume.driver.simulated import SimulatedDriver as SimulatedDisks

HOST = "host1"
PATIENCE_S = 60
_HEAD = struct.pack(">4sIQIIQIIQQI", b"QFI\xfb", 2, 0, 0, 16, 2**30, 0, 2, 2**16, 2**16, 1)
QCOW2 = _HEAD.ljust(2**17, b"\0")
"""An empty image of 1 GiB."""


@dataclass
class Page:
    """What a browser shows."""

    url: str
    status: int
    html: str
    headers: Mapping[str, str]

    @property
    def text(self) -> str:
        """All that can be read on it, in one line."""
        return " ".join(unescape(re.sub(r"<[^>]*>", " ", self.html)).split())

    @property
    def title(self) -> str:
        """The first heading."""
        (found, *_) = re.findall(r"<h1>(.*?)</h1>", self.html)
        return unescape(str(found))


@dataclass
class Browser:
    """A browser without script, within this process."""

    app: Any
    root: str = "http://127.0.0.1:5000/dashboard/"
    agent: str = "Lynx"
    cookies: dict[str, str] = field(default_factory=dict)

    async def get(self, path: str) -> Page:
        """Open a page, and go where it leads."""
        return await self._go("GET", urljoin(self.root, path))

    async def submit(self, path: str, **fields: str | list[str]) -> Page:
        """Send a form from a page of the dashboard."""
        body = urlencode(fields, doseq=True).encode()
        return await self._go("POST", urljoin(self.root, path), body)

    async def upload(
        self, path: str, fields: Mapping[str, str], files: Mapping[str, bytes]
    ) -> Page:
        """Send a form with files."""
        parts = [(f'name="{name}"', value.encode()) for name, value in fields.items()]
        parts += [(f'name="file"; filename="{name}"', data) for name, data in files.items()]
        body = b"".join(
            f"--edge\r\nContent-Disposition: form-data; {about}\r\n\r\n".encode() + data + b"\r\n"
            for about, data in parts
        )
        kind = "multipart/form-data; boundary=edge"
        return await self._go("POST", urljoin(self.root, path), body + b"--edge--\r\n", kind)

    async def send(
        self, method: str, url: str, body: bytes = b"", headers: Mapping[str, str] | None = None
    ) -> Answer:
        """Send one request, as it is."""
        cookie = "; ".join(f"{name}={value}" for name, value in self.cookies.items())
        own = {"user-agent": self.agent, "cookie": cookie, **(headers or {})}
        return await ask(self.app, method, "/" + url.split("/", 3)[3], body=body, headers=own)

    async def _go(
        self,
        method: str,
        url: str,
        body: bytes = b"",
        form: str = "application/x-www-form-urlencoded",
    ) -> Page:
        for _ in range(5):
            headers = {"sec-fetch-site": "same-origin", "content-type": form}
            answer = await self.send(method, url, body, headers)
            if cookie := answer.headers.get("set-cookie"):
                name, _, value = cookie.partition(";")[0].partition("=")
                self.cookies[name] = value
            if answer.status != 303:
                return Page(url, answer.status, answer.body.decode(), answer.headers)
            method, url, body = "GET", urljoin(url, answer.headers["location"]), b""
        raise AssertionError(f"{url} leads to nowhere")


@dataclass
class DashboardCloud:
    """The cloud, with its user demo."""

    identity: IdentityCloud
    app: Any
    url: str
    world: World
    demo: Person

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

    async def signed_in(self) -> Browser:
        """Return a browser with which demo has signed in."""
        browser = self.browser()
        page = await browser.submit("sign-in", user="demo", password=self.password)
        assert page.status == 200, page.text
        return browser

    async def new_image(self, name: str = "tiny") -> str:
        """Have an image that servers can start with."""
        images = self.api("image")
        asked = {"name": name, "disk_format": "qcow2", "container_format": "bare"}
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
async def dashboard_cloud(data: Path) -> AsyncIterator[DashboardCloud]:
    """Have a cloud that a browser can reach, until the end of the block."""
    contexts: list[ServiceContext] = []

    @asynccontextmanager
    async def opened(context: ServiceContext) -> AsyncIterator[Any]:
        contexts.append(context)
        async with DASHBOARD.open(context) as dashboard:
            yield dashboard

    services = {
        "image": IMAGE,
        "network": NETWORK,
        "volume": VOLUME,
        "compute": COMPUTE,
        "metering": METERING,
        "orchestration": ORCHESTRATION,
        "dashboard": replace(DASHBOARD, open=opened),
    }
    for_store, for_all = (socket.create_server(("127.0.0.1", 0)) for _ in range(2))
    settings = {"server.listen": f"127.0.0.1:{for_store.getsockname()[1]}"}
    world, stopping = real_world(), trio.Event()
    async with open_cloud(data, settings, **services) as identity, trio.open_nursery() as nursery:
        store = SwiftApp(identity.engine, identity.workers, SwiftSettings(), world)
        app = BehindProxies(Gateway(identity.apps, {}), ("127.0.0.1",), "")
        for served, at in ((store, for_store), (app, for_all)):
            nursery.start_soon(_serve, served, at, world, stopping)
        _have_host(contexts[0], world, data, nursery)
        await _hosts_are_known(identity)
        project = {"project": {"id": "demo"}}
        demo = await identity.person("demo", identity.passwords.demo, project)
        url = f"http://127.0.0.1:{for_all.getsockname()[1]}/dashboard/"
        yield DashboardCloud(identity, app, url, world, demo)
        contexts[0].stopping.set()
        nursery.cancel_scope.cancel()


async def _serve(app: Any, at: socket.socket, world: World, stopping: trio.Event) -> None:
    def fail(error: Exception, _scope: object) -> None:
        raise error

    await serve(app, [at], world=world, stopping=stopping, on_error=fail)


async def _hosts_are_known(identity: IdentityCloud) -> None:
    """Wait until the host has told of itself."""
    (project,) = (await identity.admin.get("/v3/projects?name=admin"))["projects"]
    volumes, servers = identity.admin_of("volume"), identity.admin_of("compute")
    with trio.fail_after(PATIENCE_S):
        while not (await volumes.get(f"/v3/{project['id']}/os-services"))["services"]:
            await trio.sleep(0.01)
        while not (await servers.get("/v2.1/os-services"))["services"]:
            await trio.sleep(0.01)


def _have_host(context: ServiceContext, world: World, data: Path, nursery: trio.Nursery) -> None:
    """Have a host that runs guests and keeps disks, none of which are real."""
    cluster = read_cluster(world.disk, data)
    assert cluster is not None
    cloud, bus, disk = cluster.cluster_id, context.bus, world.disk
    disks = VolumeAgent(cloud, HOST, SimulatedDisks(), bus, disk, data / "volume-epoch")
    guests = SimulatedDriver(boot_s=0.05, answer_s=0.02)
    following = Following(cloud, bus, disk, data / "compute-epoch")
    nursery.start_soon(disks.run)
    nursery.start_soon(ComputeAgent(cloud, HOST, guests, no_tap, following, bus).run)
