"""Odd values in every attribute and filter: no server error, no document that a host refuses."""

from typing import Any

import pytest

from net.api.collections import ALL
from net.api.octavia.declaration import COLLECTIONS
from tests.net.neutron import Listener, Neutron, Project

pytestmark = pytest.mark.long

ODD = (None, "", 0, -1, 2**70, "x y;\n", "fd00::1", [], [""], [{}], {})
PLAIN = {
    "default_security_group_rule": {"direction": "ingress"},
    "subnetpool": {"prefixes": ["10.0.0.0/8"]},
    "bandwidth_limit_rule": {"max_kbps": 1},
    "dscp_marking_rule": {"dscp_mark": 8},
    "minimum_bandwidth_rule": {"min_kbps": 1},
    "packet_rate_limit_rule": {"max_kpps": 1},
    "minimum_packet_rate_rule": {"min_kpps": 1},
    "address_scope": {"ip_version": 4},
    "network_segment_range": {"network_type": "vxlan", "minimum": 1, "maximum": 2},
    "conntrack_helper": {"helper": "ftp", "protocol": "tcp", "port": 21},
    "security_group_default_statefulness": {"stateful": True},
    "flavor": {"service_type": "L3_ROUTER_NAT"},
    "flavorprofile": {"name": "a", "provider_name": "amphora", "flavor_data": "{}"},
    "availability_zone_profile": {
        "name": "a",
        "provider_name": "amphora",
        "availability_zone_data": "{}",
    },
    "firewall_rule": {"protocol": "tcp"},
    "member": {"address": "10.0.0.9", "protocol_port": 1},
    "rule": {"type": "PATH", "compare_type": "REGEX", "value": "/"},
}
"""Valid bodies that name no other resource."""


async def examples(cloud: Neutron) -> tuple[dict[str, Any], dict[str, str]]:
    """Return a valid body for each collection, and the ids of parents for paths."""
    admin, outside = cloud.admin, await cloud.outside()
    subnet = await admin.subnet("10.0.0.0/16")
    router = await admin.router(subnet, outside=outside)
    port, network = await admin.port(subnet), {"network_id": subnet["network_id"]}
    pool, floating = (
        {"protocol": "HTTP", "lb_algorithm": "SOURCE_IP"},
        {"floating_network_id": outside["network_id"]},
    )
    balancer = await admin.make(
        "loadbalancer",
        "lbaas",
        vip_subnet_id=subnet["id"],
        listeners=[{"protocol": "HTTP", "protocol_port": 1, "default_pool": pool}],
    )
    policy = {"listener_id": balancer["listeners"][0]["id"], "action": "REJECT"}
    label = await admin.ask("POST", "metering/metering-labels", {"metering_label": {"name": "a"}})
    parents = {
        "router_id": router["id"],
        "local_ip_id": (await admin.make("local_ip", **network))["id"],
        "pool_id": balancer["pools"][0]["id"],
        "l7policy_id": (await admin.make("l7policy", "lbaas", **policy))["id"],
        "policy_id": (await admin.make("policy", "qos"))["id"],
        "floatingip_id": (await admin.make("floatingip", **floating))["id"],
    }
    return PLAIN | await rare_examples(admin, outside, port) | {
        "subnet": {**network, "cidr": "10.1.0.0/24"},
        "port": network,
        "floatingip": floating,
        "security_group_rule": {
            "security_group_id": port["security_groups"][0],
            "direction": "ingress",
            "protocol": "icmp",
        },
        "trunk": {"port_id": port["id"]},
        "port_forwarding": {
            "protocol": "tcp",
            "internal_port_id": port["id"],
            "internal_port": 1,
            "external_port": 1,
        },
        "rbac_policy": {
            "object_type": "security_group",
            "object_id": port["security_groups"][0],
            "action": "access_as_shared",
            "target_tenant": "bob",
        },
        "segment": {"network_id": (await admin.make("network"))["id"], "network_type": "vxlan"},
        "metering_label_rule": {
            "metering_label_id": label.json["metering_label"]["id"],
            "direction": "egress",
            "source_ip_prefix": "10.0.0.0/8",
        },
        "loadbalancer": {"vip_subnet_id": subnet["id"]},
        "listener": {"loadbalancer_id": balancer["id"], "protocol": "HTTP", "protocol_port": 2},
        "pool": {"loadbalancer_id": balancer["id"], **pool},
        "healthmonitor": {
            "pool_id": parents["pool_id"],
            "type": "HTTP",
            "delay": 1,
            "timeout": 1,
            "max_retries": 1,
        },
        "l7policy": policy,
    }, parents


async def rare_examples(admin: Project, outside: Any, port: Any) -> dict[str, Any]:
    await admin.make("subnet", network_id=outside["network_id"], cidr="fd09::/64", ip_version=6)
    subnet = await admin.subnet("fd01::/64")
    router = await admin.router(subnet, outside=outside, enable_ndp_proxy=True)
    profile = await admin.make("flavorprofile", "lbaas", **PLAIN["flavorprofile"])
    kind = "availability_zone_profile"
    zones = await admin.ask("POST", "lbaas/availabilityzoneprofiles", {kind: PLAIN[kind]})
    return {
        "availability_zone": {"name": "a", f"{kind}_id": zones.json[kind]["id"]},
        "ndp_proxy": {"router_id": router["id"], "port_id": (await admin.port(subnet))["id"]},
        "local_ip": {"network_id": port["network_id"]},
        "port_association": {"fixed_port_id": port["id"]},
        "/v2/lbaas/flavors": {"name": "a", "flavor_profile_id": profile["id"]},
    }


async def test_each_is_taken_or_refused(cloud: Neutron) -> None:
    (bodies, parents), host, failed = await examples(cloud), Listener(cloud, "h"), []

    async def attempt(method: str, path: str, body: object = None) -> Any:
        answer = await cloud.admin.ask(method, path, body)
        if answer.status >= 500:
            failed.append(f"{method} {path} {body}")
        if answer.status == 201:
            await host.follow()
        return answer

    for one in (one for one in (*ALL, *COLLECTIONS) if one.new):
        path, good = (
            one.path.split("/", 2)[2].format(**parents),
            bodies.get(one.path) or bodies.get(one.name, {}),
        )
        for odd in oddities(one.new):
            answer = await attempt("POST", path, {one.name: good | odd})
            if answer.status == 201:
                await cloud.admin.delete(f"{path}/{answer.json[one.name][one.key]}")
        id_ = (await attempt("POST", path, {one.name: good})).json[one.name][one.key]
        for odd in oddities(one.changes):
            await attempt("PUT", f"{path}/{id_}", {one.name: odd})
        listing = next(one.routes()).listing
        for name in (*listing.filters, *listing.also):
            await attempt("GET", f"{path}?{name}={2**70}")
        await cloud.admin.delete(f"{path}/{id_}")
    assert not failed, "\n".join(failed)


def oddities(body: Any) -> list[dict[str, object]]:
    names = body.model_fields.keys() - {"description", "tenant_id"} if body else ()
    return [{name: value} for name in sorted(names) for value in ODD]
