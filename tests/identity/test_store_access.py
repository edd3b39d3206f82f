"""Whom the front doors of the store see in somebody with a token."""

from storage.auth.authenticator import Use
from storage.swift.access.acl import parse_container_acl
from tests.identity.identity_cloud import IdentityCloud


async def test_access_rules_may_say_names_in_the_default_domain(cloud: IdentityCloud) -> None:
    demo = await cloud.person("demo", cloud.passwords.demo, {"project": {"id": "demo"}})
    work = await cloud.admin.make("/v3/projects", "project", name="work")
    domain = await cloud.admin.make("/v3/domains", "domain", name="elsewhere")
    other = await cloud.admin.make("/v3/projects", "project", name="o", domain_id=domain["id"])

    async def is_admitted(rule: str, project_id: str) -> bool:
        use = Use("GET", f"/v1/AUTH_{project_id}/photos/cat")
        identity = await cloud.workers.identify(demo.token, use)
        assert identity is not None
        acl = parse_container_acl(rule)
        return acl.admits(identity.groups, "", is_object=True)

    demo_id = (await cloud.admin.get("/v3/users?name=demo"))["users"][0]["id"]
    for rule in ("demo:demo", f"demo:{demo_id}", "*:demo"):
        assert await is_admitted(rule, work["id"]), rule
    assert not await is_admitted("demo:admin", work["id"])
    assert await is_admitted(f"demo:{demo_id}", other["id"])
    assert not await is_admitted("*:demo", other["id"]), "names there are of that domain"
    assert not await is_admitted("*:demo", "nothing")


async def test_a_name_that_is_an_id_stands_for_its_owner(cloud: IdentityCloud) -> None:
    """Or a project could be named so that rules for another let it in."""
    victim = await cloud.admin.make("/v3/projects", "project", name="victim")
    thief = await cloud.admin.make("/v3/projects", "project", name=victim["id"])
    user = await cloud.admin.make("/v3/users", "user", name="ann", password="secret")
    roles = (await cloud.admin.get("/v3/roles?name=member"))["roles"]
    path = f"/v3/projects/{thief['id']}/users/{user['id']}/roles/{roles[0]['id']}"
    await cloud.admin.do("PUT", path)
    ann = await cloud.person("ann", "secret", {"project": {"id": thief["id"]}})
    identity = await cloud.workers.identify(ann.token, Use("GET", "/v1/AUTH_demo/photos/cat"))
    assert identity is not None
    assert not parse_container_acl(f"{victim['id']}:*").admits(identity.groups, "", is_object=True)
