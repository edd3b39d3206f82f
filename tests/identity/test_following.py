"""Storage workers of other machines know what identity knows, and go on while it is away."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from atoll.config import load_config
from atoll.control.epoch import renew
from atoll.crypto.sealer import Sealer, UnsealError
from atoll.registry import load_registry
from atoll.sql import DatabaseSettings
from atoll.world import real_world
from identity.roster.entries import SECRETS_CONTEXT, EntryKind
from identity.roster.file import RosterFile
from identity.roster.folder import IdentityFolder
from identity.roster.offline import RosterUsers
from identity.roster.tokens import Tokens
from identity.service.followers import apply_response, encode_request
from tests.atoll.web.asgi_client import ask
from tests.identity.identity_cloud import IdentityCloud, open_cloud


class OtherMachine:
    """A machine of the cluster without identity of its own."""

    def __init__(self, data: Path, cloud: IdentityCloud) -> None:
        self.cloud, world = cloud, cloud.identity.world
        folder = IdentityFolder(data).roster
        folder.mkdir(parents=True)
        self.roster = RosterFile(folder, is_writer=True)
        self.sealer = Sealer(cloud.secret, SECRETS_CONTEXT, world.random)
        config = load_config(None, sections=load_registry().CONFIG_SECTIONS)
        self.workers = RosterUsers(data, cloud.secret, config, world, Tokens(self.roster))

    async def follow(self) -> int:
        """Ask once; return how many entries changed."""
        question = encode_request(self.sealer, self.roster, self.cloud.identity.now_s())
        answer = await ask(self.cloud.app, "POST", "/v3/roster", body=question)
        assert answer.status == 200, answer
        return apply_response(self.sealer, self.roster, question, answer.body)

    def knows(self, user_id: str) -> bool:
        """Return whether there is such a user."""
        with self.roster.view() as view:
            return view.get(f"{EntryKind.USER}{user_id}".encode()) is not None


@pytest.fixture
def other(cloud: IdentityCloud, tmp_path: Path) -> Iterator[OtherMachine]:
    made = OtherMachine(tmp_path / "other", cloud)
    yield made
    made.roster.close()


async def test_another_machine_learns_of_each_change(
    cloud: IdentityCloud, other: OtherMachine
) -> None:
    demo = await cloud.person("demo", cloud.passwords.demo, {"project": {"id": "demo"}})
    assert await other.workers.identify(demo.token) is None
    assert await other.follow() > 10
    assert await other.follow() == 0
    here = await cloud.workers.identify(demo.token)
    assert here is not None
    assert await other.workers.identify(demo.token) == here
    await cloud.admin.do("DELETE", "/v3/users/" + here.user.partition(":")[2] + "/tokens")
    assert await other.workers.identify(demo.token) == here, "what is not asked is not known"
    assert await other.follow() == 1
    assert await other.workers.identify(demo.token) is None


async def test_a_late_response_does_not_undo_newer_changes(
    cloud: IdentityCloud, other: OtherMachine
) -> None:
    created = await cloud.admin.do("POST", "/v3/users", {"user": {"name": "brief"}}, status=201)
    user_id = created.json["user"]["id"]
    request = encode_request(other.sealer, other.roster, cloud.identity.now_s())
    late = await ask(cloud.app, "POST", "/v3/roster", body=request)
    await cloud.admin.do("DELETE", f"/v3/users/{user_id}")
    await other.follow()
    apply_response(other.sealer, other.roster, request, late.body)
    assert not other.knows(user_id)


async def test_nobody_else_can_ask_or_answer(cloud: IdentityCloud, other: OtherMachine) -> None:
    question = encode_request(other.sealer, other.roster, cloud.identity.now_s())
    for wrong in (b"", question[:-1], bytes(100)):
        assert (await ask(cloud.app, "POST", "/v3/roster", body=wrong)).status == 401
    answer = await ask(cloud.app, "POST", "/v3/roster", body=question)
    another = encode_request(other.sealer, other.roster, cloud.identity.now_s())
    with pytest.raises(UnsealError):
        apply_response(other.sealer, other.roster, another, answer.body)
    cloud.clock.ahead_s += 3600
    assert (await ask(cloud.app, "POST", "/v3/roster", body=question)).status == 401


async def test_nobody_knows_what_a_restore_took_back(tmp_path: Path) -> None:
    """Revisions of the lost tables and of the restored ones are not taken for each other."""
    data, copy = tmp_path, tmp_path / "copy"
    async with open_cloud(data):
        pass
    shutil.copytree(data / "sql", copy)
    async with open_cloud(data) as cloud:
        other = OtherMachine(tmp_path / "other", cloud)
        lost = await cloud.admin.make("/v3/users", "user", name="lost", password="secret")
        await other.follow()
        assert other.knows(lost["id"])
    shutil.rmtree(data / "sql")
    copy.rename(data / "sql")
    await renew(DatabaseSettings(), data, real_world(), "a test")
    async with open_cloud(data) as cloud:
        for number in range(5):
            await cloud.admin.make("/v3/users", "user", name=f"new{number}", password="secret")
        other.cloud = cloud
        await other.follow()
        assert not other.knows(lost["id"])
    other.roster.close()
