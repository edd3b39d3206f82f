"""Octavia's load balancers, as clients know them and as hosts are told of them."""

from typing import Any

import pytest

from net.errors import BalancerInvalid
from net.service.balancers.listeners import check_regex
from tests.fuzzing import capped, fuzz
from tests.net.neutron import Listener, Neutron, address

pytestmark = pytest.mark.slow

MEMBERS = [{"address": f"10.0.0.{host}", "protocol_port": 8080} for host in (20, 21, 22)]
MONITOR = {"type": "HTTP", "delay": 5, "timeout": 3, "max_retries": 1}
POOL = {"protocol": "HTTP", "lb_algorithm": "ROUND_ROBIN"}
LISTENER = {
    "protocol": "HTTP",
    "protocol_port": 80,
    "default_pool": {**POOL, "members": MEMBERS[:2], "healthmonitor": MONITOR},
}


@pytest.fixture
async def balancer(cloud: Neutron) -> Any:
    """One with all its parts from one request, as Kubernetes makes it."""
    subnet = await cloud.alice.subnet("10.0.0.0/24")
    return await cloud.alice.make(
        "loadbalancer", "lbaas", vip_subnet_id=subnet["id"], listeners=[LISTENER]
    )


async def test_states_follow_the_host(cloud: Neutron, balancer: Any) -> None:
    alice, host, id_ = cloud.alice, Listener(cloud, "h"), balancer["id"]
    path, members = (
        f"lbaas/loadbalancers/{id_}",
        f"lbaas/pools/{balancer['pools'][0]['id']}/members",
    )

    async def state() -> str:
        return "{provisioning_status} {operating_status} {fault}".format(**await alice.get(path))

    assert balancer["provisioning_status"] == "PENDING_CREATE"
    assert (await state()).startswith("ERROR ERROR it is not scheduled")
    first, second = (one["id"] for one in await alice.get(f"{members}?sort=address"))
    counters = dict.fromkeys(await alice.get(f"{path}/stats"), 7)
    await host.follow(
        balancers={
            id_: {
                "members": {first: "ERROR", second: "ONLINE"},
                "listeners": {balancer["listeners"][0]["id"]: counters},
            }
        }
    )
    assert (await state(), await alice.get(f"{path}/stats")) == ("ACTIVE DEGRADED None", counters)
    (listener,) = (await alice.get(f"{path}/status"))["loadbalancer"]["listeners"]
    assert listener["pools"][0]["operating_status"] == "DEGRADED"
    assert (await alice.ask("PUT", members, {"members": MEMBERS[1:]})).status == 202
    assert await state() == "PENDING_UPDATE ONLINE None"
    assert (await alice.get(f"{members}?sort=address"))[0]["id"] == second
    await host.follow(problems={id_: "haproxy is missing"})
    assert await state() == "ERROR ERROR haproxy is missing"


async def test_it_moves_into_the_router_and_out_again(cloud: Neutron, balancer: Any) -> None:
    alice, host = cloud.alice, Listener(cloud, "h")

    async def carriers() -> list[str]:
        await host.follow()
        return [id_ for id_, thing in host.things.items() if getattr(thing, "balancers", ())]

    assert await carriers() == [balancer["id"]]
    router = await alice.router({"id": balancer["vip_subnet_id"]})
    assert await carriers() == [router["id"]]
    await alice.put(
        f"routers/{router['id']}/remove_router_interface", subnet_id=balancer["vip_subnet_id"]
    )
    assert await carriers() == [balancer["id"]]
    await alice.refused(409, "ServicePortInUse", "DELETE", f"ports/{balancer['vip_port_id']}")
    assert (await alice.ask("DELETE", f"lbaas/loadbalancers/{balancer['id']}")).status == 400
    await alice.delete(f"lbaas/loadbalancers/{balancer['id']}?cascade=True")
    assert (await carriers(), await alice.get("lbaas/pools"), len(await alice.get("ports"))) == (
        [],
        [],
        1,
    )


async def test_policies_keep_their_order_and_nonsense_changes_nothing(
    cloud: Neutron, balancer: Any
) -> None:
    alice, host = cloud.alice, Listener(cloud, "h")
    pool, within = balancer["pools"][0]["id"], {"loadbalancer_id": balancer["id"]}
    reject = {"listener_id": balancer["listeners"][0]["id"], "action": "REJECT"}
    made = [
        await alice.make("l7policy", "lbaas", **reject, name=name, position=at)
        for name, at in (("a", 9), ("b", None), ("c", 1))
    ]
    await alice.put(
        f"lbaas/l7policies/{made[1]['id']}",
        l7policy={"position": 1, "redirect_url": "https://b.example/"},
    )
    await alice.delete(f"lbaas/l7policies/{made[2]['id']}")
    listed = await alice.get("lbaas/l7policies?sort=position")
    assert [(one["position"], one["action"]) for one in listed] == [
        (1, "REDIRECT_TO_URL"),
        (2, "REJECT"),
    ]
    await host.follow()
    cloud.limits.given["alice"] = {"loadbalancer": 1}
    rule, tcp = (
        {"type": "PATH", "compare_type": "REGEX"},
        {**within, "protocol": "TCP", "protocol_port": 81},
    )
    for status, path, body in (
        (403, "loadbalancers", {"loadbalancer": {"vip_subnet_id": balancer["vip_subnet_id"]}}),
        (409, "listeners", {"listener": {**tcp, "protocol_port": 80}}),
        (501, "listeners", {"listener": {**tcp, "protocol": "SCTP"}}),
        (400, "listeners", {"listener": {**tcp, "protocol": "UDP", "default_pool_id": pool}}),
        (400, "listeners", {"listener": {**tcp, "client_authentication": "MANDATORY"}}),
        (501, "pools", {"pool": {**POOL, **within, "lb_algorithm": "SOURCE_IP_PORT"}}),
        (400, "pools", {"pool": {**POOL, **within, "tls_ciphers": "ROT13"}}),
        (501, "pools", {"pool": {**POOL, **within, "protocol": "UDP", "tls_enabled": True}}),
        (400, "listeners", {"listener": {**tcp, "protocol": "TERMINATED_HTTPS"}}),
        (400, "listeners", {"listener": {**tcp, "protocol": "HTTPS", "default_pool_id": pool}}),
        (400, "listeners", {"listener": {**tcp, "tls_ciphers": "NULL"}}),
        (409, "pools", {"pool": {**POOL, **within, "members": MEMBERS * 2}}),
        (400, f"pools/{pool}/members", {"member": {**MEMBERS[0], "address": "127.0.0.1"}}),
        (409, "healthmonitors", {"healthmonitor": {**MONITOR, "pool_id": pool}}),
        (400, "l7policies", {"l7policy": {**reject, "rules": [{**rule, "value": "("}]}}),
        (400, "l7policies", {"l7policy": {**reject, "rules": [{**rule, "value": "/\nuser root"}]}}),
    ):
        answer = await alice.ask("POST", f"lbaas/{path}", body)
        assert (answer.status, answer.json["faultcode"]) == (status, "Client"), body
    assert (await cloud.bob.ask("POST", "lbaas/listeners", {"listener": tcp})).status == 403
    assert (await cloud.bob.ask("GET", f"lbaas/pools/{pool}/members")).status == 403
    assert await host.follow() == set()


async def test_security_groups_narrow_what_listeners_allow(cloud: Neutron, balancer: Any) -> None:
    alice, host, id_ = cloud.alice, Listener(cloud, "h"), balancer["id"]
    udp = {"protocol": "UDP", "protocol_port": 80, "allowed_cidrs": ["10.0.0.0/8"]}
    await alice.make("listener", "lbaas", loadbalancer_id=id_, **udp)

    async def clients() -> list[str]:
        await host.follow()
        found = sorted(host.things[id_].balancers[0].listeners, key=lambda one: one.protocol)
        return ["none" if one.is_closed else " ".join(map(str, one.allowed)) for one in found]

    group, friends = [(await alice.make("security_group"))["id"] for _ in range(2)]
    await alice.put(f"ports/{balancer['vip_port_id']}", port={"security_groups": [group]})
    assert await clients() == ["none", "none"]
    for rule in (
        {"protocol": "udp"},
        {"protocol": "tcp", "port_range_min": 81, "port_range_max": 90},
        {"protocol": "tcp", "remote_group_id": friends},
    ):
        await alice.make(
            "security_group_rule", security_group_id=group, direction="ingress", **rule
        )
    assert await clients() == ["none", "10.0.0.0/8"]
    friend = await alice.port(await alice.subnet("10.1.0.0/24"), security_groups=[friends])
    assert await clients() == [f"{address(friend)}/32", "10.0.0.0/8"]
    await alice.put(f"lbaas/loadbalancers/{id_}", loadbalancer={"vip_sg_ids": []})
    assert await clients() == ["", "10.0.0.0/8"]


async def test_a_batch_resets_what_it_does_not_say(cloud: Neutron, balancer: Any) -> None:
    path = f"lbaas/pools/{balancer['pools'][0]['id']}/members"
    for said, shown in (({"weight": 5, "monitor_port": 81}, (5, 81)), ({}, (1, None))):
        await cloud.alice.ask("PUT", path, {"members": [MEMBERS[0] | said]})
        (member,) = await cloud.alice.get(path)
        assert (member["weight"], member["monitor_port"]) == shown


@pytest.mark.filterwarnings("ignore::FutureWarning", "ignore::DeprecationWarning")
def test_l7_regexes_keep_haproxys_syntax_and_are_cheap_to_check() -> None:
    valid = [r"^/v\d+/(?!admin)", r"(a|b)\1$", r"(?i)\.(jpe?g|png)$", "(?<=/)[é-ü]{2,2000}"]
    for pattern in valid:
        check_regex(pattern)
    for pattern in ("(", r"(a)\2", r"\u0041", "(?a)(?L)x", "a{99999999999}"):
        with pytest.raises(BalancerInvalid, match="not a valid regular expression"):
            check_regex(pattern)

    def check_wide_ranges() -> None:
        for number in range(100):  # each differs, since `re` caches
            check_regex(f"(?i){number}" + "[ -\uffff]" * 49)

    capped(check_wide_ranges, cpu_s=3)
    fuzz(lambda text: check_regex(text[:255]), valid, refusals=(BalancerInvalid,), count=200)


async def test_strangers_get_403_for_what_exists(cloud: Neutron, balancer: Any) -> None:
    path, pool = f"lbaas/loadbalancers/{balancer['id']}", balancer["pools"][0]["id"]
    unsupported = {**POOL, "lb_algorithm": "SOURCE_IP_PORT", "loadbalancer_id": balancer["id"]}
    theirs = {"project_id": "alice", "vip_subnet_id": balancer["vip_subnet_id"]}
    for method, target, body in (
        ("GET", path, None),
        ("GET", f"{path}/status", None),
        ("PUT", path, {"loadbalancer": {"name": "mine"}}),
        ("DELETE", f"{path}?cascade=true", None),
        ("GET", "lbaas/pools?project_id=alice", None),
        ("PUT", f"lbaas/pools/{pool}/members", {"members": []}),
        ("POST", "lbaas/loadbalancers", {"loadbalancer": theirs}),
        ("POST", "lbaas/pools", {"pool": unsupported}),
    ):
        assert (await cloud.bob.ask(method, target, body)).status == 403, (method, target)
    assert (await cloud.bob.ask("GET", f"lbaas/loadbalancers/{pool}")).status == 404
    assert await cloud.bob.get("lbaas/loadbalancers") == []


async def test_failover_stops_and_starts_the_balancer(cloud: Neutron, balancer: Any) -> None:
    host, path = Listener(cloud, "h"), f"lbaas/loadbalancers/{balancer['id']}"

    async def step() -> tuple[int, str]:
        await host.follow()
        running = host.things[balancer["id"]].balancers
        return len(running), (await cloud.alice.get(path))["provisioning_status"]

    assert await step() == (1, "ACTIVE")
    assert (await cloud.alice.ask("PUT", f"{path}/failover")).status == 403
    assert (await cloud.admin.ask("PUT", f"{path}/failover")).status == 202
    assert [await step(), await step()] == [(0, "PENDING_UPDATE"), (1, "ACTIVE")]


async def test_a_balancer_runs_in_its_zone_even_without_its_router(cloud: Neutron) -> None:
    admin, alice = cloud.admin, cloud.alice
    near, far = Listener(cloud, "near"), Listener(cloud, "far", zone="east")
    await near.follow()
    subnet = await alice.subnet("10.0.0.0/24")
    await alice.router(subnet)
    data = {
        "name": "p",
        "provider_name": "amphora",
        "availability_zone_data": '{"compute_zone": "east"}',
    }
    response = await admin.ask(
        "POST", "lbaas/availabilityzoneprofiles", {"availability_zone_profile": data}
    )
    zone = {
        "name": "z",
        "availability_zone_profile_id": response.json["availability_zone_profile"]["id"],
    }
    assert (
        await admin.ask("POST", "lbaas/availabilityzones", {"availability_zone": zone})
    ).status == 201
    body = {"vip_subnet_id": subnet["id"], "availability_zone": "z"}
    response = await alice.ask("POST", "lbaas/loadbalancers", {"loadbalancer": body})
    assert "has no host" in response.json["faultstring"]
    await far.follow()
    created = await alice.make("loadbalancer", "lbaas", **body)
    assert created["id"] in await far.follow() - await near.follow()
    assert (await alice.get("lbaas/availabilityzones/z"))["enabled"]
    assert (await admin.ask("DELETE", "lbaas/availabilityzones/z")).status == 409


async def test_a_member_keeps_the_spelling_of_its_address(cloud: Neutron, balancer: Any) -> None:
    pool = f"lbaas/pools/{balancer['pools'][0]['id']}"
    member = await cloud.alice.make("member", pool, address="fd00:0:0::1", protocol_port=80)
    assert member["address"] == "fd00:0:0::1"
    twin = {"member": {"address": "fd00::1", "protocol_port": 80}}
    assert (await cloud.alice.ask("POST", f"{pool}/members", twin)).status == 409


async def test_pools_are_filtered_by_what_refers_to_them(cloud: Neutron, balancer: Any) -> None:
    await cloud.alice.make("pool", "lbaas", **POOL, loadbalancer_id=balancer["id"])
    (pool,) = await cloud.alice.get(f"lbaas/pools?listener_id={balancer['listeners'][0]['id']}")
    assert await cloud.alice.get(f"lbaas/pools?healthmonitor_id={pool['healthmonitor_id']}") == [
        pool
    ]


async def test_listeners_are_listed_in_the_order_of_their_creation(cloud, balancer):
    ports, within = [80, 87, 81, 86, 82, 85], {"loadbalancer_id": balancer["id"]}
    for port in ports[1:]:
        await cloud.alice.make("listener", "lbaas", protocol="TCP", protocol_port=port, **within)
    assert [it["protocol_port"] for it in await cloud.alice.get("lbaas/listeners")] == ports
