"""A cloud's addresses, and HTTP requests to them; also such a cloud within the test's process."""

import json
import socket
import time
from collections.abc import Callable
from contextlib import asynccontextmanager, closing
from dataclasses import dataclass, replace
from functools import partial
from hashlib import sha256
from http.client import HTTPConnection
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import urlencode

import trio

from atoll.aws.signer import Signer
from atoll.cluster import read_cluster
from atoll.control.gateway import Gateway
from atoll.crypto.cluster_secret import ClusterSecret
from atoll.http import serve
from atoll.registry import SERVICES, load
from atoll.world import real_world
from storage.auth.audit import TRAIL, AuditTrail
from storage.data_folder import StorageFolder
from storage.placement.epochs import Epochs
from storage.processes import doors
from storage.s3.ids import RequestIds
from tests.atoll.oidc_provider import FakeProvider
from tests.atoll.web.asgi_client import Answer
from tests.identity.identity_cloud import open_cloud

FORM = {"content-type": "application/x-www-form-urlencoded"}
REGION = "us-east-1"
VERSIONS = {
    "iam": "2010-05-08",
    "sts": "2011-06-15",
    "ec2": "2016-11-15",
    "cloudformation": "2010-05-15",
    "autoscaling": "2011-01-01",
    "elasticloadbalancing": "2015-12-01",
}
OPERATOR = '[[user]]\nname = "ops:root"\nkey = "operator-secret"\n'
REALMS = "[r]\nkey = realm-key\n"


@dataclass
class Node:
    """The `HOST:PORT` of a node's store and of its services."""

    store: str
    control: str


@dataclass
class Site:
    """A running cloud. `reload` has all nodes read their `users_files` again."""

    nodes: list[Node]
    services: frozenset[str]
    admin_password: str
    secret: bytes
    provider: FakeProvider
    users_files: list[Path]
    reload: Callable[[], object]
    delay_s: float = 0
    skip_time: Callable[[float], None] | None = None

    def set_users(self, text):
        for path in self.users_files:
            path.write_text(OPERATOR + text)
        self.reload()


def request(host, method, target, headers=None, body=b""):
    if isinstance(body, dict):
        body, headers = json.dumps(body), {"content-type": "application/json", **headers}
    with closing(HTTPConnection(host, timeout=60)) as connection:
        connection.request(method, target, body or None, headers or {})
        response = connection.getresponse()
        received = {name.lower(): value for name, value in response.getheaders()}
        return Answer(response.status, received, response.read())


def signed(key, service, host, method, target, headers=None, body=b""):
    """Send a request with a key: its id, its secret and optionally a session's token."""
    parts = dict(zip(("access_key", "secret", "token"), key, strict=False))
    signer = Signer(host=host, region=REGION, service=service, **parts)
    digest = sha256(body).hexdigest()
    headers = signer.signed_headers(method, target, headers or {}, digest, time.time())
    return request(host, method, target, headers, body)


def query(key, service, action, node, **parameters):
    body = urlencode({"Action": action, "Version": VERSIONS[service], **parameters}).encode()
    host, path = (node.store, "/") if service in ("iam", "sts") else (node.control, f"/{service}/")
    return signed(key, service, host, "POST", path, FORM, body)


def succeeded(response):
    assert response.status < 400, response
    return response


def new_provider():
    with socket.create_server(("127.0.0.1", 0)) as unused:
        return FakeProvider(real_world(), unused.getsockname()[1])


@asynccontextmanager
async def site_in_process(data, names=tuple(SERVICES)):
    """Serve services, and the store's APIs as a worker assembles them."""
    services = {name: load(SERVICES[name][1]) for name in names if name != "identity"}
    contexts, admin = [], services["admin"]
    services["admin"] = replace(admin, open=lambda it: contexts.append(it) or admin.open(it))
    listeners = [socket.create_server(("127.0.0.1", 0)) for _ in range(2)]
    node = Node(*(f"127.0.0.1:{one.getsockname()[1]}" for one in listeners))
    provider, users, realms = new_provider(), data / "users.toml", data / "realms.conf"
    for path, text in ((users, OPERATOR), (realms, REALMS)):
        path.touch(0o600)
        path.write_text(text)
    settings = {
        "server.listen": node.store,
        "oidc.providers": {"corp": {"issuer": provider.issuer}},
        "swift.sync_realms_file": str(realms),
    }
    async with open_cloud(data, settings, **services) as cloud, trio.open_nursery() as nursery:
        (context,), engine, apps = contexts, cloud.engine, []
        cluster = read_cluster(context.world.disk, data)
        own = SimpleNamespace(store=engine, clock=engine.clock, cluster=cluster, epochs=Epochs())
        own.secret, own.folder = ClusterSecret(data, context.world), StorageFolder(data)

        def reload():
            engine.world.disk.make_folder(data)  # the store's disk is in memory here
            engine.world.disk.replace(users, users.read_bytes())
            ids = RequestIds(context.world)
            apps.append(doors._open(context, own, [cloud.workers], (), None, None, ids)[0])

        async def store(scope, receive, send):
            await apps[-1]({**scope, TRAIL: trail}, receive, send)

        def fail(error, _scope):
            raise error

        trail = AuditTrail(engine, own.epochs, context.world)
        nursery.start_soon(trail.run)
        reload()
        await nursery.start(provider.serve)
        run = partial(serve, world=real_world(), stopping=trio.Event(), on_error=fail)
        for app, listener in zip((store, Gateway(cloud.apps, {})), listeners, strict=True):
            nursery.start_soon(run, app, [listener])
        yield Site(
            [node],
            frozenset(names),
            cloud.passwords.admin,
            cloud.secret,
            provider,
            [users],
            partial(trio.from_thread.run_sync, reload),
            skip_time=partial(setattr, cloud.clock, "ahead_s"),
        )
        nursery.cancel_scope.cancel()
