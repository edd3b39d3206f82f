"""From a certificate in the store to HTTPS through a floating IP."""

import socket
import ssl
import subprocess
from collections.abc import AsyncIterator
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
import trio

from atoll.sql.transaction import SYSTEM
from net import model
from net.service.balancers.pem import authorities, bundle
from tests.identity.identity_cloud import accounts_of, engine_in_memory
from tests.net.neutron import Neutron, address
from tests.net.test_wire_cloud import cloud, switch_on  # noqa: F401 - networks with a real agent

pytestmark = [pytest.mark.slow, pytest.mark.sandbox]

CHOICES = {
    "client_authentication": "OPTIONAL",
    "client_ca_tls_container_ref": "tls/shop.ca",
    "tls_ciphers": "TLS13-AES-128-GCM-SHA256:ECDHE+AESGCM",
    "hsts_max_age": 9,
    "hsts_preload": True,
}


@pytest.fixture
def files(tmp_path: Path) -> dict[str, bytes]:
    for command in (
        "req -x509 -newkey ed25519 -nodes -subj /CN=shop.example -keyout key -out crt",
        "req -x509 -newkey ed25519 -nodes -subj /CN=ca.example -keyout other -out ca",
        "pkcs12 -export -inkey key -in crt -certfile ca -passout pass: -out p12",
        "pkcs12 -export -inkey key -in crt -passout pass:secret -out locked",
    ):
        subprocess.run(["openssl", *command.split()], cwd=tmp_path, check=True, capture_output=True)
    return {name: (tmp_path / name).read_bytes() for name in ("key", "crt", "ca", "p12", "locked")}


def test_bundles_are_read_as_people_save_them(files: dict[str, bytes]) -> None:
    text = (b"Bag Attributes\n" + files["key"] + files["ca"].strip() + files["crt"]).decode()
    saved = [text.replace("\n", "\r\n").encode(one) for one in ("ascii", "utf-8-sig", "utf-16")]
    for data in (files["p12"], *saved):
        assert bundle(data).encode() == files["crt"] + files["ca"] + files["key"]
    assert authorities(ssl.PEM_cert_to_DER_cert(files["ca"].decode())).encode() == files["ca"]
    for data, reason in (
        (files["crt"], "no private key"),
        (files["key"] + files["ca"], "no certificate"),
        (files["locked"], "password"),
        (b"", "neither"),
        (files["key"] + files["crt"] + files["ca"][:-99], "damaged"),
    ):
        with pytest.raises(ValueError, match=reason):
            bundle(data)


def fetch(host: str, path: str, trusted: bytes) -> bytes:
    context = ssl.create_default_context(cadata=trusted.decode())
    with suppress(OSError), socket.create_connection((host, 443), 10) as plain:
        with context.wrap_socket(plain, server_hostname="shop.example") as sock:
            sock.sendall(f"GET {path} HTTP/1.0\r\n\r\n".encode())
            return b"".join(iter(lambda: sock.recv(4096), b""))
    return b""


@pytest.mark.long
async def test_https_reaches_the_healthy_member(
    cloud: Neutron,  # noqa: F811
    files: dict[str, bytes],
    tmp_path: Path,
) -> None:
    alice, outside, subnet = (
        cloud.alice,
        await cloud.outside(),
        await cloud.alice.subnet("10.0.0.0/24"),
    )
    await alice.router(subnet, outside=outside)
    port = await alice.port(subnet, port_security_enabled=False)
    pool = {
        "protocol": "HTTP",
        "lb_algorithm": "ROUND_ROBIN",
        "tls_container_ref": "tls/shop.p12",
        "members": [{"address": address(port), "protocol_port": one} for one in (80, 81)],
        "healthmonitor": {"type": "TCP", "delay": 1, "timeout": 10, "max_retries": 1},
    }
    policy = {
        "action": "REJECT",
        "rules": [{"type": "PATH", "compare_type": "EQUAL_TO", "value": "/key"}],
    }
    listener = {
        "protocol": "TERMINATED_HTTPS",
        "protocol_port": 443,
        "default_tls_container_ref": "tls/shop.p12",
        "default_pool": pool,
        **CHOICES,
        "l7policies": [policy],
    }
    body = {"vip_subnet_id": subnet["id"], "listeners": [listener]}

    async def chunks(name: str) -> AsyncIterator[bytes]:
        yield files[name]

    async with engine_in_memory() as engine:
        cloud.net.store = accounts_of(engine)
        for name in ("p12", "ca"):
            await cloud.net.store.project("alice").write("tls", f"shop.{name}", chunks(name))
        foreign = await cloud.bob.ask("POST", "lbaas/loadbalancers", {"loadbalancer": body})
        assert "'tls/shop.ca' cannot be used" in foreign.json["faultstring"]
        balancer = await alice.make("loadbalancer", "lbaas", **body)
    await alice.put(f"lbaas/listeners/{balancer['listeners'][0]['id']}", listener={"name": "kept"})
    assert "PRIVATE" not in str(await cloud.net.read(SYSTEM, lambda tx: tx.where(model.listeners)))
    floating = await alice.make(
        "floatingip", floating_network_id=outside["network_id"], port_id=balancer["vip_port_id"]
    )
    with ExitStack() as stack, trio.fail_after(120):
        guest = await switch_on(stack, "member", port["id"])
        guest.ip("address", "add", f"{address(port)}/24", "dev", "eth0")
        server = subprocess.Popen(
            ["ip", "netns", "exec", guest.name, "busybox", "httpd", "-f", "-h", tmp_path]
        )
        stack.callback(stack.enter_context(server).kill)
        while not await alice.get(
            "lbaas/loadbalancers?provisioning_status=ACTIVE&operating_status=DEGRADED"
        ):
            await trio.sleep(0.2)
        for path, expected in (
            ("/ca", files["ca"]),
            ("/key", b" 403 "),
            ("/", b"max-age=9; preload"),
        ):
            while expected not in await trio.to_thread.run_sync(
                fetch, floating["floating_ip_address"], path, files["crt"]
            ):
                await trio.sleep(0.2)
