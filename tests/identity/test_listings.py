"""Whoever asks for some of all there is gets these: each filter acts, or is refused."""

import re
from typing import Any

import pytest

from atoll.failures import InvalidError
from atoll.listing import Filter, Page
from identity.declaration import ROUTES
from identity.driver.query import select
from tests.identity.identity_cloud import IdentityCloud, open_cloud

WITHOUT_FILTERS = {
    *("list_versions", "list_tags", "list_inferences", "list_implied", "list_trust_roles"),
}


async def names(cloud: IdentityCloud, path: str) -> list[str]:
    """Return the names of what is listed."""
    found: dict[str, Any] = await cloud.admin.get(path)
    (entries,) = (value for value in found.values() if isinstance(value, list))
    return [one["name"] for one in entries]


async def test_an_unknown_filter_is_refused_by_name(cloud: IdentityCloud) -> None:
    listings = [
        route
        for route in ROUTES
        if route.method == "GET" and route.handler.__name__.startswith("list_")
    ]
    assert {one.handler.__name__ for one in listings if one.listing is None} == WITHOUT_FILTERS
    for path in {re.sub(r"{\w+}", "x", one.path) for one in listings if one.listing is not None}:
        for name in ("colour", "colour__contains"):
            answer = await cloud.admin.ask("GET", f"{path}?{name}=red")
            assert answer.status == 400, path
            assert name in answer.json["error"]["message"]
    answer = await cloud.admin.ask("GET", "/v3/users?name__rhymes=red")
    assert answer.status == 400


@pytest.mark.sample(database_url=["sqlite"])
async def test_services_are_found_by_name(any_cloud: IdentityCloud) -> None:
    assert await names(any_cloud, "/v3/services?name=swift") == ["swift"]
    assert await names(any_cloud, "/v3/services?name=none") == []
    assert await names(any_cloud, "/v3/services?name__startswith=key&type=identity") == ["keystone"]


async def test_what_belongs_to_something_is_filtered_too(cloud: IdentityCloud) -> None:
    admin = cloud.admin
    (me,) = (await admin.get("/v3/users?name=admin"))["users"]
    group = await admin.make("/v3/groups", "group", name="crew")
    await admin.do("PUT", f"/v3/groups/{group['id']}/users/{me['id']}")
    of_me = f"/v3/users/{me['id']}"
    for path in (
        f"{of_me}/projects",
        "/v3/auth/projects",
        f"/v3/projects/demo/users/{me['id']}/roles",
    ):
        assert await names(cloud, f"{path}?name=admin") == ["admin"]
        assert await names(cloud, f"{path}?name=none") == []
    assert await names(cloud, f"{of_me}/projects?name=neq:admin") == ["demo"]
    assert await names(cloud, f"{of_me}/groups?name=other") == []
    assert await names(cloud, f"/v3/groups/{group['id']}/users?enabled=false") == []


async def test_pages_of_tagged_projects(cloud: IdentityCloud) -> None:
    for number in range(6):
        tags = ["even"] if number % 2 == 0 else []
        await cloud.admin.make("/v3/projects", "project", name=f"p{number}", tags=tags)
    seen, path = [], "/v3/projects?tags=even&limit=2"
    while path:
        page = await cloud.admin.get(path)
        seen += [one["name"] for one in page["projects"]]
        path = (page["links"]["next"] or "").partition(":5000")[2]
    assert seen == ["p0", "p2", "p4"]


REFS = [
    {"id": "1", "name": "b", "enabled": True},
    {"id": "2", "name": "a", "enabled": False},
    {"id": "3", "name": "a", "enabled": True},
    {"id": "4", "name": None, "enabled": True},
]


@pytest.mark.parametrize(
    ("page", "ids"),
    [
        (Page(), "2314"),
        (Page(sort=(("name", True),)), "1234"),
        (Page(sort=(("enabled", False), ("name", True))), "2134"),
        (Page(marker="3"), "14"),
        (Page(marker="2", limit=1), "3"),
        (Page((Filter("name", "neq", ("a",)),)), "1"),
        (Page((Filter("name", "gt", ("a",)),)), "1"),
        (Page((Filter("name", "in", ("a", "b")),)), "231"),
        (Page((Filter("enabled", "eq", ("no",)),)), "2"),
        (Page((Filter("enabled", "neq", ("no",)),)), "314"),
        (Page((Filter("name", "icontains", ("B",)),), marker="2"), "1"),
    ],
)
def test_lists_at_hand_are_paged_as_tables_are(page: Page, ids: str) -> None:
    assert "".join(one["id"] for one in select(REFS, page)) == ids


def test_a_marker_must_be_there() -> None:
    with pytest.raises(InvalidError, match="none"):
        select(REFS, Page(marker="none"))


async def test_inexact_filters_can_ignore_case(any_cloud):
    assert await names(any_cloud, "/v3/users?name__istartswith=ADM") == ["admin"]
    assert await names(any_cloud, "/v3/auth/projects?name__iendswith=EMO") == ["demo"]


async def test_users_by_password_expiry(tmp_path):
    async with open_cloud(tmp_path, {"identity.password_expires_days": 10}) as cloud:
        cloud.clock.ahead_s += 60
        ann = await cloud.admin.make("/v3/users", "user", name="ann", password="s3cret")
        await cloud.admin.make("/v3/users", "user", name="no password")
        users, time = "/v3/users?password_expires_at", f"{ann['password_expires_at'][:19]}Z"
        assert await names(cloud, f"{users}=eq:{time}") == ["ann"]
        assert await names(cloud, f"{users}=lt:{time}") == ["admin", "demo"]
        assert await names(cloud, f"{users}=lte:{time}&name=neq:admin&limit=1") == ["ann"]
        assert (await cloud.admin.ask("GET", f"{users}=lt:soon")).status == 400
