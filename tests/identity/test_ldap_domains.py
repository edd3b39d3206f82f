"""Domains whose people an LDAP server keeps: its troubles are theirs alone."""

import shutil
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest
import trio
from sqlalchemy import delete

from identity.driver import thread_pool
from identity.model.people import outsiders
from identity.roster.folder import IdentityFolder
from identity.service.ldap_refresh import refresh
from identity.service.transaction import Transaction
from tests.identity.identity_cloud import IdentityCloud, Person, open_cloud
from tests.identity.slapd import OPTIONS, group, slapd, user

pytestmark = pytest.mark.server

PEOPLE = ("ann", "bob", "cy")
LDIF = "".join(user(name, f"{name}'s") for name in PEOPLE) + group("some", ["bob"])
NOWHERE = "ldapi://%2Fnowhere"


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    with slapd(LDIF) as url:
        yield url


@contextmanager
def hanging_server(folder: Path) -> Iterator[str]:
    """Have the address of a server that takes connections and never answers."""
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(str(folder / "hangs"))
        server.listen(99)
        yield f"ldapi://{quote(str(folder / 'hangs'), safe='')}"


class Firm:
    """A domain with people of its own.

    Attributes:
        cloud: that it is in.
        id: of the domain.
    """

    def __init__(self, cloud: IdentityCloud, domain_id: str) -> None:
        self.cloud = cloud
        self.id = domain_id

    async def log_in(self, name: str, password: str = "", scope: object = None) -> Any:
        """Ask for a token."""
        wanted = {"name": name, "domain": {"id": self.id}, "password": password or f"{name}'s"}
        return await self.cloud.log_in(scope, password={"user": wanted})

    async def project_of(self, group: str) -> str:
        """Return a project in which a group has a role."""
        admin = self.cloud.admin
        project = await admin.make("/v3/projects", "project", name="p", domain_id=self.id)
        (found,) = (await admin.get(f"/v3/groups?domain_id={self.id}&name={group}"))["groups"]
        (role,) = (await admin.get("/v3/roles?name=member"))["roles"]
        await admin.do(
            "PUT", f"/v3/projects/{project['id']}/groups/{found['id']}/roles/{role['id']}"
        )
        return str(project["id"])


async def new_firm(cloud: IdentityCloud, name: str, url: str, **options: object) -> Firm:
    """Make a domain whose people are on a server."""
    domain = await cloud.admin.make("/v3/domains", "domain", name=name)
    config = {"identity": {"driver": "ldap"}, "ldap": {**OPTIONS, "url": url, **options}}
    await cloud.admin.do("PUT", f"/v3/domains/{domain['id']}/config", {"config": config}, 201)
    return Firm(cloud, domain["id"])


async def test_people_of_another_server(any_cloud: IdentityCloud, url: str) -> None:
    """They get roles here, log in, and are known to storage workers."""
    cloud = any_cloud
    admin, firm = cloud.admin, await new_firm(cloud, "firm", url)
    people = (await admin.get(f"/v3/users?domain_id={firm.id}"))["users"]
    assert [one["name"] for one in people] == list(PEOPLE)
    project_id = await firm.project_of("some")
    scope = {"project": {"id": project_id}}
    bob = await firm.log_in("bob", scope=scope)
    assert bob.json["token"]["user"]["name"] == "bob"
    known = await cloud.workers.identify(bob.headers["x-subject-token"])
    assert known is not None
    assert known.account == f"AUTH_{project_id}"
    assert (await firm.log_in("bob", "ann's", scope)).status == 401
    assert (await firm.log_in("ann", scope=scope)).status == 401, "she is not in the group"
    new = {"user": {"name": "eve", "domain_id": firm.id}}
    assert (await admin.ask("POST", "/v3/users", new)).status == 403
    await admin.do("DELETE", f"/v3/users/{people[1]['id']}/tokens")
    assert await cloud.workers.identify(bob.headers["x-subject-token"]) is None


async def test_a_server_that_is_down_is_its_own_domains_trouble(
    cloud: IdentityCloud, url: str
) -> None:
    admin = cloud.admin
    down = [await new_firm(cloud, f"down {number}", NOWHERE) for number in range(3)]
    firm = await new_firm(cloud, "firm", url)
    assert (await firm.log_in("ann")).status == 201
    assert (await admin.ask("GET", f"/v3/users/{'0' * 64}")).status == 404
    demo = (await admin.get("/v3/users?name=demo"))["users"][0]["id"]
    (role,) = (await admin.get("/v3/roles?name=reader"))["roles"]
    await admin.do("PUT", f"/v3/projects/demo/users/{demo}/roles/{role['id']}")
    refused = await down[0].log_in("ann")
    assert refused.status == 503
    assert "nowhere" not in refused.json["error"]["message"]
    assert down[0].id in refused.json["error"]["message"]
    assert (await admin.ask("GET", f"/v3/users?domain_id={down[0].id}")).status == 503


async def test_who_waits_for_a_server_holds_nothing_up(
    cloud: IdentityCloud, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Twenty logins at a server that hangs: there are eight connections to the tables."""
    monkeypatch.setattr(thread_pool, "WAITING_MAX", 20)
    with hanging_server(tmp_path) as url:
        firm = await new_firm(cloud, "slow", url, connection_timeout=30)
        statuses = []

        async def try_it() -> None:
            statuses.append((await firm.log_in("ann")).status)

        async with trio.open_nursery() as nursery:
            for _ in range(25):
                nursery.start_soon(try_it)
            with trio.fail_after(20):
                while len(statuses) < 5:
                    await trio.sleep(0.02)
                await cloud.person("admin", cloud.passwords.admin)
            assert statuses == [503] * 5, "more than may wait are refused at once"
            nursery.cancel_scope.cancel()


@pytest.fixture
async def firm_gone(cloud: IdentityCloud) -> tuple[Firm, Person, str]:
    """A domain whose server is gone, one of its people with a token, and the project of it."""
    with slapd(LDIF) as url:
        firm = await new_firm(cloud, "firm", url)
        project_id = await firm.project_of("some")
        answer = await firm.log_in("bob", scope={"project": {"id": project_id}})
        bob = Person(cloud.app, answer.headers["x-subject-token"])
    return firm, bob, project_id


async def test_tokens_stay_good_without_the_server(
    cloud: IdentityCloud, firm_gone: tuple[Firm, Person, str]
) -> None:
    """So do keys, and what follows from a token; and others are told who has which role."""
    firm, bob, project_id = firm_gone
    assert await cloud.workers.identify(bob.token) is not None
    found = (await bob.get("/v3/auth/projects"))["projects"]
    assert [one["id"] for one in found] == [project_id]
    scope = {"project": {"id": project_id}}
    assert (await cloud.log_in(scope, token={"id": bob.token})).status == 201
    query = f"/v3/role_assignments?include_names&scope.project.id={project_id}"
    (one,) = (await cloud.admin.get(query))["role_assignments"]
    assert (one["group"]["name"], one["group"]["domain"]["name"]) == ("some", "firm")
    assert (await firm.log_in("bob")).status == 503


async def test_a_domain_goes_without_its_server(
    cloud: IdentityCloud, firm_gone: tuple[Firm, Person, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("identity.driver.shadow_users._IDS_AT_ONCE", 1)
    firm, bob, _ = firm_gone
    path = f"/v3/domains/{firm.id}"
    await cloud.admin.do("PATCH", path, {"domain": {"enabled": False}}, 200)
    await cloud.admin.do("DELETE", path)
    assert (await cloud.admin.ask("GET", path)).status == 404
    assert (await bob.ask("GET", "/v3/auth/projects")).status == 401
    entries = (await cloud.admin.get("/v3/role_assignments"))["role_assignments"]
    assert all("user" in one for one in entries)


async def test_who_is_nobody_any_more_has_no_token(
    cloud: IdentityCloud, firm_gone: tuple[Firm, Person, str]
) -> None:
    firm, bob, _ = firm_gone
    await cloud.admin.do("DELETE", f"/v3/domains/{firm.id}/config")
    assert await cloud.workers.identify(bob.token) is None


async def test_what_a_server_tells_later_counts(cloud: IdentityCloud) -> None:
    """Ann is locked there: as soon as anybody hears of it, her token is void."""
    with slapd(LDIF) as url:
        firm = await new_firm(cloud, "firm", url)
        token = (await firm.log_in("ann")).headers["x-subject-token"]
        assert (await Person(cloud.app, token).ask("GET", "/v3/auth/projects")).status == 200
        change = {"config": {"ldap": {"user_enabled_default": "False"}}}
        await cloud.admin.do("PATCH", f"/v3/domains/{firm.id}/config", change, 200)
        await cloud.admin.get(f"/v3/users?domain_id={firm.id}")
    assert (await Person(cloud.app, token).ask("GET", "/v3/auth/projects")).status == 401


async def test_a_new_roster_has_people_of_servers_that_are_down(tmp_path: Path) -> None:
    with slapd(LDIF) as url:
        async with open_cloud(tmp_path) as cloud:
            firm = await new_firm(cloud, "firm", url)
            token = (await firm.log_in("ann")).headers["x-subject-token"]
    shutil.rmtree(IdentityFolder(tmp_path).roster)
    async with open_cloud(tmp_path) as cloud:
        assert (await Person(cloud.app, token).ask("GET", "/v3/auth/projects")).status == 200


async def test_groups_have_members_of_their_own_directory(cloud: IdentityCloud, url: str) -> None:
    firm = await new_firm(cloud, "firm", url)
    crew = await cloud.admin.make("/v3/groups", "group", name="crew")
    (ann, *_) = (await cloud.admin.get(f"/v3/users?domain_id={firm.id}"))["users"]
    path = f"/v3/groups/{crew['id']}/users/{ann['id']}"
    assert (await cloud.admin.ask("PUT", path)).status == 403


async def test_who_leaves_loses_tokens_and_keys(cloud: IdentityCloud) -> None:
    """Keys have no end, so servers are asked now and then; one that is down changes nothing."""
    with slapd(LDIF) as url:
        firm = await new_firm(cloud, "firm", url)
        scope = {"project": {"id": await firm.project_of("some")}}
        token = (await firm.log_in("bob", scope=scope)).headers["x-subject-token"]
        assert await refresh(cloud.identity) == {"asked": 1, "changed": 0, "silent": 0}
        assert await cloud.workers.identify(token) is not None
        change = {"config": {"ldap": {"group_filter": "(cn=others)"}}}
        path = f"/v3/domains/{firm.id}/config"
        await cloud.admin.do("PATCH", path, change, 200)
        assert (await refresh(cloud.identity))["changed"] == 1
        assert await cloud.workers.identify(token) is None, "bob is in no group"
        back = {"config": {"ldap": {"group_filter": None}}}
        await cloud.admin.do("PATCH", path, back, 200)
        assert (await refresh(cloud.identity))["changed"] == 1
        assert await cloud.workers.identify(token) is not None
    assert (await refresh(cloud.identity))["silent"] == 1
    assert await cloud.workers.identify(token) is not None


async def test_people_from_before_there_was_a_list_of_them(cloud: IdentityCloud, url: str) -> None:
    firm = await new_firm(cloud, "firm", url)
    token = (await firm.log_in("ann")).headers["x-subject-token"]

    def forget(tx: Transaction) -> None:
        tx.connection.execute(delete(outsiders))

    await cloud.identity.write(forget)
    assert (await cloud.log_in(token={"id": token})).status != 201
    await refresh(cloud.identity)
    assert (await cloud.log_in(token={"id": token})).status == 201


@pytest.mark.parametrize("driver", ["sql", "kvs", "ldap"])
async def test_a_domain_says_how_many_are_listed(
    cloud: IdentityCloud, url: str, driver: str
) -> None:
    admin, firm = cloud.admin, await new_firm(cloud, "firm", url)
    path = f"/v3/domains/{firm.id}/config"
    config = {"config": {"identity": {"driver": driver, "list_limit": "2"}}}
    await admin.do("PATCH", path, config, 200)
    if driver != "ldap":
        for name in PEOPLE:
            await admin.make("/v3/users", "user", name=name, domain_id=firm.id)
    found = await admin.get(f"/v3/users?domain_id={firm.id}")
    assert [one["name"] for one in found["users"]] == ["ann", "bob"]
    assert (found["truncated"], found["links"]["next"]) == (True, None)
    assert "truncated" not in await admin.get(f"/v3/users?domain_id={firm.id}&name=cy")
