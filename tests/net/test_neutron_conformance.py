"""Details of Neutron's behaviour that tools rely on; test_neutron_plugin.py checks many more."""

from ipaddress import ip_network
from typing import Any

import pytest

from net.api.octavia.declaration import SERVICE as OCTAVIA
from net.declaration import SERVICE as NEUTRON
from tests.net.neutron import Listener, Neutron, Project, address

pytestmark = pytest.mark.slow


def links_of(links: list[dict[str, str]]) -> dict[str, str]:
    return {link["rel"]: link["href"].partition("/v2.0/")[2] for link in links}


async def follow(project: Project, path: str) -> tuple[list[str], dict[str, str]]:
    """Return the names on a page of networks, and the paths of its links."""
    page = (await project.ask("GET", path)).json
    return [network["name"] for network in page["networks"]], links_of(page["networks_links"])


async def test_a_full_last_page_links_to_an_empty_one_and_back(cloud: Neutron) -> None:
    wrapped = [{"network": {"name": name}} for name in "badc"]
    assert (await cloud.alice.ask("POST", "networks", {"networks": wrapped})).status == 201
    links, pages = {"next": "networks?limit=2&sort_key=name"}, []
    for rel in ("next", "next", "next", "previous", "previous", "previous"):
        names, links = await follow(cloud.alice, links[rel])
        pages.append(("".join(names), len(links)))
    assert pages == [("ab", 2), ("cd", 2), ("", 1), ("cd", 2), ("ab", 2), ("", 1)]


def test_every_list_has_a_listing() -> None:
    """Without one, a route ignores filters. Neutron itself does not filter these two."""
    routes = (*NEUTRON.routes, *OCTAVIA.routes)
    lists = [route for route in routes if route.handler.__name__.startswith("list_")]
    assert {route.path for route in lists if not route.listing} == {"/", "/v2.0/extensions"}


async def test_computed_lists_are_filtered_sorted_and_paged(cloud: Neutron) -> None:
    admin, outside = cloud.admin, await cloud.outside()
    for name in "bac":
        await Listener(cloud, name).follow()
    assert await admin.get("service-providers?service_type=VPN") == []
    assert len(await admin.get("availability_zones?resource=router")) == 1
    assert len(await admin.get(f"floatingip-pools?subnet_id={outside['id']}")) == 1
    assert await admin.get("floatingip_pools?subnet_name=other") == []
    assert await admin.get("qos/rule-types?type=dscp_marking") == [{"type": "dscp_marking"}]
    first, *_ = await admin.get("agents")
    assert await admin.get(f"agents?marker={first['id']}&limit=1&fields=host") == [{"host": "b"}]
    assert (await admin.get("agents?sort_key=host&sort_dir=desc"))[0]["host"] == "c"
    assert await admin.get(f"agents/{first['id']}/dhcp-networks?name=other") == []
    await admin.refused(400, "InvalidError", "GET", "service-providers?colour=red")


async def test_changed_since_selects_by_update_time(cloud: Neutron) -> None:
    network = await cloud.alice.make("network")
    assert len(await cloud.alice.get(f"networks?changed_since={network['updated_at']}")) == 1
    assert await cloud.alice.get("networks?changed_since=2999-01-01") == []
    await cloud.alice.refused(400, "InvalidInput", "GET", "networks?changed_since=yesterday")


async def test_a_rule_comes_back_as_neutron_returns_it(cloud: Neutron) -> None:
    alice = cloud.alice
    group = await alice.make("security_group")
    port = await alice.port(await alice.subnet("10.0.0.0/24"), security_groups=[group["id"]])
    body = {"security_group_id": group["id"], "direction": "ingress", "protocol": "tcp"}
    ports = {"port_range_min": 1, "port_range_max": 65_535}
    rule = await alice.make("security_group_rule", **body, **ports, remote_ip_prefix="10.1.0.9/24")
    assert (rule["remote_ip_prefix"], rule["normalized_cidr"]) == ("10.1.0.9/24", "10.1.0.0/24")
    assert [rule[name] for name in ports] == [None, None]
    twin = {"security_group_rule": {**body, "remote_ip_prefix": "10.1.0.0/24"}}
    await alice.refused(409, "SecurityGroupRuleExists", "POST", "security-group-rules", **twin)
    host = Listener(cloud, "h")
    assert (await host.port(port)).name == port["dns_assignment"][0]["hostname"]
    (sent,) = host.things[port["network_id"]].groups
    assert ip_network("10.1.0.0/24") in [one.remote for one in sent.rules]


async def test_floating_ips_and_port_forwardings_exclude_each_other(cloud: Neutron) -> None:
    alice, outside = cloud.alice, await cloud.outside()
    subnet = await alice.subnet("10.0.0.0/24")
    await alice.router(subnet, outside=outside)
    port, network = await alice.port(subnet), {"floating_network_id": outside["network_id"]}
    associated = await alice.make("floatingip", **network, port_id=port["id"])
    path = f"floatingips/{(await alice.make('floatingip', **network))['id']}"
    body: Any = {"internal_port_id": port["id"], "internal_port": 22, "protocol": "tcp"}
    create = "POST", f"{path}/port_forwardings"
    first, second = ({**body, "external_port": number} for number in (22, 2222))
    await alice.refused(409, "PortHasBindingFloatingIP", *create, port_forwarding=first)
    await alice.put(f"floatingips/{associated['id']}", floatingip={"port_id": None})
    forwarding = await alice.make("port_forwarding", path, **first)
    assert forwarding["internal_ip_address"] == address(port)
    await alice.refused(400, "BadRequest", *create, port_forwarding=second)
    await alice.refused(409, "FipInUseByPortForwarding", "DELETE", path)
    # In this order Neutron allows both, so the forwarding must stay changeable.
    await alice.put(f"floatingips/{associated['id']}", floatingip={"port_id": port["id"]})
    await alice.put(f"{path}/port_forwardings/{forwarding['id']}", port_forwarding=second)


async def test_the_owner_of_a_network_deletes_but_cannot_change_its_ports(cloud: Neutron) -> None:
    alice, bob = cloud.alice, cloud.bob
    subnet = await alice.subnet("10.0.0.0/24")
    about = {"object_type": "network", "object_id": subnet["network_id"]}
    await alice.make("rbac_policy", **about, action="access_as_shared", target_tenant="bob")
    own, guest = [f"ports/{(await project.port(subnet))['id']}" for project in (alice, bob)]
    await bob.refused(404, "PortNotFound", "DELETE", own)
    await alice.refused(403, "PolicyNotAuthorized", "PUT", guest, port={"name": "mine"})
    await alice.refused(403, "PolicyNotAuthorized", "DELETE", f"{guest}/tags")
    balancer = await bob.make("loadbalancer", "lbaas", vip_subnet_id=subnet["id"])
    interface, parent = await bob.port(subnet), await bob.port(subnet)
    router = await bob.router()
    await bob.put(f"routers/{router['id']}/add_router_interface", port_id=interface["id"])
    await bob.make("trunk", port_id=parent["id"])
    for in_use in (balancer["vip_port_id"], interface["id"], parent["id"]):
        assert (await alice.ask("DELETE", f"ports/{in_use}")).status == 409
    await alice.delete(guest)


async def test_members_cannot_change_qos_policies(cloud: Neutron) -> None:
    """They reach the handlers, so that 400 and 404 come before 403."""
    admin, alice = cloud.admin, cloud.alice
    for project, status in (("alice", 403), ("bob", 404)):
        policy = await admin.make("policy", "qos", project_id=project)
        path = f"qos/policies/{policy['id']}"
        rule = await admin.make("dscp_marking_rule", path, dscp_mark=8)
        for method, target, body in (
            ("PUT", path, {"policy": {"name": "mine"}}),
            ("DELETE", path, None),
            ("DELETE", f"{path}/dscp_marking_rules/{rule['id']}", None),
        ):
            assert (await alice.ask(method, target, body)).status == status
        rule = {"bandwidth_limit_rule": {"max_kbps": 1}}
        assert (await alice.ask("POST", f"{path}/bandwidth_limit_rules", rule)).status == 403
    assert (await alice.ask("POST", "qos/policies", {"policy": {}})).status == 403


async def test_a_qos_policy_in_use_stays_shared(cloud: Neutron) -> None:
    policy = await cloud.admin.make("policy", "qos", shared=True)
    await cloud.admin.make("network", qos_policy_id=policy["id"])
    path = f"qos/policies/{policy['id']}"
    await cloud.admin.refused(409, "RbacPolicyInUse", "PUT", path, policy={"shared": False})


async def test_administrators_list_the_default_group_of_real_projects(cloud: Neutron) -> None:
    assert await cloud.alice.get("security-groups?project_id=bob") == []
    assert len(await cloud.admin.get("security-groups?project_id=bob")) == 1
    assert await cloud.admin.get("security-groups?project_id=nobody") == []


async def test_a_destination_has_several_next_hops_but_no_cycle(cloud: Neutron) -> None:
    alice = cloud.alice
    subnet = await alice.subnet("10.0.0.0/24")
    first, second, port = await alice.router(subnet), await alice.router(), await alice.port(subnet)
    await alice.put(f"routers/{second['id']}/add_router_interface", port_id=port["id"])

    def via(*hops: str) -> Any:
        return {"routes": [{"destination": "10.7.0.0/24", "nexthop": hop} for hop in hops]}

    await alice.put(f"routers/{first['id']}", router=via("10.0.0.99", address(port)))
    back = via("10.0.0.98", "10.0.0.1")
    await alice.refused(400, "InvalidRoutes", "PUT", f"routers/{second['id']}", router=back)


async def test_an_empty_update_keeps_a_floating_ip_associated(cloud: Neutron) -> None:
    """As in released versions; Neutron disassociates it."""
    alice, outside = cloud.alice, await cloud.outside()
    subnet = await alice.subnet("10.0.0.0/24")
    await alice.router(subnet, outside=outside)
    port, network = await alice.port(subnet), outside["network_id"]
    floating = await alice.make("floatingip", floating_network_id=network, port_id=port["id"])
    response = await alice.put(f"floatingips/{floating['id']}", floatingip={})
    assert response["floatingip"]["port_id"] == port["id"]


async def test_harmless_requests_of_released_versions_still_succeed(cloud: Neutron) -> None:
    """Neutron refuses these three."""
    alice = cloud.alice
    group = await alice.make("address_group", addresses=["10.0.0.1"])
    assert group["addresses"] == ["10.0.0.1/32"]
    twice = [(await alice.make("security_group"))["id"]] * 2
    port = await alice.port(await alice.subnet("10.0.0.0/24"), security_groups=twice)
    assert port["security_groups"] == twice[:1]
    trunk = await alice.make("trunk", port_id=port["id"], admin_state_up=False)
    await alice.delete(f"trunks/{trunk['id']}")


async def test_new_groups_get_the_descriptions_of_added_default_rules(cloud: Neutron) -> None:
    rule = {"direction": "ingress", "protocol": "icmp", "description": "Ping"}
    await cloud.admin.make("default_security_group_rule", **rule)
    rules = (await cloud.alice.make("security_group"))["security_group_rules"]
    assert sorted(rule["description"] for rule in rules) == ["", "", "Ping"]


async def test_availability_zones_are_paged_without_gaps(cloud: Neutron) -> None:
    await Listener(cloud, "h").follow()
    resources, links = [], {"next": "availability_zones?limit=1"}
    while "next" in links:
        page = (await cloud.admin.ask("GET", links["next"])).json
        resources += [zone["resource"] for zone in page["availability_zones"]]
        links = links_of(page["availability_zones_links"])
    assert resources == ["network", "router"]
