"""What operators set for projects: segment ranges, metering labels, defaults of groups."""

import pytest

from atoll.sql.transaction import SYSTEM
from net.service.extensions.metering import list_usage
from tests.net.neutron import Listener, Neutron

pytestmark = pytest.mark.slow


async def test_networks_draw_from_their_own_range_then_from_the_shared(cloud: Neutron) -> None:
    admin, path = cloud.admin, "network_segment_ranges"
    shared = {"network_type": "vxlan", "minimum": 10, "maximum": 12}
    for one in (shared, shared | {"minimum": 12, "shared": False, "project_id": "alice"}):
        assert (await admin.ask("POST", path, {path[:-1]: one})).status == 201
    await admin.refused(
        409, "NetworkSegmentRangeOverlaps", "POST", path, network_segment_range=shared
    )
    made = [await cloud.bob.make("network") for _ in range(2)]
    await cloud.bob.refused(409, "NoNetworkAvailable", "POST", "networks", network={"name": "a"})
    await cloud.bob.delete(f"networks/{made[0]['id']}")
    await cloud.alice.make("network")
    (own,) = await admin.get(f"{path}?shared=false")
    assert (own["used"], own["available"]) == ({"12": "alice"}, [])
    await cloud.alice.make("network")
    await admin.refused(
        409, "NetworkSegmentRangeReferencedByProject", "DELETE", f"{path}/{own['id']}"
    )


async def test_a_projects_default_statefulness_beats_the_clouds(cloud: Neutron) -> None:
    for one in ({"stateful": False}, {"stateful": True, "project_id": "bob"}):
        body = {"security_group_default_statefulness": one}
        for status in (201, 409):
            answer = await cloud.admin.ask("POST", "security-groups-default-statefulness", body)
            assert answer.status == status
    assert not (await cloud.alice.make("security_group"))["stateful"]
    assert (await cloud.alice.make("security_group", stateful=True))["stateful"]
    assert (await cloud.bob.make("security_group"))["stateful"]


async def test_routers_get_labels_and_helpers_and_tell_what_they_count(cloud: Neutron) -> None:
    admin, alice, host, outside = (
        cloud.admin,
        cloud.alice,
        Listener(cloud, "h"),
        await cloud.outside(),
    )
    assert [one["subnet_id"] for one in await alice.get("floatingip_pools")] == [outside["id"]]
    id_ = (await alice.router(await alice.subnet("10.0.0.0/24"), outside=outside))["id"]
    await cloud.bob.router(outside=outside)
    await alice.make("conntrack_helper", f"routers/{id_}", helper="ftp", protocol="tcp", port=21)
    await host.follow()
    assert [one.port for one in host.things[id_].helpers] == [21]
    made = await admin.ask(
        "POST", "metering/metering-labels", {"metering_label": {"project_id": "alice"}}
    )
    label = made.json["metering_label"]["id"]
    rule = {"metering_label_id": label, "direction": "egress", "remote_ip_prefix": "10.0.0.0/25"}
    await admin.ask("POST", "metering/metering-label-rules", {"metering_label_rule": rule})
    assert await host.follow(metered={id_: {label: 700}}) == {id_}
    assert str(host.things[id_].meters[0].counted[0].source) == "10.0.0.0/25"
    (usage,) = await cloud.net.read(SYSTEM, list_usage)
    assert (usage.project_id, usage.events) == ("alice", {"bandwidth": 700})
    await admin.delete(f"metering/metering-labels/{label}")
    await host.follow()
    assert (host.things[id_].meters, await cloud.net.read(SYSTEM, list_usage)) == ((), [])


async def test_flavors_of_routers_and_load_balancers(cloud: Neutron) -> None:
    admin, alice, host = cloud.admin, cloud.alice, Listener(cloud, "h")
    id_ = (await admin.make("flavor", service_type="L3_ROUTER_NAT"))["id"]
    await alice.refused(400, "BadRequest", "POST", "routers", router={"flavor_id": id_})
    profile = {"id": (await admin.make("service_profile", driver="atoll"))["id"]}
    await admin.ask("POST", f"flavors/{id_}/service_profiles", {"service_profile": profile})
    subnet = await alice.subnet("10.0.0.0/24")
    router = await alice.router(subnet, flavor_id=id_)
    await admin.refused(409, "FlavorInUse", "DELETE", f"flavors/{id_}")
    await admin.refused(409, "ServiceProfileInUse", "DELETE", f"service_profiles/{profile['id']}")
    await admin.delete(f"flavors/{id_}/service_profiles/{profile['id']}")
    await admin.delete(f"service_profiles/{profile['id']}")

    said = {"name": "big", "provider_name": "amphora", "flavor_data": '{"compute_flavor": "1"}'}
    answer = await admin.ask("POST", "lbaas/flavorprofiles", {"flavorprofile": said})
    assert "flavor_data.compute_flavor" in answer.json["faultstring"]
    said["flavor_data"] = '{"threads": 2, "loadbalancer_topology": "ACTIVE_STANDBY"}'
    profile = await admin.make("flavorprofile", "lbaas", **said)
    id_ = (await admin.make("flavor", "lbaas", name="big", flavor_profile_id=profile["id"]))["id"]
    balancer = await alice.make("loadbalancer", "lbaas", vip_subnet_id=subnet["id"], flavor_id=id_)
    for is_moving, carrier in ((True, router), (False, balancer)):
        await admin.put(f"routers/{router['id']}", router={"ha": is_moving})
        await host.follow()
        assert [one.threads for one in host.things[carrier["id"]].balancers] == [2]
    for path in (f"flavors/{id_}", f"flavorprofiles/{profile['id']}"):
        assert (await admin.ask("DELETE", f"lbaas/{path}")).status == 409


async def test_a_missing_extension_is_named(cloud: Neutron) -> None:
    assert "vpnaas" in await cloud.alice.refused(404, "HTTPNotFound", "GET", "vpn/vpnservices")
