"""Guests' access to the cloud's APIs and the range on the LAN, without packets."""

from ipaddress import IPv4Address, IPv4Network

import pytest
import trio
from sqlalchemy import update

from atoll.catalog import CatalogEndpoint
from atoll.config import Config
from atoll.guest_access import client_address, guest_catalog, relay_source
from atoll.metrics.access import ScrapeAccess
from atoll.sql.transaction import SYSTEM
from net import model
from net.defaults.first_start import create_networks
from net.defaults.lan import reconcile_lan
from net.metadata.cloud_relay import relay
from net.protocol.upstreams import node_upstreams
from net.service import cloud_access
from net.settings import parse_lan
from tests.net.test_reachability_api import check


def test_a_relayed_guest_is_not_a_local_client():
    scope = {"server": ("127.0.0.1", 8080), "headers": []}
    for peer, is_allowed in (("127.0.0.1", True), (relay_source("a network"), False)):
        assert ScrapeAccess().allows(scope | {"client": (client_address(peer), 1)}) is is_allowed


def test_the_catalog_leads_guests_to_the_relay():
    nova = CatalogEndpoint(
        "compute", "nova", "https://h:80801/compute/v2.1", "https://p/compute/v2.1"
    )
    swift = CatalogEndpoint("object-store", "swift", "https://h:8080/v1/AUTH_$(project_id)s")
    assert guest_catalog([nova, swift], "https://h:8080") == {
        nova.url: "http://169.254.169.254:5000/compute/v2.1",
        nova.public_url: "http://169.254.169.254:5000/compute/v2.1",
        swift.url: "http://169.254.169.254:8080/v1/AUTH_$(project_id)s",
    }


@pytest.mark.parametrize(
    ("listen", "is_local", "host"),
    [
        ("0.0.0.0:80", True, "127.0.0.1"),
        ("10.1.2.3:80", False, "10.1.2.3"),
        ("127.0.0.1:80", False, None),
        ("[::1]:80", True, None),
    ],
)
def test_a_relay_gets_only_addresses_at_which_guests_are_remote(tmp_path, listen, is_local, host):
    config = Config().replace("the test", {"server.listen": listen})
    upstreams = node_upstreams(config, tmp_path, is_local=is_local)
    addresses = {port: (one["host"], one["port"]) for port, one in upstreams.items()}
    assert addresses == ({"8080": (host, 80), "5000": (host, 5000)} if host else {})


@pytest.mark.parametrize(
    "text",
    ["eth0", "eth0:10.0.0.1-10.0.0.9", "eth0:10.0.0.3/28", "eth0:10.0.0.0/8", "a b:1.2.3.0/24"],
)
def test_malformed_lan_ranges_are_refused(text):
    with pytest.raises(ValueError, match="must"):
        parse_lan(text)


@pytest.mark.slow
async def test_the_lan_range_comes_and_goes_and_reach_knows_who_has_a_route(cloud):
    net, admin = cloud.net, cloud.admin
    await net.write(SYSTEM, create_networks, "h1", IPv4Network("172.24.9.0/24"))
    assert await net.read(SYSTEM, cloud_access.is_default)
    (web,) = [one for one in await admin.get("ports") if one["name"] == "web"]
    (first,) = await admin.get("floatingips")
    public = first["floating_network_id"]

    async def obstacle(source):
        return (await check(admin, {"ip_address": source}, {"port_id": web["id"]}))["obstacle"]

    assert "reachable from this machine only" in (await obstacle("198.51.100.1"))["description"]
    net.lan = parse_lan("eth0:192.168.7.192/28")
    await net.write(SYSTEM, reconcile_lan, net.lan)
    await admin.ask("DELETE", f"floatingips/{first['id']}")
    body = {"floating_network_id": public, "port_id": web["id"], "project_id": web["project_id"]}
    second = await admin.make("floatingip", **body)
    assert second["floating_ip_address"] == "192.168.7.194"
    assert "from the LAN only" in (await obstacle("198.51.100.1"))["description"]
    assert "only" not in (await obstacle("192.168.7.5"))["description"]

    await net.write(SYSTEM, reconcile_lan, None)
    third = await admin.make("floatingip", floating_network_id=public)
    assert third["floating_ip_address"].startswith("172.24.9.")
    await admin.ask("DELETE", f"floatingips/{second['id']}")
    await net.write(SYSTEM, reconcile_lan, None)
    assert "lan" not in [one["name"] for one in await admin.get("subnets")]

    migrated = update(model.progress).values(has_cloud_access=False)
    await net.write(SYSTEM, lambda tx: tx.execute(migrated))
    assert not await net.read(SYSTEM, cloud_access.is_default)


@pytest.mark.parametrize(
    ("settings", "is_open"),
    [
        ({}, True),
        ({"metrics.allowed_networks": ["10.9.9.9", "fd00::/8"]}, True),
        ({"server.listen": "127.0.0.1:8080"}, False),
        ({"metrics.allowed_networks": ["172.24.9.7"]}, False),
        ({"control.trusted_proxies": ["172.16.0.0/12"]}, False),
        ({"swift.operator_networks": ["0.0.0.0/0"]}, False),
        ({"database.url": "postgresql://db/atoll", "bus.url": "amqp://broker/atoll"}, False),
    ],
)
async def test_guests_connect_directly_unless_they_would_be_trusted(
    cloud, tmp_path, settings, is_open
):
    await cloud.net.write(SYSTEM, create_networks, "h1", IPv4Network("172.24.9.0/24"))
    config = Config().replace("the test", {"server.listen": "10.1.2.3:8080", **settings})
    endpoints = await cloud.net.read(SYSTEM, cloud_access.CloudAccess(config, tmp_path).direct)
    assert (IPv4Address("10.1.2.3"), 8080) in endpoints if is_open else not endpoints


async def test_a_guest_is_remote_even_if_control_takes_its_host_for_another():
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    port = listener.socket.getsockname()[1]
    upstream = {"host": "127.0.0.1", "port": port, "is_local": False, "certificate": None}
    guest, accepted = trio.socket.socketpair()
    with guest, accepted, listener.socket, trio.fail_after(10):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(relay, accepted, "network", upstream)
            await guest.send(b"request")
            data = b""
            while not data:
                async with await listener.accept() as stream:
                    peer, data = stream.socket.getpeername()[0], await stream.receive_some()
    assert client_address(peer).startswith("169.254.")
