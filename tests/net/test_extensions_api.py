"""What Neutron's extensions add, and that it reaches the hosts."""

from ipaddress import ip_network

import pytest

from net.protocol.networks import Limit, Option, Parent, Qos
from tests.net.neutron import Listener, Neutron, Project, address

pytestmark = pytest.mark.slow

FORBIDDEN = (403, "PolicyNotAuthorized")


async def test_slaac_follows_the_mac_and_comes_and_goes_with_its_subnet(cloud: Neutron) -> None:
    alice, host = cloud.alice, Listener(cloud, "h")
    old = await alice.subnet("10.0.0.0/24")
    port = await alice.port(old, mac_address="34:56:78:9A:BC:DE")
    body = {"network_id": old["network_id"], "ip_version": 6, "ipv6_ra_mode": "slaac"}
    for cidr in ("fd00::/80", "fe80::/64", "fd00::%x;drop/64", "ff02::/64"):
        await alice.refused(400, "InvalidInput", "POST", "subnets", subnet={**body, "cidr": cidr})
    new = await alice.make("subnet", **body, cidr="FD00:0::/64")
    router = await alice.router(new)
    assert list(map(str, (await host.port(port)).addresses)) == [
        "10.0.0.3",
        "fd00::3656:78ff:fe9a:bcde",
    ]
    assert host.things[router["id"]].legs[0].advertised[0].mode == "slaac"
    await cloud.admin.put(f"ports/{port['id']}", port={"mac_address": "02:00:00:00:00:01"})
    assert list(map(str, (await host.port(port)).addresses)) == ["10.0.0.3", "fd00::ff:fe00:1"]
    await alice.put(f"routers/{router['id']}/remove_router_interface", subnet_id=new["id"])
    await alice.delete(f"subnets/{new['id']}")
    assert len((await host.port(port)).addresses) == 1


async def test_sharing_lets_others_in_but_not_pose_or_be_thrown_out(cloud: Neutron) -> None:
    alice, bob = cloud.alice, cloud.bob
    subnet = await alice.subnet("10.0.0.0/24")
    network = {"network_id": subnet["network_id"]}
    grant = {
        "object_type": "network",
        "object_id": subnet["network_id"],
        "action": "access_as_shared",
    }
    await alice.refused(
        *FORBIDDEN, "POST", "rbac-policies", rbac_policy={**grant, "target_tenant": "*"}
    )
    path = f"rbac-policies/{(await alice.make('rbac_policy', **grant, target_tenant='eve'))['id']}"
    await alice.put(path, rbac_policy={"target_tenant": "bob"})
    assert await Project(cloud.app, "eve").get("subnets") == []
    assert [one["shared"] for one in await bob.get("networks?shared=true")] == [True]
    port, router = await bob.port(subnet), await bob.router()
    for posing in (
        {"port_security_enabled": False},
        {"fixed_ips": [{"ip_address": "10.0.0.1"}]},
        {"allowed_address_pairs": [{"ip_address": "10.0.0.1"}]},
    ):
        await bob.refused(*FORBIDDEN, "POST", "ports", port=network | posing)
    await bob.refused(
        *FORBIDDEN, "PUT", f"routers/{router['id']}/add_router_interface", subnet_id=subnet["id"]
    )
    leg = {"device_owner": "network:router_interface", "device_id": router["id"]}
    await alice.refused(400, "InvalidInput", "POST", "ports", port=network | leg)
    await alice.refused(
        409,
        "MacAddressInUse",
        "POST",
        "ports",
        port={**network, "mac_address": port["mac_address"].upper()},
    )
    await alice.refused(409, "RbacPolicyInUse", "DELETE", path)
    await bob.delete(f"ports/{port['id']}")
    await alice.delete(path)
    assert await bob.get("networks") == []


async def test_qos_is_applied_only_where_it_is_held(cloud: Neutron) -> None:
    admin, host = cloud.admin, Listener(cloud, "h")
    policy = await admin.make("policy", "qos", project_id="alice", is_default=True)
    path = f"qos/policies/{policy['id']}"
    port = await cloud.alice.port(await cloud.alice.subnet("10.0.0.0/24"))
    await host.follow()
    rule = await admin.make("bandwidth_limit_rule", path, max_kbps=800)
    await admin.make("packet_rate_limit_rule", path, max_kpps=2, direction="ingress")
    await admin.make("dscp_marking_rule", path, dscp_mark="26")
    assert (await host.port(port)).qos == Qos(
        egress=Limit(kbps=800), ingress=Limit(kpps=2), dscp=26
    )
    for kind, least in (("QoSRulesConflict", 900), ("QosRuleNotSupported", 100)):
        await admin.refused(
            409,
            kind,
            "POST",
            f"{path}/minimum_bandwidth_rules",
            minimum_bandwidth_rule={"min_kbps": least},
        )
    await admin.refused(404, "QosRuleNotFound", "GET", f"{path}/dscp_marking_rules/{rule['id']}")
    await admin.refused(409, "QosPolicyInUse", "DELETE", path)
    await admin.delete(f"{path}/bandwidth_limit_rules/{rule['id']}")
    assert (await host.port(port)).qos.egress is None
    assert len((await cloud.alice.get(path))["rules"]) == 2


async def test_subports_are_where_their_parent_is(cloud: Neutron) -> None:
    alice, host = cloud.alice, Listener(cloud, "second")
    await Listener(cloud, "first").follow()
    inner = await alice.subnet("10.1.0.0/24")
    parent, child, other = [
        await alice.port(one) for one in (await alice.subnet("10.0.0.0/24"), inner, inner)
    ]
    tag = {"segmentation_type": "vlan", "segmentation_id": 7}
    trunk = await alice.make(
        "trunk", port_id=parent["id"], sub_ports=[{"port_id": child["id"], **tag}]
    )
    path = f"trunks/{trunk['id']}"
    await alice.refused(
        409,
        "DuplicateSubPort",
        "PUT",
        f"{path}/add_subports",
        sub_ports=[{"port_id": other["id"], **tag}],
    )
    bound = await cloud.admin.put(f"ports/{parent['id']}", port={"binding:host_id": "second"})
    assert bound["port"]["trunk_details"]["sub_ports"][0]["mac_address"] == child["mac_address"]
    assert (await host.port(child)).parent == Parent(
        port=parent["id"], network=parent["network_id"], vlan=7
    )
    assert (await host.port(parent)).is_trunk
    assert (await alice.get(path))["status"] == "ACTIVE"
    for port in (parent, child):
        await alice.refused(409, "TrunkPortInUse", "DELETE", f"ports/{port['id']}")
    await alice.put(f"{path}/remove_subports", sub_ports=[{"port_id": child["id"]}])
    assert not (await host.port(parent)).is_trunk
    assert child["network_id"] not in host.things


async def test_ports_are_forwarded_until_their_target_goes(cloud: Neutron) -> None:
    alice, host, outside = cloud.alice, Listener(cloud, "h"), await cloud.outside()
    made = await alice.get("auto-allocated-topology/alice")
    assert await alice.get("auto-allocated-topology/alice") == made
    port = await alice.make("port", network_id=made["id"])
    floating = await alice.make("floatingip", floating_network_id=outside["network_id"])
    path = f"floatingips/{floating['id']}"
    bare = {"external_gateway_info": {"network_id": outside["network_id"], "enable_snat": False}}
    await alice.refused(*FORBIDDEN, "POST", "routers", router=bare)
    body = {"protocol": "TCP", "internal_port_id": port["id"], "internal_port": 22}
    await alice.make("port_forwarding", path, **body, external_port_range="80:90")
    await alice.refused(
        400,
        "BadRequest",
        "POST",
        f"{path}/port_forwardings",
        port_forwarding={**body, "external_port": 85},
    )
    await alice.refused(
        409, "FipInUseByPortForwarding", "PUT", path, floatingip={"port_id": port["id"]}
    )
    await host.follow()
    (told,) = host.things[(await alice.get(path))["router_id"]].forwardings
    assert (told.outside_ports, str(told.inside)) == ((80, 90), address(port))
    await alice.delete(f"ports/{port['id']}")
    assert await alice.get(f"{path}?fields=router_id&fields=port_forwardings") == {
        "router_id": None,
        "port_forwardings": [],
    }
    await alice.delete("auto-allocated-topology/alice")
    assert await alice.get("routers") == []


async def test_groups_begin_with_default_rules_and_follow_address_groups(cloud: Neutron) -> None:
    alice, host = cloud.alice, Listener(cloud, "h")
    await cloud.admin.make("default_security_group_rule", direction="ingress", protocol="tcp")
    group, offices = (
        await alice.make("security_group", stateful=False),
        await alice.make("address_group"),
    )
    rule = {"security_group_id": group["id"], "direction": "ingress"}
    same = {**rule, "protocol": 6, "remote_ip_prefix": "0.0.0.0/0"}
    await alice.refused(
        409, "SecurityGroupRuleExists", "POST", "security-group-rules", security_group_rule=same
    )
    await alice.make("security_group_rule", **rule, remote_address_group_id=offices["id"])
    port = await alice.port(await alice.subnet("10.0.0.0/24"), security_groups=[group["id"]])
    both = [one["id"] for one in await alice.get("security-groups")]
    await alice.refused(
        409, "SecurityGroupConflict", "PUT", f"ports/{port['id']}", port={"security_groups": both}
    )
    await host.follow()
    await alice.put(f"address-groups/{offices['id']}/add_addresses", addresses=["192.0.2.9/24"])
    await host.follow()
    assert host.things[port["network_id"]].groups[-1].members == (ip_network("192.0.2.0/24"),)
    await alice.refused(409, "AddressGroupInUse", "DELETE", f"address-groups/{offices['id']}")


async def test_pools_of_a_scope_stay_apart(cloud: Neutron) -> None:
    alice = cloud.alice
    scope = {"address_scope_id": (await alice.make("address_scope", ip_version=6))["id"]}
    pool = await alice.make("subnetpool", prefixes=["fd00::/62"], default_quota=2, **scope)
    path, conflict = f"subnetpools/{pool['id']}", (409, "AddressScopePrefixConflict")
    await alice.refused(
        *conflict, "POST", "subnetpools", subnetpool={"prefixes": ["fd00::/48"], **scope}
    )
    network = {"network_id": (await alice.subnet("fd00::/64"))["network_id"]}
    await alice.put(f"{path}/onboard_network_subnets", **network)
    body = {**network, "subnetpool_id": pool["id"], "ip_version": 6}
    assert (await alice.make("subnet", **body))["cidr"] == "fd00:0:0:1::/64"
    await alice.refused(409, "SubnetPoolQuotaExceeded", "POST", "subnets", subnet=body)
    await alice.refused(*conflict, "PUT", f"{path}/remove_prefixes", prefixes=["fd00::/63"])
    assert await alice.put(f"{path}/remove_prefixes", prefixes=["fd00:0:0:2::/63"]) == {
        "prefixes": ["fd00::/63"]
    }
    (counted,) = await cloud.admin.get("network-ip-availabilities?ip_version=6")
    assert (counted["used_ips"], counted["total_ips"]) == (2, 2 * (2**64 - 2))


async def test_routers_cannot_form_a_cycle(cloud: Neutron) -> None:
    alice = cloud.alice
    subnet = await alice.subnet("10.0.0.0/24")
    one, other, leg = await alice.router(subnet), await alice.router(), await alice.port(subnet)
    await alice.put(f"routers/{other['id']}/add_router_interface", port_id=leg["id"])
    there, back = (
        {"routes": [{"destination": "10.7.0.0/16", "nexthop": via}]}
        for via in (address(leg), "10.0.0.1")
    )
    await alice.put(f"routers/{one['id']}/add_extraroutes", router=there)
    assert "cycle" in await alice.refused(
        400, "InvalidRoutes", "PUT", f"routers/{other['id']}", router=back
    )
    await alice.put(f"routers/{one['id']}/remove_extraroutes", router=there)
    await alice.put(f"routers/{other['id']}", router=back)


async def test_text_of_users_stays_text_or_is_refused(cloud: Neutron) -> None:
    alice, host, text = cloud.alice, Listener(cloud, "h"), '"; flush ruleset\n$(reboot) é'
    words = {"name": text, "description": text, "tags": [text]}
    subnet = await alice.subnet("10.0.0.0/24", {**words, "dns_domain": "Shop.example."}, **words)
    await alice.router(subnet, **words)
    option = {"opt_name": "tftp-server", "opt_value": "10.0.0.9"}
    port = await alice.port(
        subnet, **words, device_id=text, dns_name="Web", extra_dhcp_opts=[option]
    )
    assert (port["name"], port["dns_assignment"][0]["fqdn"]) == (text, "web.shop.example.")
    for bad in (
        {"dns_name": text},
        {"extra_dhcp_opts": [{**option, "opt_value": text}]},
        {"allowed_address_pairs": [{"ip_address": f"fd00::1%{text}"}]},
        {"fixed_ips": [{}]},
    ):
        assert (
            await alice.ask("PUT", f"ports/{port['id']}", {"port": {"name": "x", **bad}})
        ).status == 400
    assert await alice.get(f"ports/{port['id']}") == port
    assert (await host.port(port)).options == (Option(name="tftp-server", value="10.0.0.9"),)
    assert "reboot" not in repr(host.things)


async def test_pages_lead_back_and_tags_change_one_by_one(cloud: Neutron) -> None:
    alice = cloud.alice
    last = [await alice.make("router", name=name) for name in "abcd"][-1]["id"]
    page = (
        await alice.ask("GET", f"routers?sort_key=name&limit=2&page_reverse=True&marker={last}")
    ).json
    assert [one["name"] for one in page["routers"]] == ["b", "c"]
    beside = {
        one["rel"]: (await alice.get(one["href"].partition("/v2.0/")[2]))[0]["name"]
        for one in page["routers_links"]
    }
    assert beside == {"previous": "a", "next": "d"}
    assert await alice.get(f"routers?sort_key=admin_state_up&marker={last}&name=d") == []
    steps = [
        (await alice.ask(method, f"routers/{last}/tags/red")).status
        for method in ("PUT", "GET", "DELETE", "GET")
    ]
    assert steps == [201, 204, 204, 404]


async def test_a_subport_that_its_host_cannot_make_is_in_error(cloud: Neutron) -> None:
    admin, host, subnet = cloud.admin, Listener(cloud, "h"), await cloud.admin.subnet("10.0.0.0/24")
    parent, child = await admin.port(subnet, host="h"), (await admin.port(subnet))["id"]
    subports = [{"port_id": child, "segmentation_id": 5}]
    trunk = await admin.make("trunk", port_id=parent["id"], sub_ports=subports)
    paths = f"ports/{child}", f"trunks/{trunk['id']}"
    for problems, states in (({child: "no 8021q"}, ["ERROR", "DEGRADED"]), ({}, ["ACTIVE"] * 2)):
        await host.follow(problems=problems)
        assert [(await admin.get(path))["status"] for path in paths] == states


async def test_a_subport_with_a_larger_mtu_than_its_trunk_is_a_conflict(cloud: Neutron) -> None:
    alice = cloud.alice
    parent = await alice.port(await alice.subnet("10.0.0.0/24", {"mtu": 1300}))
    child = await alice.port(await alice.subnet("10.1.0.0/24", {"mtu": 1400}))
    subport = {"port_id": child["id"], "segmentation_type": "vlan", "segmentation_id": 7}
    trunk = {"port_id": parent["id"], "sub_ports": [subport]}
    await alice.refused(409, "SubPortMtuGreaterThanTrunkPortMtu", "POST", "trunks", trunk=trunk)
    assert await alice.get("trunks") == []


async def test_a_port_with_a_forged_device_id_does_not_degrade_a_trunk(cloud: Neutron) -> None:
    alice, bob, host = cloud.alice, cloud.bob, Listener(cloud, "h")
    subnet = await alice.subnet("10.0.0.0/24")
    parent, child = await alice.port(subnet), await alice.port(subnet)
    subport = {"port_id": child["id"], "segmentation_type": "vlan", "segmentation_id": 7}
    trunk = await alice.make("trunk", port_id=parent["id"], sub_ports=[subport])
    forged = await bob.port(await bob.subnet("10.0.1.0/24"), device_id=trunk["id"])
    path = f"ports/{forged['id']}"
    await bob.refused(400, "InvalidInput", "PUT", path, port={"device_owner": "trunk:subport"})
    for port in (parent, forged):
        await cloud.admin.put(f"ports/{port['id']}", port={"binding:host_id": "h"})
    await host.follow(problems={forged["id"]: "broken"})
    assert (await bob.get(path))["status"] == "ERROR"
    assert (await alice.get(f"trunks/{trunk['id']}"))["status"] == "ACTIVE"
