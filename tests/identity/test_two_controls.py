"""Two machines with services share a PostgreSQL or MariaDB, and both serve at once."""

import shutil
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
import trio

from tests.identity.identity_cloud import IdentityCloud, Person, open_cloud


@pytest.fixture
async def both(tmp_path: Path, shared_database_url: str) -> AsyncIterator[list[IdentityCloud]]:
    """Identity on two machines of a cluster."""
    settings = {"database.url": shared_database_url}
    async with AsyncExitStack() as stack:
        clouds = []
        for name in ("one", "two"):
            data = tmp_path / name
            data.mkdir()
            if clouds:
                shutil.copy(tmp_path / "one" / "cluster.json", data)
            clouds.append(await stack.enter_async_context(open_cloud(data, settings)))
        yield clouds


async def test_each_knows_what_the_other_did(both: list[IdentityCloud]) -> None:
    one, two = both
    made = await one.admin.make("/v3/users", "user", name="ann", password="secret")
    ann = await two.person("ann", "secret")
    assert (await Person(one.app, ann.token).ask("GET", "/v3/users")).status == 403
    await one.admin.do("PUT", f"/v3/system/users/{made['id']}/roles/{await role(one, 'admin')}")
    ann = await two.person("ann", "secret", {"system": {"all": True}})
    assert len((await ann.get("/v3/users"))["users"]) > 2
    await one.admin.do("DELETE", f"/v3/users/{made['id']}")
    assert (await ann.ask("GET", "/v3/users")).status == 401


async def role(cloud: IdentityCloud, name: str) -> str:
    """Return the id of a role."""
    found = await cloud.admin.get(f"/v3/roles?name={name}")
    return str(found["roles"][0]["id"])


async def test_both_write_at_once(both: list[IdentityCloud]) -> None:
    async def make(cloud: IdentityCloud, name: str) -> None:
        for number in range(10):
            await cloud.admin.make("/v3/projects", "project", name=f"{name}{number}")

    async with trio.open_nursery() as nursery:
        for cloud, name in zip(both, ("a", "b"), strict=True):
            nursery.start_soon(make, cloud, name)
    found = [await cloud.admin.get("/v3/projects") for cloud in both]
    names = [{project["name"] for project in one["projects"]} for one in found]
    assert names[0] == names[1] >= {f"{name}{n}" for name in "ab" for n in range(10)}
