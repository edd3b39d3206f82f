"""Placement's API shows what the scheduler does."""

from dataclasses import dataclass

import pytest
import trio

from compute.placement.declaration import SERVICE
from tests.identity.identity_cloud import Person
from tests.orchestration.heat_cloud import HOST, Heat, heat_cloud

pytestmark = pytest.mark.slow

NOBODY = "11111111-2222-3333-4444-555555555555"
NOVA = {"openstack-api-version": "compute 2.53"}


@dataclass
class PlacementClient:
    person: Person

    async def request(self, path, version="latest", method="GET"):
        headers = {"openstack-api-version": f"placement {version}"}
        return await self.person.ask(method, path, headers=headers)

    async def get(self, path, version="latest"):
        response = await self.request(path, version)
        assert response.status == 200, (path, response)
        return response.json

    async def error(self, status, path, version="latest", method="GET"):
        response = await self.request(path, version, method)
        (error,) = response.json["errors"]
        assert response.status == error["status"] == status, (path, error)
        assert error["request_id"] == response.headers["x-openstack-request-id"]
        return error

    async def names(self, query):
        providers = (await self.get(f"/resource_providers?{query}"))["resource_providers"]
        return [provider["name"] for provider in providers]


@pytest.fixture
async def heat(tmp_path):
    async with heat_cloud(tmp_path, placement=SERVICE) as heat:
        nova = heat.cloud.admin_of("compute")
        with trio.fail_after(60):
            while not (await nova.get("/v2.1/os-hypervisors"))["hypervisors"]:
                await trio.sleep(0.01)
        yield heat


async def hypervisor_uuid(heat: Heat):
    response = await heat.cloud.admin_of("compute").ask("GET", "/v2.1/os-hypervisors", None, NOVA)
    return response.json["hypervisors"][0]["id"]


async def test_a_server_is_allocated_from_its_hosts_inventories(heat):
    admin, uuid = PlacementClient(heat.cloud.admin_of("placement")), await hypervisor_uuid(heat)
    nova, provider = heat.tenant.at("compute"), f"/resource_providers/{uuid}"
    body = {"name": "web", "imageRef": heat.image_id, "flavorRef": "1"}
    server_id = (await nova.do("POST", "/v2.1/servers", {"server": body}, 202)).json["server"]["id"]
    size = {"VCPU": 1, "MEMORY_MB": 512}

    inventories = (await admin.get(f"{provider}/inventories", "1.0"))["inventories"]
    assert {
        name: (inventory["total"], inventory["reserved"], inventory["allocation_ratio"])
        for name, inventory in inventories.items()
    } == {"VCPU": (8, 0, 4.0), "MEMORY_MB": (16384, 512, 1.0)}
    assert (await admin.get(f"{provider}/inventories/VCPU"))["max_unit"] == 32
    assert (await admin.get(f"{provider}/usages"))["usages"] == size
    by_server = (await admin.get(f"{provider}/allocations"))["allocations"]
    assert by_server == {server_id: {"resources": size}}
    consumer = await admin.get(f"/allocations/{server_id}")
    assert consumer["allocations"][uuid]["resources"] == size
    assert consumer["project_id"] == heat.tenant.project_id
    assert list(await admin.get(f"/allocations/{server_id}", "1.11")) == ["allocations"]
    assert await admin.get(f"/allocations/{NOBODY}") == {"allocations": {}}

    member = PlacementClient(heat.tenant.at("placement"))
    usages = f"/usages?project_id={heat.tenant.project_id}"
    assert await member.get(usages) == {"usages": size}
    assert await member.get(f"{usages}&user_id={consumer['user_id']}") == {"usages": size}
    assert await member.get(f"{usages}&user_id=other") == {"usages": {}}
    assert await admin.get("/usages?project_id=other") == {"usages": {}}
    for path in ("/usages?project_id=other", provider, f"/allocations/{server_id}"):
        await member.error(403, path)

    assert await admin.names("resources=VCPU:31,MEMORY_MB:15360") == [HOST]
    for resources in ("VCPU:32", "VCPU:1,MEMORY_MB:15361", "DISK_GB:1"):
        assert await admin.names(f"resources={resources}") == []
    candidates, amounts = "/allocation_candidates?resources=VCPU:2", {"resources": {"VCPU": 2}}
    assert await admin.get(candidates, "1.12") == {
        "allocation_requests": [{"allocations": {uuid: amounts}}],
        "provider_summaries": {uuid: {"resources": {"VCPU": {"capacity": 32, "used": 1}}}},
    }
    (request,) = (await admin.get(candidates, "1.10"))["allocation_requests"]
    assert request == {"allocations": [{"resource_provider": {"uuid": uuid}, **amounts}]}


async def test_providers_follow_novas_aggregates_and_service_status(heat):
    admin, uuid = PlacementClient(heat.cloud.admin_of("placement")), await hypervisor_uuid(heat)
    nova, disabled = heat.cloud.admin_of("compute"), "COMPUTE_STATUS_DISABLED"
    created = await nova.ask("POST", "/v2.1/os-aggregates", {"aggregate": {"name": "a"}}, NOVA)
    aggregate = created.json["aggregate"]
    assert await admin.names(f"member_of={aggregate['uuid']}") == []
    assert await admin.names(f"required=COMPUTE_NODE,!{disabled}") == [HOST]
    assert disabled in (await admin.get("/traits?associated=false"))["traits"]

    action = f"/v2.1/os-aggregates/{aggregate['id']}/action"
    await nova.do("POST", action, {"add_host": {"host": HOST}}, 200)
    await nova.do("PUT", "/v2.1/os-services/disable", {"host": HOST, "binary": "nova-compute"}, 200)
    for query in (f"member_of=in:{NOBODY},{aggregate['uuid']}", f"in_tree={uuid}", f"name={HOST}"):
        assert await admin.names(query) == [HOST]
    for query in (f"required=!{disabled}", f"uuid={NOBODY}&in_tree={uuid}", "name=in:host1"):
        assert await admin.names(query) == []
    provider = f"/resource_providers/{uuid}"
    assert await admin.get(f"{provider}/aggregates", "1.1") == {"aggregates": [aggregate["uuid"]]}
    assert disabled in (await admin.get(f"{provider}/traits"))["traits"]
    traits = await admin.get("/traits?associated=true&name=startswith:COMPUTE_STATUS")
    assert traits == {"traits": [disabled]}
    assert (await admin.request(f"/traits/{disabled}")).status == 204
    for link in (await admin.get(provider))["links"]:
        assert (await admin.request(link["href"])).headers["cache-control"] == "no-cache"


async def test_bad_requests_and_writes_are_refused(heat):
    admin, uuid = PlacementClient(heat.cloud.admin_of("placement")), await hypervisor_uuid(heat)
    (version,) = (await admin.get("/"))["versions"]
    assert (await admin.error(406, "/", "1.39"))["max_version"] == version["max_version"]
    for query in (
        *("limit=1", "uuid=x", "member_of=in:", "resources=VCPU", "resources=VCPU:0"),
        *("resources=GPU:1", "required=CUSTOM_X", "required=", f"member_of={uuid}&" * 2),
    ):
        await admin.error(400, f"/resource_providers?{query}")
    await admin.error(400, "/resource_providers?required=COMPUTE_NODE", "1.17")
    await admin.error(400, "/resource_providers?required=!COMPUTE_NODE", "1.21")
    for path in ("/usages", "/allocation_candidates", "/traits?name=x", "/traits?associated=x"):
        await admin.error(400, path)
    await admin.error(404, "/traits", "1.5")
    provider = f"/resource_providers/{uuid}"
    for path in (f"{provider}x", f"{provider}/inventories/DISK_GB", "/resource_classes/GPU"):
        await admin.error(404, path)
    for method, path in (("DELETE", provider), ("PUT", "/traits/X"), ("POST", "/allocations")):
        assert "read-only" in (await admin.error(405, path, method=method))["detail"]
