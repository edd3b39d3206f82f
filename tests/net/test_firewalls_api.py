"""Firewall groups, policies and rules: their order, who may use what, and what hosts are told."""

import pytest

from net.declaration import purge
from tests.net.neutron import Listener, Neutron

pytestmark = pytest.mark.slow

RULES, POLICIES, GROUPS = (f"fwaas/firewall_{one}" for one in ("rules", "policies", "groups"))


async def test_hosts_follow_each_change_and_nothing_in_use_goes(cloud: Neutron) -> None:
    alice, bob, host = cloud.alice, cloud.bob, Listener(cloud, "h")
    subnet = await alice.subnet("10.0.0.0/24")
    router, port = await alice.router(subnet), await alice.port(subnet)
    group = await alice.firewall(router, subnet, ingress=[{"action": "allow"}])
    policy = f"{POLICIES}/{group['ingress_firewall_policy_id']}"

    async def told() -> list[str]:
        await host.follow()
        return [rule.id for one in host.things[router["id"]].firewalls for rule in one.ingress]

    (a,) = await told()
    b, c, d = [(await alice.make("firewall_rule", "fwaas"))["id"] for _ in range(3)]
    for id_, place in ((b, {}), (c, {"insert_after": a}), (d, {"insert_before": a})):
        await alice.put(f"{policy}/insert_rule", firewall_rule_id=id_, **place)
    assert await told() == [b, d, a, c]
    await alice.put(f"{policy}/remove_rule", firewall_rule_id=d)
    await alice.put(policy, firewall_policy={"audited": True})
    assert await told() == [b, a, c]
    await alice.put(f"{RULES}/{a}", firewall_rule={"enabled": False})
    assert (await told(), (await alice.get(policy))["audited"]) == ([b, c], False)
    assert await alice.get(f"{POLICIES}?firewall_rules={d}") == []

    for odd in (
        {"source_port": 1},
        {"protocol": "tcp", "source_port": "9:1"},
        {"source_ip_address": "fd00::1"},
        {"source_ip_address": "1.1.1.1 accept"},
    ):
        await alice.refused(400, "InvalidInput", "PUT", f"{RULES}/{b}", firewall_rule=odd)
    await alice.refused(403, "PolicyNotAuthorized", "PUT", policy, firewall_policy={"shared": True})
    await cloud.admin.refused(
        409, "FirewallPolicySharingConflict", "PUT", policy, firewall_policy={"shared": True}
    )
    await bob.refused(
        404, "FirewallRuleNotFound", "POST", POLICIES, firewall_policy={"firewall_rules": [a]}
    )
    for who, status, kind, ports in (
        (bob, 404, "PortNotFound", group["ports"]),
        (alice, 409, "FirewallGroupPortInUse", group["ports"]),
        (alice, 409, "FirewallGroupPortInvalid", [port["id"]]),
    ):
        await who.refused(status, kind, "POST", GROUPS, firewall_group={"ports": ports})
    own = f"{GROUPS}/{group['id']}"
    for kind, path in (("Rule", f"{RULES}/{a}"), ("Policy", policy), ("Group", own)):
        await alice.refused(409, f"Firewall{kind}InUse", "DELETE", path)

    await alice.put(own, firewall_group={"ports": []})
    assert await told() == []
    await alice.put(own, firewall_group={"ports": group["ports"]})
    await purge(cloud.net, "alice")
    assert [await cloud.admin.get(one) for one in (RULES, POLICIES, GROUPS)] == [[], [], []]
