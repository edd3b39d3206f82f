"""Deleting a network with its dependent resources, on each kind of database."""

from pathlib import Path
from typing import Any

import pytest

from net.declaration import purge
from tests.net.neutron import Listener, Neutron, address, neutron

pytestmark = pytest.mark.slow


async def everything(cloud: Neutron) -> dict[str, Any]:
    return {
        kind: await cloud.admin.get(kind)
        for kind in ("ports", "routers", "floatingips", "trunks", "lbaas/loadbalancers")
    }


async def test_it_tells_first_and_removes_in_order(tmp_path: Path, database_url: str) -> None:
    async with neutron(tmp_path, database_url=database_url) as cloud:
        alice, outside, host = (
            cloud.alice,
            await cloud.outside(),
            Listener(cloud, "h", address="192.0.2.1"),
        )
        doomed, kept = await alice.subnet("10.0.0.0/24"), await alice.subnet("10.1.0.0/24")
        router, port, child = (
            await alice.router(doomed, kept, outside=outside),
            await alice.port(doomed),
            await alice.port(kept),
        )
        routes = [
            {"destination": f"10.{n}.0.0/16", "nexthop": address(via)}
            for n, via in ((7, port), (8, child))
        ]
        await alice.put(f"routers/{router['id']}", router={"routes": routes})
        await alice.make(
            "floatingip", floating_network_id=outside["network_id"], port_id=port["id"]
        )
        await alice.make(
            "trunk", port_id=port["id"], sub_ports=[{"port_id": child["id"], "segmentation_id": 5}]
        )
        await alice.make(
            "loadbalancer",
            "lbaas",
            vip_subnet_id=doomed["id"],
            listeners=[{"protocol": "TCP", "protocol_port": 80}],
        )
        await host.follow()
        path = f"networks/{doomed['network_id']}"
        assert [
            f"{one['action']} {one['type']}" for one in await alice.get(f"{path}/dependents")
        ] == [
            "detach floatingip",
            "delete loadbalancer",
            "delete route",
            "detach router_interface",
            "delete trunk",
            "delete port",
            "delete subnet",
        ]
        await alice.delete(f"{path}?cascade=true")
        left = await everything(cloud)
        assert (left["routers"][0]["routes"], left["floatingips"][0]["port_id"]) == (
            routes[1:],
            None,
        )
        assert (await alice.get(f"ports/{child['id']}"))["device_owner"] == ""
        await host.follow()
        assert set(host.things) == {router["id"], kept["network_id"], outside["network_id"]}
        assert host.things[router["id"]].balancers == ()


async def test_what_belongs_to_others_or_to_a_server_blocks_it(cloud: Neutron) -> None:
    alice, subnet = cloud.alice, await cloud.alice.subnet("10.0.0.0/24")
    path = f"networks/{subnet['network_id']}"
    await cloud.admin.put(path, network={"shared": True})
    await alice.router(subnet)
    await alice.port(subnet, name="web", device_owner="compute:nova", device_id="s")
    foreign = await cloud.bob.port(subnet, name="secret")
    blocks = {
        one["name"]: one["reason"]
        for one in await alice.get(f"{path}/dependents")
        if one["action"] == "blocks"
    }
    assert blocks == {"": "belongs to another project", "web": "is attached to server s"}
    await cloud.bob.refused(403, "PolicyNotAuthorized", "GET", f"{path}/dependents")
    before = await everything(cloud)
    for who in (alice, cloud.admin):
        assert foreign["id"] in await who.refused(
            409, "NetworkInUse", "DELETE", f"{path}?cascade=true"
        )
    assert await everything(cloud) == before
    await purge(cloud.net, "alice")
    assert (await cloud.admin.get("routers"), await cloud.bob.get("ports")) == ([], [foreign])
