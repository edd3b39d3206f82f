"""Heat's lists have Heat's filters and order."""

import pytest

from tests.orchestration.heat_cloud import heat_cloud

pytestmark = pytest.mark.slow

TEMPLATE = {
    "heat_template_version": "2018-08-31",
    "resources": {"none": {"type": "OS::Heat::None"}},
}


@pytest.fixture
async def heat(tmp_path):
    async with heat_cloud(tmp_path, has_hosts=False) as heat:
        yield heat


async def test_stacks(heat):
    tenant = heat.tenant
    for name, tags in (("b", "x"), ("c", "x"), ("a", "y")):
        path = await tenant.create(name, TEMPLATE, tags=tags)
        await tenant.settles(path)
        heat.cloud.clock.ahead_s += 2
    await tenant.update(path, TEMPLATE, tags="y")
    await tenant.becomes(path, "UPDATE_COMPLETE")
    for query, names in {
        "": "acb",
        "sort_dir=asc": "bca",
        "sort_keys=stack_name": "abc",
        "sort_keys=stack_status&sort_keys=stack_name&sort_dir=desc": "cba",
        "sort_keys=colour": "acb",
        "stack_status=CREATE_COMPLETE": "cb",
        "status=UPDATE_COMPLETE&status=FAILED": "a",
        "status=COMPLETE&stack_action=CREATE&username=demo": "cb",
        "stack_owner=admin": "",
        "tags=x&limit=1": "c",
    }.items():
        stacks = (await tenant.do("GET", f"stacks?{query}"))["stacks"]
        assert "".join(stack["stack_name"] for stack in stacks) == names, query
    first = await tenant.do("GET", "stacks?tags=x&limit=1&with_count=true")
    second = await tenant.do("GET", "stacks?" + first["links"][0]["href"].partition("?")[2])
    assert (first["count"], second["count"], second["stacks"][0]["stack_name"]) == (2, 2, "b")

    await tenant.refused(403, "GET", "stacks?global_tenant=true")
    (project,) = (await heat.cloud.admin.get("/v3/projects?name=admin"))["projects"]
    admin, own = heat.cloud.admin_of("orchestration"), f"/v1/{project['id']}/stacks"
    assert (await admin.get(own))["stacks"] == []
    every = (await admin.get(f"{own}?global_tenant=true"))["stacks"]
    assert [stack["project"] for stack in every] == [tenant.project_id] * 3


async def test_events_and_resources(heat):
    tenant = heat.tenant
    await tenant.settles(path := await tenant.create("top", TEMPLATE))

    async def events(query):
        return (await tenant.do("GET", f"{path}/events?{query}"))["events"]

    oldest_first = await events("sort_dir=asc")
    assert oldest_first[0]["resource_status"] == "CREATE_IN_PROGRESS"
    assert await events("sort_dir=desc") == oldest_first[::-1]
    # Released versions document this order, so programs poll with a marker and no direction.
    assert await events("") == oldest_first
    assert await events(f"marker={oldest_first[1]['id']}") == oldest_first[2:]
    by_type = await events("sort_keys=resource_type")
    assert by_type == sorted(oldest_first, key=lambda event: event["resource_name"])
    (resource,) = (await tenant.do("GET", f"{path}/resources?with_detail=true"))["resources"]
    assert "attributes" in resource


async def test_resource_types(heat):
    async def types(query):
        return (await heat.tenant.do("GET", f"resource_types?{query}"))["resource_types"]

    assert await types("name=OS::.*::None$") == await types("name=heat::none") == ["OS::Heat::None"]
    assert await types("support_status=SUPPORTED") == await types("")
    assert await types("support_status=DEPRECATED") == await types("name=(") == []
    await heat.tenant.refused(400, "GET", "resource_types?support_status=x")
