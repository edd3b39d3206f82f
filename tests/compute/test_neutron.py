"""Servers get their interfaces from the cloud's networks, as Neutron's users see them."""

from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from atoll.failures import ConflictError, Failure, InvalidError, NotFoundError
from compute.clients.networks import Interfaces, Owner, PortRequest
from compute.clients.neutron import Neutron
from tests.compute.rigs import new_id
from tests.net.neutron import Neutron as Cloud
from tests.net.neutron import neutron


@dataclass
class Wired:
    """Networks, and one of alice's."""

    cloud: Cloud
    networks: Neutron
    network_id: str


@pytest.fixture
async def wired(tmp_path: Path) -> AsyncIterator[Wired]:
    async with neutron(tmp_path, problem="only the API is tried here") as cloud:
        network = await cloud.alice.make("network", name="inside")
        subnet = {"network_id": network["id"], "ip_version": 4, "cidr": "10.1.0.0/24"}
        await cloud.alice.make("subnet", **subnet)
        yield Wired(cloud, Neutron(cloud.net), network["id"])


def owner(server_id: str = "") -> Owner:
    return Owner(server_id=server_id or new_id(), project_id="alice", host="host1", zone="nova")


def of(server: Owner, *port_ids: str) -> Interfaces:
    return Interfaces(server_id=server.server_id, project_id=server.project_id, port_ids=port_ids)


async def test_a_server_has_a_port_of_its_own(wired: Wired) -> None:
    mine, port_id = owner(), new_id()
    (asked,) = await wired.networks.check("alice", None, ())
    assert asked == PortRequest(network_id=wired.network_id)
    for _ in range(2):
        await wired.networks.plug(port_id, mine, asked, ())
    (port,) = (await wired.networks.ports([port_id])).values()
    assert (port.id, port.network) == (port_id, "inside")
    assert [one.ip for one in port.addresses] == ["10.1.0.3"]
    assert list(port.groups.values()) == ["default"]
    shown = await wired.cloud.admin.get(f"ports/{port_id}")
    assert (shown["binding:host_id"], shown["device_owner"]) == ("host1", "compute:nova")
    for _ in range(2):
        await wired.networks.unplug(port_id, is_ours=True)
    assert await wired.cloud.alice.get("ports?device_owner=compute:nova") == []


async def test_a_port_that_was_there_stays(wired: Wired) -> None:
    port = await wired.cloud.alice.make("port", network_id=wired.network_id)
    asked, mine = PortRequest(port_id=port["id"]), owner()
    assert await wired.networks.check("alice", [asked], ()) == [asked]
    await wired.networks.plug(port["id"], mine, asked, ())
    with pytest.raises(ConflictError, match="already has an attached device"):
        await wired.networks.check("alice", [asked], ())
    with pytest.raises(ConflictError, match="already has an attached device"):
        await wired.networks.plug(port["id"], owner(), asked, ())
    await wired.networks.unplug(port["id"], is_ours=False)
    shown = await wired.cloud.admin.get(f"ports/{port['id']}")
    assert (shown["device_id"], shown["binding:host_id"]) == ("", "")


async def test_security_groups_are_joined_by_name(wired: Wired) -> None:
    group, mine = await wired.cloud.alice.make("security_group", name="web"), owner()
    asked = PortRequest(network_id=wired.network_id, address="10.1.0.77")
    port_id = new_id()
    await wired.networks.plug(port_id, mine, asked, ["web"])
    (port,) = (await wired.networks.ports([port_id])).values()
    assert port.groups == {group["id"]: "web"}
    assert port.addresses[0].ip == "10.1.0.77"
    await wired.networks.join(of(mine, port_id), "default")
    (port,) = (await wired.networks.ports([port_id])).values()
    assert sorted(port.groups.values()) == ["default", "web"]
    await wired.networks.leave(of(mine, port_id), group["id"])
    with pytest.raises(ConflictError, match="not associated with the instance"):
        await wired.networks.leave(of(mine, port_id), "web")
    with pytest.raises(NotFoundError):
        await wired.networks.join(of(mine, port_id), "none")


async def test_what_cannot_be_is_refused_before(wired: Wired) -> None:
    bare = await wired.cloud.alice.make("network", name="bare")
    foreign = await wired.cloud.bob.make("network", name="bobs")
    for asked, reason in (
        (PortRequest(network_id=bare["id"]), "requires a subnet"),
        (PortRequest(network_id=foreign["id"]), "could not be found"),
        (PortRequest(network_id=new_id()), "could not be found"),
        (PortRequest(port_id=new_id()), "could not be found"),
        (PortRequest(network_id=wired.network_id, address="10.9.0.1"), "is not a valid IP"),
        (PortRequest(network_id=wired.network_id, address="10.1.0.2"), "already allocated"),
    ):
        with pytest.raises(Failure, match=reason):
            await wired.networks.check("alice", [asked], ())
    with pytest.raises(ConflictError, match="Multiple possible networks"):
        await wired.networks.check("alice", None, ())
    assert await wired.networks.check("carol", None, ()) == []
    of_alice = [PortRequest(network_id=wired.network_id)]
    assert await wired.networks.check("carol", of_alice, (), is_admin=True) == of_alice


async def test_a_server_gets_one_more_address_and_loses_it(wired: Wired) -> None:
    mine, port_id, networks = owner(), new_id(), wired.networks
    await networks.plug(port_id, mine, PortRequest(network_id=wired.network_id), ())
    await networks.add_address(of(mine, port_id), wired.network_id)
    (port,) = (await networks.ports([port_id])).values()
    first, second = (one.ip for one in port.addresses)
    await networks.remove_address(of(mine, port_id), first)
    (port,) = (await networks.ports([port_id])).values()
    assert [one.ip for one in port.addresses] == [second]
    with pytest.raises(InvalidError, match="Unable to find a fixed address"):
        await networks.remove_address(of(mine, port_id), first)
    with pytest.raises(InvalidError, match="is not in network"):
        await networks.add_address(of(mine, port_id), new_id())
