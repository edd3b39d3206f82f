"""What the services of a cloud tell, and metering makes of it: from a server's first start on."""

from pathlib import Path
from typing import Any

import pytest
import trio

from metering.declaration import SERVICE
from metering.facade import Metering
from metering.service.ledger import month_of
from net.api.octavia.declaration import SERVICE as OCTAVIA
from tests.identity.identity_cloud import Person
from tests.orchestration.heat_cloud import Heat, Tenant, heat_cloud

pytestmark = pytest.mark.slow

RAN_S = 90
HOUR_S = 3600


async def used(heat: Heat, project_id: str) -> dict[str, float]:
    """Return what a project used this month, in units times seconds."""
    metering = heat.cloud.apps["metering"].state
    assert isinstance(metering, Metering)
    month = month_of(heat.cloud.clock.wall_ns() // 1_000_000)
    return {
        cost.metric: float(cost.quantity) * HOUR_S
        for cost in await metering.costs(month, project_id)
    }


async def until(person: Person, path: str, kind: str, status: str) -> None:
    with trio.fail_after(60):
        while (shown := (await person.get(path))[kind])["status"] != status:
            assert shown["status"].lower() != "error", shown
            await trio.sleep(0.05)


async def hosts_are_there(heat: Heat) -> None:
    """Wait until the host has told that it runs guests, and keeps disks."""
    (project,) = (await heat.cloud.admin.get("/v3/projects?name=admin"))["projects"]
    paths = {"compute": "/v2.1/os-services", "volume": f"/v3/{project['id']}/os-services"}
    with trio.fail_after(60):
        for service, path in paths.items():
            while not (await heat.cloud.admin_of(service).get(path))["services"]:
                await trio.sleep(0.05)


async def boot(heat: Heat, tenant: Tenant) -> str:
    """Return a server that runs, with a volume of 1 GiB of its own."""
    networks, servers = tenant.at("network"), tenant.at("compute")
    network = await networks.make("/v2.0/networks", "network", name="inner")
    inner = {"network_id": network["id"], "ip_version": 4, "cidr": "10.9.0.0/24"}
    await networks.make("/v2.0/subnets", "subnet", **inner)
    size = {"name": "small", "vcpus": 2, "ram": 2048, "disk": 1}
    admin = heat.cloud.admin_of("compute")
    flavor = (await admin.do("POST", "/v2.1/flavors", {"flavor": size}, 200)).json["flavor"]
    wanted: dict[str, Any] = {
        "name": "web",
        "flavorRef": flavor["id"],
        "imageRef": heat.image_id,
        "networks": [{"uuid": network["id"]}],
    }
    made = await servers.do("POST", "/v2.1/servers", {"server": wanted}, 202)
    server_id = str(made.json["server"]["id"])
    await until(servers, f"/v2.1/servers/{server_id}", "server", "ACTIVE")
    return server_id


async def test_a_project_pays_for_what_it_had(tmp_path: Path) -> None:
    async with heat_cloud(tmp_path, metering=SERVICE) as heat:
        tenant, clock = heat.tenant, heat.cloud.clock
        await hosts_are_there(heat)
        server_id = await boot(heat, tenant)
        volumes = tenant.at("volume")
        path = f"/v3/{tenant.project_id}/volumes"
        answer = await volumes.do("POST", path, {"volume": {"size": 3}}, 202)
        volume = f"{path}/{answer.json['volume']['id']}"
        await until(volumes, volume, "volume", "available")

        clock.ahead_s += RAN_S
        servers = tenant.at("compute")
        await servers.do("DELETE", f"/v2.1/servers/{server_id}")
        await volumes.do("DELETE", volume, status=202)
        with trio.fail_after(60):
            while (await servers.get("/v2.1/servers"))["servers"]:
                await trio.sleep(0.05)
            for ended in (f"instance/{server_id}", f"volume/{answer.json['volume']['id']}"):
                while not (await tenant.at("metering").get(f"/v1/resource/{ended}"))["ended_at"]:
                    await trio.sleep(0.05)
        before = await used(heat, tenant.project_id)
        clock.ahead_s += HOUR_S / 2
        after = await used(heat, tenant.project_id)
        for metric, amount in {"instance": 1, "vcpus": 2, "memory": 2, "volume.size": 3}.items():
            assert before[metric] / amount == pytest.approx(RAN_S, abs=10), metric
            assert after[metric] == before[metric], "it is gone"
        passed_s = after["ip.floating"] - before["ip.floating"]
        assert passed_s == pytest.approx(HOUR_S / 2, abs=10), "a new cloud has an address for demo"

        shown = await tenant.at("metering").get("/v1/resource/instance")
        assert [(one["id"], one["display_name"], bool(one["ended_at"])) for one in shown] == [
            (server_id, "web", True)
        ]
        admin = heat.cloud.admin_of("metering")
        images = await admin.get("/v1/resource/image")
        assert "small" in [one["display_name"] for one in images], images
        metering = heat.cloud.apps["metering"].state
        for kind in metering.sources.keys() - {"project"}:  # that one is only polled
            assert await metering._find_missed(kind, metering.sources[kind]) == []


async def becomes(heat, expected):
    """Wait until the tenant's usage grows at the expected rates, in units."""
    with trio.fail_after(20):
        while True:
            before = await used(heat, heat.tenant.project_id)
            heat.cloud.clock.ahead_s += 1
            after = await used(heat, heat.tenant.project_id)
            growth = {name: after[name] - before.get(name, 0) for name in after}
            elapsed_s = growth.get("ip.floating", 0)  # demo always has one
            rates = {name: round(growth.get(name, 0) / (elapsed_s or 1)) for name in expected}
            if rates == expected:
                return
            await trio.sleep(0.1)


@pytest.mark.long
@pytest.mark.process  # qemu-img
async def test_the_bill_follows_each_resource(tmp_path):
    async with heat_cloud(tmp_path, metering=SERVICE, **{"load-balancer": OCTAVIA}) as heat:
        tenant = heat.tenant
        await hosts_are_there(heat)
        server = f"/v2.1/servers/{await boot(heat, tenant)}"
        nova, cinder, octavia = map(tenant.at, ("compute", "volume", "load-balancer"))
        base = f"/v3/{tenant.project_id}"
        volume = await cinder.do("POST", f"{base}/volumes", {"volume": {"size": 3}}, 202)
        of_volume = {"volume_id": volume.json["volume"]["id"]}
        await until(cinder, f"{base}/volumes/{of_volume['volume_id']}", "volume", "available")
        copies = {}
        for kind in ("snapshot", "backup"):
            copy = await cinder.do("POST", f"{base}/{kind}s", {kind: of_volume}, 202)
            copies[kind] = f"{base}/{kind}s/{copy.json[kind]['id']}"
            await until(cinder, copies[kind], kind, "available")
        (subnet,) = (await tenant.at("network").get("/v2.0/subnets?cidr=10.9.0.0/24"))["subnets"]
        balancers = "/v2/lbaas/loadbalancers"
        balancer = await octavia.make(balancers, "loadbalancer", vip_subnet_id=subnet["id"])
        extras = {"volume.snapshot.size": 3, "volume.backup.size": 3, "loadbalancer": 1}
        await becomes(heat, {"vcpus": 2, "disk.root.size": 1, **extras})

        await nova.do("POST", f"{server}/action", {"shelve": None}, 202)
        await until(nova, server, "server", "SHELVED_OFFLOADED")
        for path in copies.values():
            await cinder.do("DELETE", path, status=202)
        await octavia.do("DELETE", f"{balancers}/{balancer['id']}")
        shelved = {"instance.shelved": 1, "vcpus": 0, "memory": 0, "disk.root.size": 1}
        await becomes(heat, shelved | dict.fromkeys(extras, 0))

        counts = await heat.cloud.apps["metering"].state._context.count_resources()
        expected = {"volume.volumes": 1, "compute.fixed_ips": 1, "network.router": 1}
        assert counts[tenant.project_id].items() >= expected.items()
