"""Firewalls, gateways, NDP proxies and local IPs: from the API to packets, and to the verdict."""

import socket
from collections.abc import AsyncIterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from net.agent.shapes.haproxy import balancer_folder
from net.protocol import host_names
from tests.net.documents import CLOUD
from tests.net.lab import ip
from tests.net.neutron import Neutron, address
from tests.net.test_wire_cloud import cloud, switch_on  # noqa: F401 - networks with a real agent
from tests.net.traffic import SILENCE_S, caller, carries, connection, is_stopped, opened

pytestmark = [pytest.mark.slow, pytest.mark.sandbox]

ALLOW = {"action": "allow"}


class Scene:
    """Alice's guests, by the names of their namespaces. No security group is in their way."""

    def __init__(self, neutron: Neutron, stack: ExitStack) -> None:
        self.cloud, self.alice, self._stack = neutron, neutron.alice, stack
        self.ports: dict[str, Any] = {}

    async def guest(self, name: str, cidr: str, subnet: Any = None) -> Any:
        """Start a guest at an address; return its subnet, by default a new one."""
        subnet = subnet or await self.alice.subnet(cidr, enable_dhcp=False)
        fixed = [{"ip_address": cidr.partition("/")[0]}]
        self.ports[name] = port = await self.cloud.admin.port(
            subnet, fixed_ips=fixed, port_security_enabled=False, project_id="alice"
        )
        await switch_on(self._stack, name, port["id"])
        ip(name, "link set eth0 mtu 1450")
        ip(name, f"address add {cidr} dev eth0", f"route add default via {subnet['gateway_ip']}")
        return subnet

    async def verdict(self, source: str, target: str, port: int = 80, protocol: str = "tcp") -> Any:
        """Ask about guests or addresses, once the host has carried out everything."""
        await self.cloud.settled()
        ends = {
            end: {"port_id": self.ports[one]["id"]} if one in self.ports else {"ip_address": one}
            for end, one in (("source", source), ("destination", target))
        }
        body = {"reachability": ends | {"protocol": protocol, "port": port}}
        return (await self.alice.ask("POST", "reachability", body)).json["reachability"]

    async def mend(self, kind: str, *question: Any) -> None:
        """See that an obstacle is named, and take the remedy."""
        verdict = await self.verdict(*question)
        assert verdict["obstacle"]["kind"] == kind, verdict
        method, path, body = verdict["remedy"]["request"].values()
        answer = await self.alice.ask(method, path.removeprefix("/v2.0/"), body)
        assert answer.status < 300, answer
        assert (await self.verdict(*question))["reachable"]


@pytest.fixture
async def scene(cloud: Neutron) -> AsyncIterator[Scene]:  # noqa: F811
    with ExitStack() as stack:
        yield Scene(cloud, stack)


@pytest.mark.long
async def test_a_firewall_ends_what_it_forbids_and_nothing_else(scene: Scene) -> None:
    alice, b = scene.alice, "10.2.0.9"
    near, far = await scene.guest("a", "10.1.0.9/24"), await scene.guest("b", f"{b}/24")
    router = await alice.router(near, far)
    await scene.cloud.settled()
    with connection("a", "b", b, 80) as kept, connection("a", "b", b, 81) as ended:
        rules = [
            {"protocol": "tcp", "destination_port": "22", "action": "reject"},
            {"protocol": "tcp", "destination_port": "1:80", "destination_ip_address": b, **ALLOW},
        ]
        await alice.firewall(router, far, ingress=rules)
        await scene.cloud.settled()
        for ends in (kept, kept[::-1]):
            assert carries(*ends)
        for ends in (ended, ended[::-1]):
            assert not carries(*ends, SILENCE_S)
    assert is_stopped("b", "a", "10.1.0.9"), "a direction without a policy is closed"
    with pytest.raises(ConnectionRefusedError):
        caller("a", "b", b, 22)
    await scene.mend("firewall", "a", "b", 22)
    assert caller("a", "b", b, 22) == "10.1.0.9"


@pytest.mark.long
async def test_a_load_balancer_has_its_flavor_and_its_subnets_firewall(scene: Scene) -> None:
    alice, admin, vip = scene.alice, scene.cloud.admin, "10.2.0.50"
    near, far = await scene.guest("a", "10.1.0.9/24"), await scene.guest("b", "10.2.0.9/24")
    router = await alice.router(near, far)
    await alice.firewall(router, far, ingress=[])
    profile = await admin.make(
        "flavorprofile", "lbaas", name="a", provider_name="amphora", flavor_data='{"threads": 2}'
    )
    flavor = await admin.make("flavor", "lbaas", name="a", flavor_profile_id=profile["id"])
    pool = {"lb_algorithm": "SOURCE_IP", "members": [{"address": "10.2.0.9", "protocol_port": 81}]}
    listeners = [
        {"protocol": one, "protocol_port": 80, "default_pool": pool | {"protocol": one}}
        for one in ("TCP", "UDP")
    ]
    where = {"vip_subnet_id": far["id"], "vip_address": vip, "flavor_id": flavor["id"]}
    balancer = await alice.make("loadbalancer", "lbaas", listeners=listeners, **where)
    await scene.cloud.settled()
    assert caller("b", "b", vip, at=81)
    pid = balancer_folder(host_names.run_folder(CLOUD) / router["id"], balancer["id"]) / "pid"
    assert "Threads:\t2\n" in Path(f"/proc/{int(pid.read_text())}/status").read_text()
    assert is_stopped("a", "b", vip, at=81)
    await scene.mend("firewall", "a", vip)
    assert caller("a", "b", vip, at=81)
    with (
        opened("a", socket.SOCK_DGRAM) as client,
        opened("b", socket.SOCK_DGRAM, port=81) as server,
    ):
        client.sendto(b"early", (vip, 80))
        await scene.mend("firewall", "a", vip, 80, "udp")
        client.sendto(b"late", (vip, 80))
        server.sendto(*server.recvfrom(9))
        assert client.recv(9) == b"late"


@pytest.mark.long
async def test_each_gateway_leads_to_its_network_under_its_own_address(scene: Scene) -> None:
    alice, first = scene.alice, await scene.cloud.outside()
    second = await scene.cloud.admin.subnet(
        "172.31.0.0/24", {"router:external": True}, enable_dhcp=False
    )
    await scene.guest("x", "172.30.0.99/24", first)
    await scene.guest("y", "172.31.0.99/24", second)
    router = await alice.router(await scene.guest("a", "10.1.0.9/24"), outside=first)
    path = f"routers/{router['id']}"
    one, other = ({"network_id": subnet["network_id"]} for subnet in (first, second))
    await alice.put(f"{path}/add_external_gateways", router={"external_gateways": [other]})
    await alice.put(f"{path}/remove_external_gateways", router={"external_gateways": {}})
    shown = (await alice.put(path, router={"external_gateway_info": one}))["router"]
    for name, gateway in zip("xy", shown["external_gateways"], strict=True):
        own, verdict = (
            gateway["external_fixed_ips"][0]["ip_address"],
            await scene.verdict("a", name),
        )
        assert f"receives TCP port 80 from {own} " in verdict["hops"][-1]["description"]
        assert caller("a", name, address(scene.ports[name])) == own
    ip("y", f"route add 10.1.0.0/24 via {own}")
    assert is_stopped("y", "a", "10.1.0.9")

    led = {"port_id": scene.ports["a"]["id"], "floating_network_id": other["network_id"]}
    await alice.refused(
        404, "ExternalGatewayForFloatingIPNotFound", "POST", "floatingips", floatingip=led
    )
    await alice.put(f"{path}/update_external_gateways", router={"external_gateways": [other, one]})
    await alice.make("floatingip", **led)
    for status, kind, verb in (
        (400, "BadRequest", "add"),
        (409, "RouterExternalGatewayInUseByFloatingIp", "remove"),
    ):
        await alice.refused(
            status,
            kind,
            "PUT",
            f"{path}/{verb}_external_gateways",
            router={"external_gateways": [other]},
        )


@pytest.mark.long
async def test_an_ndp_proxy_publishes_one_address(scene: Scene) -> None:
    alice, admin, a, x = scene.alice, scene.cloud.admin, "fd00:0:0:1::9", "fd00::99"
    scope = await admin.make("address_scope", ip_version=6, shared=True)
    pool = await admin.make(
        "subnetpool", prefixes=["fd00::/48"], shared=True, address_scope_id=scope["id"]
    )
    pooled = {"subnetpool_id": pool["id"], "enable_dhcp": False}
    outside = await admin.subnet("fd00::/64", {"router:external": True}, **pooled)
    await scene.guest("x", f"{x}/48", outside)
    inner = await scene.guest("a", f"{a}/64", await alice.subnet("fd00:0:0:1::/64", **pooled))
    stray = await scene.guest("b", "fd00:0:0:2::9/64")
    router = await alice.router(inner, stray, outside=outside, enable_ndp_proxy=True)
    unscoped = {"router_id": router["id"], "port_id": scene.ports["b"]["id"]}
    assert "scope" in await alice.refused(
        409, "Conflict", "POST", "ndp_proxies", ndp_proxy=unscoped
    )
    await scene.cloud.settled()
    assert is_stopped("x", "a", a)
    await scene.mend("no_ndp_proxy", "2001:db8::7", "a")
    assert caller("x", "a", a) == x
    await alice.refused(
        409, "RouterInUse", "PUT", f"routers/{router['id']}", router={"external_gateway_info": {}}
    )
    await alice.delete(f"ndp_proxies/{(await alice.get('ndp_proxies'))[0]['id']}")
    await scene.cloud.settled()
    assert is_stopped("x", "a", a), "though it still knows the gateway's MAC"
    assert ip(host_names.namespace(CLOUD, router["id"]), "neighbour show proxy") == ""
    await scene.mend("no_ndp_proxy", "2001:db8::7", "a")
    await alice.delete(f"networks/{inner['network_id']}?cascade=true")
    assert await alice.get("ndp_proxies") == []


@pytest.mark.long
async def test_a_local_ip_leads_to_the_port_on_the_same_host(scene: Scene) -> None:
    alice, origin, virtual = scene.alice, "10.1.0.7", "10.1.0.50"
    subnet = await scene.guest("a", "10.1.0.9/24")
    await scene.guest("cache", "10.1.0.8/24", subnet)
    await scene.guest("origin", f"{origin}/24", subnet)
    cache = scene.ports["cache"]["id"]
    made = [
        await alice.make("local_ip", local_port_id=scene.ports["origin"]["id"]),
        await alice.make(
            "local_ip",
            network_id=subnet["network_id"],
            local_ip_address=virtual,
            ip_mode="passthrough",
        ),
    ]
    assert (await scene.verdict("a", virtual))["obstacle"]["kind"] == "no_listener"
    ip("cache", f"address add {virtual}/32 dev lo")
    for one in made:
        await alice.make("port_association", f"local_ips/{one['id']}", fixed_port_id=cache)
        verdict = await scene.verdict("a", one["local_ip_address"])
        assert (verdict["reachable"], verdict["hops"][-1]["id"]) == (True, cache)
        assert caller("a", "cache", one["local_ip_address"]) == "10.1.0.9"
    assert caller("cache", "origin", origin) == "10.1.0.8"
    await alice.refused(409, "LocalIPInUse", "DELETE", f"local_ips/{made[0]['id']}")
    await alice.delete(f"local_ips/{made[0]['id']}/port_associations/{cache}")
    await scene.cloud.settled()
    ip("a", "neighbour flush dev eth0")
    assert caller("a", "origin", origin) == "10.1.0.9"
    await scene.cloud.admin.put(f"ports/{cache}", port={"binding:host_id": "elsewhere"})
    assert not (await scene.verdict("a", virtual))["reachable"]
    await alice.delete(f"networks/{subnet['network_id']}?cascade=true")
    assert await alice.get("local_ips") == []

    foreign = await alice.port(await scene.cloud.admin.subnet("10.3.0.0/24", {"shared": True}))
    own = await alice.make("local_ip", network_id=foreign["network_id"])
    await alice.refused(
        403,
        "PolicyNotAuthorized",
        "POST",
        f"local_ips/{own['id']}/port_associations",
        port_association={"fixed_port_id": foreign["id"]},
    )
