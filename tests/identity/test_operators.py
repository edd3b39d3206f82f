"""``atoll identity``, beside a cloud that runs."""

from collections.abc import Awaitable, Callable
from pathlib import Path
from random import Random

import pytest
import trio
from click.testing import CliRunner

from atoll.errors import OperatorError
from identity.cli import identity_group
from identity.service.provisioned_login import provide_login
from tests.identity.identity_cloud import IdentityCloud

Command = Callable[..., Awaitable[str]]


@pytest.fixture
def atoll_identity(tmp_path: Path) -> Command:
    """Runs a command in a thread of its own, as it has a loop of its own; returns what it says."""
    (tmp_path / "atoll.toml").write_text("[identity]\npassword_cost_log2 = 10\n")

    async def run(*arguments: str) -> str:
        call = [*arguments, "--data", str(tmp_path)]
        done = await trio.to_thread.run_sync(CliRunner().invoke, identity_group, call)
        if done.exception is not None:
            raise done.exception
        return done.output.strip()

    return run


async def test_people_and_projects(cloud: IdentityCloud, atoll_identity: Command) -> None:
    project_id = await atoll_identity("project", "create", "work")
    user_id = await atoll_identity("user", "create", "ann", "--password", "1", "--project", "work")
    assert f"{project_id}  work" in await atoll_identity("project", "list")
    assert f"{user_id}  ann" in await atoll_identity("user", "list")
    await atoll_identity("user", "password", "ann", "--password", "2")
    await cloud.identity.publish()
    scope = {"project": {"id": project_id}}
    login = {"user": {"id": user_id, "password": "1"}}
    assert (await cloud.log_in(scope, password=login)).status == 401
    login["user"]["password"] = "2"
    assert (await cloud.log_in(scope, password=login)).json["token"]["user"]["name"] == "ann"


async def test_a_lost_administrator(cloud: IdentityCloud, atoll_identity: Command) -> None:
    (admin,) = (await cloud.admin.get("/v3/users?name=admin"))["users"]
    await cloud.admin.do("DELETE", f"/v3/users/{admin['id']}")
    await atoll_identity("bootstrap")
    await cloud.identity.publish()
    await cloud.person("admin", cloud.passwords.admin, {"system": {"all": True}})


@pytest.mark.parametrize(
    ("arguments", "why"),
    [
        (("project", "create", "demo"), "Duplicate entry"),
        (("project", "create", "x" * 65), "1 to 64 characters"),
        (("project", "create", ""), "1 to 64 characters"),
        (("user", "create", "x" * 256, "--password", "x"), "1 to 255 characters"),
        (("user", "create", "x", "--password", "x", "--project", "none"), "find project"),
        (("user", "password", "nobody", "--password", "x"), "find user"),
    ],
)
async def test_what_operators_cannot_do(
    cloud: IdentityCloud, atoll_identity: Command, arguments: tuple[str, ...], why: str
) -> None:
    before = [await cloud.admin.get(path) for path in ("/v3/users", "/v3/projects")]
    with pytest.raises(OperatorError, match=why):
        await atoll_identity(*arguments)
    assert [await cloud.admin.get(path) for path in ("/v3/users", "/v3/projects")] == before


async def test_bootstrap_keeps_a_provisioned_password(cloud, atoll_identity, tmp_path):
    await provide_login(cloud.identity, "admin", "chosen-secret", cloud.passwords, Random(0))
    (tmp_path / "credentials.env").write_text("export OS_PASSWORD=chosen-secret\n")
    await atoll_identity("bootstrap")
    await cloud.identity.publish()
    await cloud.person("admin", "chosen-secret", {"system": {"all": True}})
