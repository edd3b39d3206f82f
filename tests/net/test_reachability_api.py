"""What "Can A reach B?" says beyond single faults: several in a row, and other projects."""

from types import SimpleNamespace
from typing import Any

import pytest

from net.reach import client
from tests.net.neutron import Neutron, Project

pytestmark = pytest.mark.slow

OUTSIDE = {"ip_address": "192.0.2.77"}


async def check(user: Project, source: object, destination: object, **packet: object) -> Any:
    question = {
        "source": source,
        "destination": destination,
        "protocol": "tcp",
        "port": 22,
        **packet,
    }
    return next(
        iter((await user.ask("POST", "reachability", {"reachability": question})).json.values())
    )


async def test_remedies_lead_from_nothing_to_ssh_and_others_learn_nothing(cloud: Neutron) -> None:
    alice, bob = cloud.alice, cloud.bob
    await cloud.outside()
    port = {
        "port_id": (await alice.port(await alice.subnet("10.0.0.0/24"), security_groups=[]))["id"]
    }
    for step in (
        "router create",
        "add subnet",
        "--external-gateway",
        "floating ip create",
        "--security-group",
        "--dst-port 22:22 --remote-ip 192.0.2.77/32",
    ):
        remedy = (await check(alice, OUTSIDE, port))["remedy"]
        assert step in remedy["command"]
        method, path, body = remedy["request"].values()
        assert (await alice.ask(method, path.removeprefix("/v2.0/"), body)).status < 300
    verdict = await check(alice, OUTSIDE, port)
    assert [hop["type"] for hop in verdict["hops"]] == ["outside", "router", "port"]
    assert (verdict["reachable"], verdict["obstacle"]["kind"]) == (None, "agent_down")

    floating = {"ip_address": (await alice.get("floatingips"))[0]["floating_ip_address"]}
    opened, closed = [
        (await check(bob, OUTSIDE, floating, port=one))["obstacle"] for one in (22, 23)
    ]
    assert (opened, opened["kind"], opened["id"]) == (closed, "not_visible", None)
    assert (await check(cloud.admin, OUTSIDE, floating, port=23))["obstacle"]["id"] == port[
        "port_id"
    ]
    assert (await check(bob, OUTSIDE, port))["type"] == "PortNotFound"


async def test_devices_of_the_cloud_and_questions_without_sense(cloud: Neutron) -> None:
    alice, subnet = cloud.alice, await cloud.alice.subnet("10.0.0.0/24")
    await alice.router(subnet, outside=await cloud.outside())
    port = {"port_id": (await alice.port(subnet))["id"]}
    await alice.make(
        "loadbalancer",
        "lbaas",
        vip_subnet_id=subnet["id"],
        vip_address="10.0.0.80",
        listeners=[{"protocol": "TCP", "protocol_port": 80}],
    )
    ping = {"protocol": "icmp", "port": None}
    for target, packet, kind in (
        ("10.0.0.1", ping, None),
        ("10.0.0.1", {}, "no_listener"),
        ("10.0.0.2", {"port": 53}, None),
        ("10.0.0.80", {"port": 80}, None),
        ("10.0.0.80", {}, "no_listener"),
        ("10.0.0.99", {}, "no_route"),
        ("172.30.0.1", ping, None),
        ("172.30.0.1", {}, "host_protected"),
    ):
        verdict = await check(alice, port, {"ip_address": target}, **packet)
        assert (verdict["obstacle"] or {}).get("kind") == kind, verdict
    twin = {"port_id": (await alice.port(await alice.subnet("10.0.0.0/24")))["id"]}
    assert (await check(alice, port, twin))["reachable"] is False, "it has the sender's address"
    for destination, packet in (
        ({}, {}),
        (port, {}),
        ({"ip_address": "fd00::1"}, {}),
        (OUTSIDE, {"port": None}),
    ):
        assert (await check(alice, port, destination, **packet))["type"] == "InvalidInput"


async def test_reach_ignores_a_port_with_a_forged_device_id(cloud: Neutron, monkeypatch) -> None:
    real = await cloud.alice.port(await cloud.alice.subnet("10.0.0.0/24"), security_groups=[])
    await cloud.bob.port(
        await cloud.bob.subnet("10.0.1.0/24"), device_id="server", device_owner="compute:nova"
    )
    nova = {
        "/servers": {"servers": [{"id": "server", "name": "web"}]},
        "/servers/server/os-interface": {"interfaceAttachments": [{"port_id": real["id"]}]},
    }
    sources = []

    async def request(method, url, body):
        if body:
            sources.append(body["reachability"]["source"])
        return (
            nova.get(url) or (await cloud.admin.ask(method, url.removeprefix("/v2.0/"), body)).json
        )

    session = SimpleNamespace(endpoints={"compute": ""}, endpoint=lambda _: "", request=request)
    monkeypatch.setattr(client, "Session", lambda *_, **__: session)
    for name in ("web", "server"):
        await client.Client({}, None).check(name, "192.0.2.77", {"protocol": "icmp"}, None)
    assert sources == [{"port_id": real["id"]}] * 2
