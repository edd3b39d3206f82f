"""Projects, users, roles and the catalog: what they do, and what is refused and changes nothing."""

from collections.abc import Callable
from typing import Any

import pytest

from identity.declaration import SERVICE
from tests.identity.identity_cloud import IdentityCloud, Person

ROLES = "/v3/roles"


async def role(cloud: IdentityCloud, name: str) -> str:
    """Return the id of a role, made where there is none."""
    found = (await cloud.admin.get(f"{ROLES}?name={name}"))["roles"]
    return str((found or [await cloud.admin.make(ROLES, "role", name=name)])[0]["id"])


async def test_a_tree_of_projects(any_cloud: IdentityCloud) -> None:
    admin = any_cloud.admin
    top = await admin.make("/v3/projects", "project", name="top", color="red")
    low = await admin.make("/v3/projects", "project", name="low", parent_id=top["id"])
    assert (top["parent_id"], top["color"], low["domain_id"]) == ("default", "red", "default")
    shown = await admin.get(f"/v3/projects/{low['id']}?parents_as_ids")
    assert shown["project"]["parents"] == {top["id"]: {"default": None}}
    shown = await admin.get(f"/v3/projects/{top['id']}?subtree_as_ids")
    assert shown["project"]["subtree"] == {low["id"]: None}
    path, off = f"/v3/projects/{top['id']}", {"project": {"enabled": False}}
    assert (await admin.ask("DELETE", path)).status == 403
    assert (await admin.ask("PATCH", path, off)).status == 403
    await admin.do("PATCH", f"/v3/projects/{low['id']}", off, 200)
    await admin.do("PATCH", path, off, 200)
    on = {"project": {"enabled": True}}
    assert (await admin.ask("PATCH", f"/v3/projects/{low['id']}", on)).status == 403
    assert (await admin.ask("PATCH", path, {"project": {"parent_id": "demo"}})).status == 403
    await admin.do("DELETE", f"/v3/projects/{low['id']}")
    await admin.do("DELETE", path)
    assert (await admin.ask("GET", path)).status == 404


async def test_trees_have_a_depth(open_with: Callable[..., Any]) -> None:
    async with open_with(project_depth_max=2) as cloud:
        above = "default"
        for name in ("one", "two"):
            made = await cloud.admin.make("/v3/projects", "project", name=name, parent_id=above)
            above = made["id"]
        third = {"project": {"name": "three", "parent_id": above}}
        assert (await cloud.admin.ask("POST", "/v3/projects", third)).status == 403


async def test_a_domain_goes_with_all_that_is_in_it(any_cloud: IdentityCloud) -> None:
    admin = any_cloud.admin
    domain = await admin.make("/v3/domains", "domain", name="there")
    own = {"domain_id": domain["id"]}
    project = await admin.make("/v3/projects", "project", name="p", **own)
    user = await admin.make("/v3/users", "user", name="u", **own)
    group = await admin.make("/v3/groups", "group", name="g", **own)
    await admin.do("PUT", f"/v3/groups/{group['id']}/users/{user['id']}")
    member = await role(any_cloud, "member")
    await admin.do("PUT", f"/v3/projects/{project['id']}/groups/{group['id']}/roles/{member}")
    path = f"/v3/domains/{domain['id']}"
    assert (await admin.ask("DELETE", path)).status == 403
    await admin.do("PATCH", path, {"domain": {"enabled": False}}, 200)
    await admin.do("DELETE", path)
    gone = (path, f"/v3/projects/{project['id']}", f"/v3/users/{user['id']}")
    assert [(await admin.ask("GET", one)).status for one in gone] == [404] * 3
    assignments = (await admin.get("/v3/role_assignments"))["role_assignments"]
    assert all(one.get("group") is None for one in assignments)


async def test_roles_by_group_inheritance_and_implication(any_cloud: IdentityCloud) -> None:
    cloud, admin = any_cloud, any_cloud.admin
    top = await admin.make("/v3/projects", "project", name="top")
    low = await admin.make("/v3/projects", "project", name="low", parent_id=top["id"])
    user = await admin.make("/v3/users", "user", name="ann", password="ann")
    group = await admin.make("/v3/groups", "group", name="crew")
    await admin.do("PUT", f"/v3/groups/{group['id']}/users/{user['id']}")
    boss, hand = await role(cloud, "boss"), await role(cloud, "hand")
    await admin.do("PUT", f"{ROLES}/{boss}/implies/{hand}", status=201)
    grant = f"/v3/OS-INHERIT/projects/{top['id']}/groups/{group['id']}/roles/{boss}"
    await admin.do("PUT", f"{grant}/inherited_to_projects")
    query = f"/v3/role_assignments?effective&include_names&user.id={user['id']}"
    entries = (await admin.get(query))["role_assignments"]
    assert {one["role"]["name"] for one in entries} == {"boss", "hand"}
    assert {one["scope"]["project"]["name"] for one in entries} == {"low"}
    assert all(grant in one["links"]["assignment"] for one in entries)
    tree = f"/v3/role_assignments?scope.project.id={top['id']}&include_subtree"
    assert len((await admin.get(tree))["role_assignments"]) == 1
    ann = await cloud.person("ann", "ann", {"project": {"id": low["id"]}})
    assert [one["name"] for one in (await ann.get("/v3/auth/projects"))["projects"]] == ["low"]
    scope = {"project": {"id": top["id"]}}
    login = {"user": {"id": user["id"], "password": "ann"}}
    assert (await cloud.log_in(scope, password=login)).status == 401
    await admin.do("DELETE", f"/v3/groups/{group['id']}/users/{user['id']}")
    assert (await ann.ask("GET", "/v3/auth/projects")).status == 401


async def test_circles_are_refused(cloud: IdentityCloud) -> None:
    admin = cloud.admin
    first, second = await role(cloud, "first"), await role(cloud, "second")
    await admin.do("PUT", f"{ROLES}/{first}/implies/{second}", status=201)
    assert (await admin.ask("PUT", f"{ROLES}/{second}/implies/{first}")).status == 400
    assert (await admin.ask("PUT", f"{ROLES}/{first}/implies/{first}")).status == 400
    boss = await role(cloud, "admin")
    assert (await admin.ask("PUT", f"{ROLES}/{first}/implies/{boss}")).status == 403
    await admin.make("/v3/regions", "region", id="a")
    await admin.make("/v3/regions", "region", id="b", parent_region_id="a")
    circle = {"region": {"parent_region_id": "b"}}
    assert (await admin.ask("PATCH", "/v3/regions/a", circle)).status == 400


async def test_what_is_in_use_stays(cloud: IdentityCloud) -> None:
    admin = cloud.admin
    (region,) = (await admin.get("/v3/regions"))["regions"]
    assert (await admin.ask("DELETE", f"/v3/regions/{region['id']}")).status == 403
    assert (await admin.ask("DELETE", f"{ROLES}/{await role(cloud, 'admin')}")).status == 403


BAD_BODIES = [
    ("/v3/projects", b"{"),
    ("/v3/projects", b"[]"),
    ("/v3/projects", b""),
    ("/v3/projects", {"project": {}}),
    ("/v3/projects", {"project": {"name": ""}}),
    ("/v3/projects", {"project": {"name": " "}}),
    ("/v3/projects", {"project": {"name": "x" * 65}}),
    ("/v3/projects", {"project": {"name": 17}}),
    ("/v3/projects", {"project": {"name": "x", "enabled": "perhaps"}}),
    ("/v3/projects", {"project": {"name": "x", "tags": ["a,b"]}}),
    ("/v3/projects", {"project": {"name": "x", "options": {"color": 1}}}),
    ("/v3/projects", {"project": {"name": "x"}, "more": 1}),
    ("/v3/users", {"user": {"name": "x" * 256}}),
    ("/v3/users", {"user": {"name": "x", "default_project_id": "default"}}),
    ("/v3/groups", {"group": {"description": "x"}}),
    ("/v3/regions", {"region": {"id": "x" * 256}}),
    ("/v3/services", {"service": {"name": "x"}}),
    ("/v3/endpoints", {"endpoint": {"interface": "inner", "service_id": "x", "url": "http://x"}}),
    ("/v3/endpoints", {"endpoint": {"interface": "public", "service_id": "x", "url": "http://x"}}),
    ("/v3/credentials", {"credential": {"type": "ec2", "user_id": "x", "blob": "x"}}),
    ("/v3/limits", {"limits": {}}),
    ("/v3/auth/tokens", {"auth": {}}),
    ("/v3/auth/tokens", {"auth": {"identity": {"methods": ["password"]}}}),
    ("/v3/auth/tokens", {"auth": {"identity": {"methods": ["password"], "password": {}}}}),
]


async def test_bad_bodies_change_nothing(cloud: IdentityCloud) -> None:
    before = await everything(cloud)
    for path, body in BAD_BODIES:
        answer = await cloud.admin.ask("POST", path, body)
        expected = (404,) if path == "/v3/credentials" else (400,)
        assert answer.status in expected, (path, body, answer)
        assert answer.json["error"]["code"] == answer.status
        assert answer.json["error"]["message"]
    assert await everything(cloud) == before


async def everything(cloud: IdentityCloud) -> list[Any]:
    names = ("projects", "domains", "users", "groups", "regions", "services", "endpoints")
    return [await cloud.admin.get(f"/v3/{name}") for name in (*names, "credentials", "roles")]


async def test_pages_and_filters(any_cloud: IdentityCloud) -> None:
    admin = any_cloud.admin
    for number in range(5):
        await admin.make("/v3/users", "user", name=f"user{number}", enabled=number % 2 == 0)
    seen, path = [], "/v3/users?limit=2&name__startswith=user"
    while path:
        page = await admin.get(path)
        seen += [user["name"] for user in page["users"]]
        path = (page["links"]["next"] or "").partition(":5000")[2]
    assert seen == [f"user{number}" for number in range(5)]
    for query, count in (("enabled=false", 2), ("name=user1", 1), ("name__icontains=SER4", 1)):
        assert len((await admin.get(f"/v3/users?{query}"))["users"]) == count, query
    assert (await admin.ask("GET", "/v3/users?limit=x")).status == 400
    assert (await admin.ask("GET", "/v3/users?marker=none")).status == 400


async def test_who_may_what(cloud: IdentityCloud) -> None:
    """The personas of Keystone: manager and reader of a domain, reader of the system, a user."""
    admin = cloud.admin
    domain = await admin.make("/v3/domains", "domain", name="there")
    own, there = {"domain_id": domain["id"]}, f"/v3/domains/{domain['id']}"
    people = {}
    for name in ("manager", "reader"):
        user = await admin.make("/v3/users", "user", name=name, password="x", **own)
        await admin.do("PUT", f"{there}/users/{user['id']}/roles/{await role(cloud, name)}")
        login = {"user": {"id": user["id"], "password": "x"}}
        answer = await cloud.log_in({"domain": {"id": domain["id"]}}, password=login)
        people[name] = Person(cloud.app, answer.headers["x-subject-token"])
    manager, reader = people["manager"], people["reader"]
    project = await manager.make("/v3/projects", "project", name="p")
    assert project["domain_id"] == domain["id"], "that of the token"
    ann = await manager.make("/v3/users", "user", name="ann", password="ann")
    grant = f"/v3/projects/{project['id']}/users/{ann['id']}/roles"
    await manager.do("PUT", f"{grant}/{await role(cloud, 'member')}")
    assert (await manager.ask("PUT", f"{grant}/{await role(cloud, 'admin')}")).status == 403
    elsewhere = {"project": {"name": "q", "domain_id": "default"}}
    assert (await manager.ask("POST", "/v3/projects", elsewhere)).status == 403
    assert (await manager.ask("GET", "/v3/projects/demo")).status == 403
    assert [one["name"] for one in (await reader.get("/v3/projects"))["projects"]] == ["p"]
    assert (await reader.ask("POST", "/v3/projects", {"project": {"name": "r"}})).status == 403
    demo_scope = {"project": {"id": "demo"}}
    demo = await cloud.person("demo", cloud.passwords.demo, demo_scope)
    refused = ("/v3/users", "/v3/projects", f"/v3/users/{ann['id']}", "/v3/services", "/v3/domains")
    assert {(await demo.ask("GET", path)).status for path in refused} == {403}
    assert (await demo.get("/v3/projects/demo"))["project"]["name"] == "demo"


@pytest.mark.parametrize("path", ["/v3/projects", "/v3/users/x", "/v3/auth/catalog"])
async def test_nobody_may_nothing(cloud: IdentityCloud, path: str) -> None:
    for token in ("", "x", "gAAAAAB"):
        assert (await Person(cloud.app, token).ask("GET", path)).status == 401


async def test_limits(cloud: IdentityCloud) -> None:
    admin = cloud.admin
    (service,) = (await admin.get("/v3/services?type=object-store"))["services"]
    wanted = {"service_id": service["id"], "resource_name": "bytes"}
    body = {"registered_limits": [{**wanted, "default_limit": 10}]}
    made = (await admin.do("POST", "/v3/registered_limits", body, 201)).json["registered_limits"][0]
    assert (await admin.ask("POST", "/v3/registered_limits", body)).status == 409
    one = {"limits": [{**wanted, "project_id": "demo", "resource_limit": 5}]}
    limit = (await admin.do("POST", "/v3/limits", one, 201)).json["limits"][0]
    assert (limit["project_id"], limit["domain_id"]) == ("demo", None)
    registered = f"/v3/registered_limits/{made['id']}"
    assert (await admin.ask("DELETE", registered)).status == 403
    demo = await cloud.person("demo", cloud.passwords.demo, {"project": {"id": "demo"}})
    assert [one["id"] for one in (await demo.get("/v3/limits"))["limits"]] == [limit["id"]]
    await admin.do("DELETE", f"/v3/limits/{limit['id']}")
    await admin.do("DELETE", registered)


async def test_a_catalog_of_ones_own(cloud: IdentityCloud) -> None:
    admin = cloud.admin
    (service,) = (await admin.get("/v3/services?type=identity"))["services"]
    filters = {"service_id": service["id"], "interface": "public"}
    extension = "/v3/OS-EP-FILTER"
    group = await admin.make(
        f"{extension}/endpoint_groups", "endpoint_group", name="g", filters=filters
    )
    path = f"{extension}/endpoint_groups/{group['id']}/projects/demo"
    await admin.do("PUT", path)
    demo = await cloud.person("demo", cloud.passwords.demo, {"project": {"id": "demo"}})

    async def count() -> int:
        found = (await demo.get("/v3/auth/catalog"))["catalog"]
        return sum(len(one["endpoints"]) for one in found)

    assert await count() == 1
    await admin.do("DELETE", path)
    assert await count() == 6


async def test_policies_of_endpoints(cloud: IdentityCloud) -> None:
    admin = cloud.admin
    policy = await admin.make("/v3/policies", "policy", type="application/json", blob="{}")
    endpoint = (await admin.get("/v3/endpoints"))["endpoints"][0]
    of_policy = f"/v3/policies/{policy['id']}/OS-ENDPOINT-POLICY"
    of_endpoint = f"/v3/endpoints/{endpoint['id']}/OS-ENDPOINT-POLICY/policy"
    assert (await admin.ask("GET", of_endpoint)).status == 404
    await admin.do("PUT", f"{of_policy}/services/{endpoint['service_id']}")
    assert (await admin.get(of_endpoint))["policy"]["id"] == policy["id"]
    assert len((await admin.get(f"{of_policy}/endpoints"))["endpoints"]) == 3
    await admin.do("DELETE", f"{of_policy}/services/{endpoint['service_id']}")
    assert (await admin.ask("GET", of_endpoint)).status == 404


def test_every_permission_is_asked_for() -> None:
    assert {route.permission for route in SERVICE.routes} == set(SERVICE.permissions)
