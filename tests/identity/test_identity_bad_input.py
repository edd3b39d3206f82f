"""What identity refuses: in Keystone's words, and nothing is changed."""

from typing import Any

from tests.identity.identity_cloud import IdentityCloud

PAGED = (
    *("projects", "domains", "users", "groups", "roles"),
    *("regions", "services", "endpoints", "policies", "credentials"),
)
COLLECTIONS = (*PAGED, "role_assignments", "role_inferences")
NAME_LENGTHS = {"project": 64, "domain": 64, "group": 255, "user": 255, "role": 255}


async def everything(cloud: IdentityCloud) -> list[Any]:
    """Return all that there is."""
    return [await cloud.admin.get(f"/v3/{name}") for name in COLLECTIONS]


async def refused(
    cloud: IdentityCloud, status: int, method: str, path: str, body: object = None
) -> str:
    """See that something is refused as Keystone does; return why."""
    answer = await cloud.admin.ask(method, path, body)
    assert answer.status == status, (method, path, body, answer)
    assert answer.json.keys() == {"error"}
    assert answer.json["error"].keys() == {"code", "message", "title"}
    assert answer.json["error"]["code"] == status
    return str(answer.json["error"]["message"])


async def test_names_are_taken_once(any_cloud: IdentityCloud) -> None:
    cloud, admin = any_cloud, any_cloud.admin
    made = {}
    for kind in NAME_LENGTHS:
        await admin.make(f"/v3/{kind}s", kind, name="one")
        made[kind] = await admin.make(f"/v3/{kind}s", kind, name="two")
    await admin.make("/v3/regions", "region", id="one")
    before = await everything(cloud)
    for kind, other in made.items():
        body = {kind: {"name": "one"}}
        why = await refused(cloud, 409, "POST", f"/v3/{kind}s", body)
        assert why.startswith("Conflict occurred attempting to store ")
        await refused(cloud, 409, "PATCH", f"/v3/{kind}s/{other['id']}", body)
    await refused(cloud, 409, "POST", "/v3/regions", {"region": {"id": "one"}})
    assert await everything(cloud) == before


async def test_names_have_a_length(any_cloud: IdentityCloud) -> None:
    cloud = any_cloud
    longest = {
        kind: await cloud.admin.make(f"/v3/{kind}s", kind, name="x" * length)
        for kind, length in NAME_LENGTHS.items()
    }
    before = await everything(cloud)
    for kind, made in longest.items():
        for name in (made["name"] + "x", "", " "):
            body = {kind: {"name": name}}
            await refused(cloud, 400, "POST", f"/v3/{kind}s", body)
            await refused(cloud, 400, "PATCH", f"/v3/{kind}s/{made['id']}", body)
    assert await everything(cloud) == before


async def test_circles_and_what_is_in_use(cloud: IdentityCloud) -> None:
    admin = cloud.admin
    top = await admin.make("/v3/projects", "project", name="top")
    low = await admin.make("/v3/projects", "project", name="low", parent_id=top["id"])
    roles = [await admin.make("/v3/roles", "role", name=name) for name in "abc"]
    a, b, c = (role["id"] for role in roles)
    await admin.do("PUT", f"/v3/roles/{a}/implies/{b}", status=201)
    await admin.do("PUT", f"/v3/roles/{b}/implies/{c}", status=201)
    (region,) = (await admin.get("/v3/regions"))["regions"]
    domain = await admin.make("/v3/domains", "domain", name="there")
    before = await everything(cloud)
    for parent in (low["id"], top["id"]):
        circle = {"project": {"parent_id": parent}}
        await refused(cloud, 403, "PATCH", f"/v3/projects/{top['id']}", circle)
    await refused(cloud, 400, "PUT", f"/v3/roles/{c}/implies/{a}")
    await refused(cloud, 400, "PUT", f"/v3/roles/{a}/implies/{a}")
    await refused(cloud, 403, "DELETE", f"/v3/projects/{top['id']}")
    await refused(cloud, 403, "DELETE", f"/v3/domains/{domain['id']}")
    await refused(cloud, 403, "DELETE", f"/v3/regions/{region['id']}")
    assert await everything(cloud) == before


async def test_pages_that_make_no_sense(cloud: IdentityCloud) -> None:
    for name in PAGED:
        for query in ("marker=none", "limit=x", "limit=-1", "sort_key=nothing"):
            await refused(cloud, 400, "GET", f"/v3/{name}?{query}")


async def test_null_is_what_was_not_said(any_cloud: IdentityCloud) -> None:
    """OpenStack's SDK sends every attribute, those that nobody gave as null."""
    admin = any_cloud.admin
    for kind in (*NAME_LENGTHS, "service", "region"):
        body = {kind: {"name": "new", "type": "new", "description": None}}
        made = (await admin.do("POST", f"/v3/{kind}s", body, 201)).json[kind]
        assert not made["description"], kind
        path = f"/v3/{kind}s/{made['id']}"
        await admin.do("PATCH", path, {kind: {"description": "some"}}, 200)
        changed = await admin.do("PATCH", path, {kind: {"description": None}}, 200)
        assert not changed.json[kind]["description"], kind
