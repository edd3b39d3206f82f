"""Requests that leave the cluster use the proxy, and the others do not."""

import re
import ssl
from contextlib import aclosing, asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest
import trio
import trustme

from atoll.aws.s3_client import RemoteS3Error, S3Client, S3Endpoint
from atoll.http.client import HttpClient, HttpUnreachableError
from atoll.world.proxies import Proxies
from atoll.world.simulated import simulated_world
from atoll.world.tls import secure

PROXY = "http://user:p%40ss@proxy.test:3128"
AUTHORIZATION = b"\r\nProxy-Authorization: Basic dXNlcjpwQHNz\r\n"
ROOT = Path(__file__).parents[3]


def test_the_variables_select_a_proxy():
    exceptions = "A.test, .b.test,*.c.test d.test:8080,10.0.0.0/8,[fd00::1]:80"
    variables = {"http_proxy": "plain", "HTTP_PROXY": "unused", "HTTPS_PROXY": "secure"}
    select = Proxies.from_variables(variables | {"NO_PROXY": exceptions}).select
    for host in (
        "a.test",
        "x.a.test.",
        "b.test",
        "x.c.test",
        "d.test:8080",
        "10.1.2.3",
        "[fd00::1]",
    ):
        assert select(f"http://{host}/") == "", host
    for host in ("localhost:9", "127.0.0.2", "[::1]"):
        assert select(f"https://{host}/") == "", host
    for host in ("xa.test", "a.test.example", "d.test", "192.0.2.1", "[fd00::2]"):
        assert (select(f"http://{host}"), select(f"https://{host}")) == ("plain", "secure")
    assert Proxies.from_variables(variables | {"no_proxy": "*"}).select("http://e.test") == ""


@asynccontextmanager
async def proxied(url, proxy=PROXY, status=200):
    """Yield a client, and what a proxy in memory receives, which also plays the server."""
    world, heads = replace(simulated_world(0), proxies=Proxies(proxy, proxy)), []
    authority, context = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("far.test").configure_cert(context)
    listener = await world.network.listen("proxy.test:3128")

    async def serve():
        stream = await listener.accept()
        while head := await stream.receive():
            heads.append(head)
            if head.startswith(b"CONNECT"):
                await stream.send(b"HTTP/1.1 %d -\r\n\r\n" % status)
                if status == 200:
                    stream = await secure(stream, context, server_side=True)
            else:
                await stream.send(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")

    endpoint = S3Endpoint(
        url=url, access_key="k", secret="s", ca_pem=authority.cert_pem.bytes().decode()
    )
    async with aclosing(S3Client(world, endpoint)) as client, trio.open_nursery() as nursery:
        nursery.start_soon(serve)
        yield client, heads
        nursery.cancel_scope.cancel()


async def test_plain_http_is_forwarded():
    async with proxied("http://far.test:9000") as (client, heads):
        assert await client.get("b", "k") == b"ok"
    assert heads[0].startswith(b"GET http://far.test:9000/b/k HTTP/1.1\r\n")
    assert AUTHORIZATION in heads[0]


async def test_https_is_tunneled_and_the_server_never_sees_the_password():
    async with proxied("https://far.test") as (client, heads):
        assert await client.get("b", "k") == b"ok"
    assert [head.split()[1] for head in heads] == [b"far.test:443", b"/b/k"]
    assert [AUTHORIZATION in head for head in heads] == [True, False]


@pytest.mark.parametrize(
    ("proxy", "message"),
    [
        (PROXY, "refused CONNECT far.test:443 with status 407"),
        (PROXY.replace("http", "socks5"), "must have the form"),
        (f"{PROXY}x", "must have the form"),
        (f"{PROXY}0", "proxy proxy.test:31280"),
    ],
)
async def test_a_failure_names_the_proxy_without_its_password(proxy, message):
    async with proxied("https://far.test", proxy, 407) as (client, _):
        with pytest.raises(RemoteS3Error, match=message) as raised:
            await client.get("b", "k")
    assert "user:" not in str(raised.value)


async def test_requests_inside_the_cluster_are_direct():
    world = replace(simulated_world(0), proxies=Proxies(PROXY, PROXY))
    with pytest.raises(HttpUnreachableError) as raised:
        await HttpClient(world, "http://node.test", 1).request("GET", "/", ())
    assert "proxy" not in str(raised.value)


def test_only_clients_of_the_cluster_itself_ignore_the_proxy():
    packages = {path.parent for path in ROOT.glob("*/py.typed")} | {ROOT / "dashboard"}
    texts = {path: path.read_text() for package in packages for path in package.rglob("*.py")}
    assert {
        str(path.relative_to(ROOT))
        for path, text in texts.items()
        if "HttpClient(" in text and not re.search(r"proxies[=.]", text)
    } == {
        "atoll/up/screen.py",
        "dashboard/store/connections.py",
        "identity/roster/follower.py",
        "orchestration/engine/store.py",
        "storage/processes/relay.py",
    }
