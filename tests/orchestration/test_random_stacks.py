"""Random stacks end complete, failed with a reason, or deleted with nothing left.

500 histories run in this process, whose engine dies between any two commits or calls. Others run
in a real cloud, whose control process gets SIGKILL.
"""

from contextlib import asynccontextmanager
from dataclasses import replace
from itertools import count

import pytest
import trio
from sqlalchemy import select

from orchestration.declaration import SERVICE, stacks_of
from orchestration.engine import resource_action, runner
from orchestration.model import stacks
from tests.cloud.running_cloud import RunningCloud
from tests.orchestration.heat_cloud import heat_cloud
from tests.orchestration.random_stacks import VISITS, History, expected_leaves
from tests.orchestration.real_stacks import WITHOUT_HOSTS, StackUser
from tests.orchestration.realm import live
from tests.orchestration.stack_driver import resource
from tests.orchestration.test_stack_deaths import Dying

pytestmark = pytest.mark.slow

STEPS = 4
SEEDS_PER_CLOUD = 4


def container(dice, _near):
    if dice.random() < 0.3:
        return resource("OS::Heat::RandomString", length=dice.randrange(8, 11))
    return resource("OS::Swift::Container", **{"X-Container-Meta": {"n": dice.randrange(3)}})


@pytest.mark.long
@pytest.mark.process
@pytest.mark.parametrize("first", range(0, 30, 10))
def test_histories_with_deaths_by_sigkill(tmp_path, first):
    cloud = RunningCloud(tmp_path / "data")
    cloud.start(*WITHOUT_HOSTS)
    try:
        user = StackUser(cloud.folder.root)
        histories = [History(seed, container) for seed in range(first, first + 10)]

        def finish(paths):
            """Kill the control process amid the actions, and return their results."""
            assert any("PROGRESS" in stack["stack_status"] for stack in user.all_stacks())
            cloud.kill("control")
            cloud.wait_until_running()
            user.reconnect()
            return [user.finished(path) for path in paths]

        bodies = [history.body() for history in histories]
        paths = [user.create_stack(f"s{n}", **body) for n, body in enumerate(bodies)]
        for _ in range(3):
            for stack in finish(paths):
                is_complete = stack["stack_status"].endswith("COMPLETE")
                assert is_complete or "Test Resource failed" in stack["stack_status_reason"], stack
            for path, history in zip(paths, histories, strict=True):
                user.ask("PUT", path, history.body())
        finish(paths)
        assert user.containers(cloud.port)
        for path in paths:
            user.ask("DELETE", path)
        assert {stack["stack_status"] for stack in finish(paths)} == {"DELETE_COMPLETE"}
        assert (user.all_stacks(), user.containers(cloud.port)) == ([], [])
    finally:
        cloud.end()


def thing(dice, near):
    properties = {"color": dice.choice(("red", "blue")), "size": dice.randrange(3)}
    return resource("Test::Thing", **properties, **({"near": near} if near else {}))


class Trial:
    """One history. The engine runs only while the test waits, and dies up to 12 times then."""

    def __init__(self, tenant, engine, realm, seed):
        self.tenant, self.engine, self.realm = tenant, engine, realm
        self.history, self.lives = History(seed, thing), count(seed * 1000)
        self.path, self.settled, self.snapshots = "", None, []
        self.is_damaged = False

    async def run_engine(self, until):
        with trio.fail_after(120):
            await live(self.engine, self.realm.fate, next(self.lives), until)

    async def until_idle(self):
        """Poll the table, because showing the stack would cost more than the engine does."""
        status = select(stacks.c.status).where(stacks.c.id == self.path.rpartition("/")[2])
        while await self.engine.read(lambda tx: tx.column(status)) == ["IN_PROGRESS"]:
            await trio.sleep(0.1)

    async def finish(self, body=None):
        """Wait for the end of an action that applies `body`, and check what the stack claims."""
        await self.run_engine(self.until_idle)
        stack = await self.tenant.show(self.path)
        status, reason = stack["stack_status"], stack["stack_status_reason"]
        reason = f"{stack['stack_name']}: {reason}" if reason else ""  # the name has the seed
        assert "see the cloud's log" not in reason
        assert "stopped before all" not in reason
        if status.endswith("FAILED") and "without the former data" not in reason:
            assert reason
            assert self.is_damaged or "Test Resource failed" in reason, reason
        elif body is not None:
            self.settled = self.settled if status.startswith("ROLLBACK") else body
            leaves = expected_leaves(self.settled) if self.settled else []
            actual = sorted((thing.color, thing.size) for thing in self.realm.things.values())
            desired = sorted((leaf["color"], leaf["size"]) for leaf in leaves)
            assert actual == desired or (self.is_damaged and len(actual) <= len(desired)), reason
        return status

    async def step(self, action):
        tenant, path, dice, body = self.tenant, self.path, self.history.random, None
        if action == "fault":
            if self.realm.things:
                del self.realm.things[dice.choice(sorted(self.realm.things))]
                self.is_damaged = True
            return
        if action in VISITS:
            answer = await tenant.ask("POST", f"{path}/actions", {action: None})
        elif action == "snapshot" or (action == "restore" and not self.snapshots):
            answer = await tenant.ask("POST", f"{path}/snapshots", {})
            if answer.status == 200:
                self.snapshots.append((answer.json["id"], self.settled))
        elif action == "restore":
            id_, body = dice.choice(self.snapshots)
            answer = await tenant.ask("POST", f"{path}/snapshots/{id_}/restore")
        else:
            answer = await tenant.ask("PUT", path, body := self.history.body())
        assert answer.status < 500, answer
        if answer.status >= 400:
            return
        if action == "cancel":
            await self.run_engine(lambda: trio.sleep(dice.random() / 10))
            await tenant.ask("POST", f"{path}/actions", {"cancel_update": None})
        await self.finish(body)

    async def run(self, name):
        body = self.history.body()
        self.path = await self.tenant.create(name, **body)
        await self.finish(body)
        for _ in range(STEPS):
            await self.step(self.history.next_action())
        await self.tenant.do("DELETE", self.path, status=204)
        assert await self.finish() == "DELETE_COMPLETE"
        assert (self.realm.things, self.realm.copies) == ({}, {})
        assert (await self.tenant.do("GET", "stacks?show_nested=true"))["stacks"] == []


@pytest.mark.long
@pytest.mark.parametrize("first", range(0, 500, SEEDS_PER_CLOUD))
async def test_histories_with_deaths(tmp_path, realm, monkeypatch, first):
    monkeypatch.setattr(resource_action, "POLL_S", 0.01)
    monkeypatch.setattr(runner, "POLL_S", 0.5)  # the API's facade cannot wake this engine
    engines = []

    @asynccontextmanager
    async def opened(context):
        engines.append(stacks_of(context))
        monkeypatch.setattr(engines[0]._runner, "database", Dying(context.database, realm.fate))
        yield stacks_of(context)

    service = replace(SERVICE, open=opened, duties=())
    async with heat_cloud(tmp_path, has_hosts=False, orchestration=service) as heat:
        for seed in range(first, first + SEEDS_PER_CLOUD):
            await Trial(heat.tenant, engines[0], realm, seed).run(f"s{seed}")
