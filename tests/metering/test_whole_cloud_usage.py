"""What the services of a cloud tell, and metering makes of it: from a server's first start on."""

from pathlib import Path
from typing import Any

import pytest
import trio

from metering.declaration import SERVICE
from metering.facade import Metering
from metering.service.ledger import month_of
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
        await trio.sleep(0.5)  # the last notification arrives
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
        assert (await heat.cloud.apps["metering"].state.poll())["not_told"] == 0
