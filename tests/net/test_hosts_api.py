"""Which host is told what: routers that are placed and taken over, and ports that move."""

import math
from ipaddress import ip_address
from typing import Any

import pytest
import trio

from atoll.agent.liveness import FAILOVER_S
from atoll.failures import UnavailableError
from atoll.sql.transaction import SYSTEM
from net import model
from net.defaults.first_start import create_defaults
from net.service import guests
from tests.net.neutron import Listener, Neutron, address

pytestmark = pytest.mark.slow


async def join(cloud: Neutron, *abouts: dict[str, Any]) -> list[Listener]:
    hosts = [
        Listener(cloud, f"h{number}", address=f"192.0.2.{number}", **about)
        for number, about in enumerate(abouts, 1)
    ]
    await follow(hosts)
    return hosts


async def follow(hosts: list[Listener]) -> list[set[str]]:
    return [await host.follow() for host in hosts]


async def having(hosts: list[Listener], id_: str) -> list[str]:
    await follow(hosts)
    return [host.name for host in hosts if id_ in host.things]


async def test_a_network_follows_its_port_from_host_to_host(cloud: Neutron) -> None:
    _, old, new = hosts = await join(cloud, {}, {}, {})
    subnet = await cloud.alice.subnet("10.0.0.0/24")
    port = await cloud.admin.port(
        subnet, device_id="s", device_owner="compute:nova", **{"binding:host_id": "h2"}
    )
    network, path = port["network_id"], f"ports/{port['id']}"
    assert await follow(hosts) == [set(), {network}, set()]
    assert (port["status"], (await cloud.admin.get(path))["status"]) == ("DOWN", "ACTIVE")

    assert (await cloud.admin.make("binding", path, host="h3"))["status"] == "INACTIVE"
    await cloud.admin.refused(
        409, "PortBindingAlreadyExists", "POST", f"{path}/bindings", binding={"host": "h1"}
    )
    assert [(await host.port(port)).is_here for host in (old, new)] == [True, True]
    assert old.things[network].segment.peers == (ip_address("192.0.2.3"),)
    await cloud.admin.put(f"{path}/bindings/h3/activate")
    guest = guests.Guest(id="s", project_id=port["project_id"], port_ids=[port["id"]])
    for step, host in ((guests.activate, "h3"), (guests.unbind, "h2")) * 2:
        await cloud.net.write(SYSTEM, step, guest, host)
    assert await having(hosts, network) == ["h3"]
    assert [(one["host"], one["status"]) for one in await cloud.admin.get(f"{path}/bindings")] == [
        ("h3", "ACTIVE")
    ]

    await cloud.admin.port(subnet, **{"binding:host_id": "h3"})
    await cloud.admin.delete(path)
    await new.follow()
    assert new.things[network].gone == (port["id"],)
    left = await cloud.net.read(
        SYSTEM, lambda tx: [tx.count(one) for one in (model.gone_ports, model.deliveries)]
    )
    assert left == [0, 1], "tombstones that were carried out are forgotten"


async def test_the_way_outside_is_where_the_cloud_began_whoever_asks_first(cloud: Neutron) -> None:
    await create_defaults(cloud.net, "h2")
    assert [one["alive"] for one in await cloud.admin.get("agents")] == [False]
    hosts = await join(cloud, {}, {})
    (public,) = await cloud.admin.get("networks?name=public")
    await cloud.admin.make("port", network_id=public["id"])

    assert "h2" in await having(hosts, public["id"])
    ways = [
        one.name for one in hosts if any(getattr(it, "uplinks", ()) for it in one.things.values())
    ]
    assert ways == ["h2"]


async def test_routers_leave_a_host_that_is_silent_and_unreachable(cloud: Neutron) -> None:
    first, second = hosts = await join(cloud, {}, {})
    outside, subnet = await cloud.outside(), await cloud.alice.subnet("10.0.0.0/24")
    router, other = await cloud.alice.router(subnet, outside=outside), await cloud.alice.router()
    pinned = await cloud.admin.router(ha=False)
    assert [await having(hosts, one["id"]) for one in (router, other, pinned)] == [
        ["h1"],
        ["h2"],
        ["h1"],
    ]

    cloud.net.last_heard_s["h1"] = math.inf
    await second.say(beat={"unreachable": ["192.0.2.1"]})
    cloud.net.last_heard_s["h1"] = trio.current_time() - FAILOVER_S
    await second.say(beat={"unreachable": []})
    assert await second.follow() == set(), "either sign alone moves nothing"
    await second.say(beat={"unreachable": ["192.0.2.1"]})
    assert await second.follow() == {router["id"], subnet["network_id"], outside["network_id"]}
    assert second.things[outside["network_id"]].uplinks
    assert [one["host"] for one in await cloud.admin.get("agents?alive=false")] == ["h1"]

    assert await having(hosts, router["id"]) == ["h2"], "the host that is back gives it up"
    assert [bool(host.things[outside["network_id"]].uplinks) for host in hosts] == [True, False]
    assert pinned["id"] in first.things

    first.things[router["id"]] = second.things[router["id"]]
    cloud.net.epoch += 1
    assert await having(hosts, router["id"]) == ["h2"], "nor is it there twice after a restore"


async def test_operators_move_routers_within_what_hosts_can_reach(cloud: Neutron) -> None:
    admin, wired = cloud.admin, {"physical_networks": ["lan"]}
    router = await admin.router(await admin.subnet("10.0.0.0/24"))
    hosts = await join(cloud, {}, wired, {**wired, "zone": "west"})
    h1, h2, h3 = (f"agents/{one['id']}" for one in await admin.get("agents"))
    assert await having(hosts, router["id"]) == ["h1"]
    flat = {"provider:network_type": "flat", "provider:physical_network": "lan"}
    lan = await admin.subnet("10.9.0.0/24", flat)
    await admin.refused(409, "SegmentationIdInUse", "POST", "networks", network=flat)
    await admin.put(f"routers/{router['id']}/add_router_interface", subnet_id=lan["id"])
    assert await having(hosts, router["id"]) == ["h2"]
    await admin.refused(
        409, "AgentSchedulingConflict", "POST", f"{h1}/l3-routers", router_id=router["id"]
    )
    await admin.delete(f"{h2}/l3-routers/{router['id']}")
    assert [one["availability_zones"] for one in await admin.get(f"{h3}/l3-routers")] == [["west"]]
    await admin.put(h3, agent={"admin_state_up": False})
    assert await having(hosts, router["id"]) == ["h2"]
    await admin.put(h3, agent={"admin_state_up": True})
    await admin.delete(h2)
    assert await having(hosts, router["id"]) == ["h3"]
    assert await having(hosts, (await admin.router(availability_zone_hints=["west"]))["id"]) == [
        "h3"
    ]
    await admin.refused(
        404,
        "AvailabilityZoneNotFound",
        "POST",
        "routers",
        router={"availability_zone_hints": ["east"]},
    )

    network = (await admin.make("network"))["id"]
    await admin.ask("POST", f"{h3}/dhcp-networks", {"network_id": network})
    assert await having(hosts, network) == ["h3"]
    await admin.delete(f"{h3}/dhcp-networks/{network}")
    assert await admin.get(f"networks/{network}/dhcp-agents") == []


async def test_a_floating_ips_move_is_answered_once_its_router_follows(
    cloud: Neutron, monkeypatch: pytest.MonkeyPatch
) -> None:
    alice, host, outside = cloud.alice, Listener(cloud, "h"), await cloud.outside()
    subnet = await alice.subnet("10.0.0.0/24")
    router = await alice.router(subnet, outside=outside)
    old, new = await alice.port(subnet), await alice.port(subnet)
    made = await alice.make(
        "floatingip", floating_network_id=outside["network_id"], port_id=old["id"]
    )
    path = f"floatingips/{made['id']}"
    await host.follow()

    async def follow_late() -> None:
        while (await alice.get(path))["port_id"] != new["id"]:
            await trio.sleep(0.05)
        await host.follow()

    monkeypatch.setattr("net.facade.SYNC_TIMEOUT_S", 600)
    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(follow_late)
            await alice.put(path, floatingip={"port_id": new["id"]})
            assert str(host.things[router["id"]].floating[0].inside) == address(new)
        monkeypatch.setattr("net.facade.SYNC_TIMEOUT_S", 0.1)
        await alice.put(path, floatingip={"port_id": None})  # a silent host holds nobody up


async def test_a_host_whose_heartbeats_reach_another_process_keeps_its_routers(
    cloud: Neutron, nursery: trio.Nursery
) -> None:
    async def probed(_message: object) -> dict[str, bool]:
        return {"is_attached": False, "answers": False}

    _, second = await join(cloud, {}, {})
    await nursery.start(cloud.bus.serve, "net.h1", probed)
    cloud.net.database.is_shared, cloud.net.last_heard_s["h1"] = True, -math.inf
    await second.say(beat={"unreachable": ["192.0.2.1"]})
    assert await cloud.admin.get("agents?alive=false") == []


async def test_a_probe_that_the_bus_refuses_is_no_sign_of_life(cloud, monkeypatch):
    async def call(address, body, *, deadline_s):
        if address == "net.h1":
            raise UnavailableError("Too many messages wait for net.h1.")
        return await deliver(address, body, deadline_s=deadline_s)

    _, second = await join(cloud, {}, {})
    deliver = cloud.bus.call
    monkeypatch.setattr(cloud.bus, "call", call)
    cloud.net.database.is_shared, cloud.net.last_heard_s["h1"] = True, -math.inf
    await second.say(beat={"unreachable": ["192.0.2.1"]})
    assert {agent["host"] for agent in await cloud.admin.get("agents?alive=false")} == {"h1"}
