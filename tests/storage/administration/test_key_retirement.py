"""An old master key is erased only when every node and every object can do without it."""

import random
from base64 import b64encode
from dataclasses import replace
from functools import partial
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
import trio

from atoll.cluster import WRAPPED, require_cluster, update_cluster
from atoll.config import Config
from atoll.crypto.master_secrets import activate_secret, add_secret
from atoll.errors import OperatorError
from storage.administration import rotation as rotation_module
from storage.administration.rotation import CURRENT, OLD, Rotation
from storage.fleet.fence import Fence
from storage.model.errors import UnavailableError
from storage.proxy.engine import Attributes, BytesBody
from storage.proxy.store import Store
from storage.s3.encryption.keyring import CLUSTER_KEY
from storage.simulation import machine
from storage.simulation.cluster import Cluster, Shape
from storage.simulation.faults import DATA, FaultInjector
from storage.simulation.seeded import run_seeded
from tests.distinct import distinct_bytes
from tests.storage.proxy.multipart.multipart_env import Env

BODY = distinct_bytes(100)
SECOND = 2, distinct_bytes(32, "second").hex()


class Operator:
    """Works on the first node of a cluster with one object, encrypted with the first key."""

    def __init__(self, cluster, rotation):
        self.disks = [one.disk for one in cluster.machines]
        self.rotation, self.store = rotation, rotation.running.node.store

    async def fill(self):
        await self.store.create_container("AUTH_a", "c", {})
        self.container = await self.store.container("AUTH_a", "c")
        self.store.encryption.is_default = True
        await self.store.put_object(self.container, "o", Attributes("", {}, {}), BytesBody(BODY))

    async def rotate(self):
        await self.rotation.add_version(await self.rotation.next_version())

    def versions(self):
        """Return the versions of the cluster's key that each node has."""
        secrets = (require_cluster(disk, DATA.root).encryption_secrets for disk in self.disks)
        return [[at for at, secret in enumerate(own, 1) if secret] for own in secrets]

    async def read(self):
        await trio.sleep(2)  # until the process has read the keys again
        return await Env(SimpleNamespace(store=self.store), None, self.container, None).get("o")


@pytest.fixture
def operate(monkeypatch):
    """Return a function that runs a scenario, and checks that the object is still readable."""
    monkeypatch.setattr(machine, "DUTIES", ())

    def run(scenario, nodes=1):
        rng = random.Random(0)
        cluster = Cluster(Shape(nodes, 1, nodes, 1), rng, FaultInjector(rng, nodes, lambda *_: 0))

        async def command(running):
            operator = Operator(cluster, await Rotation.open(running, lambda _: None))
            await operator.fill()
            await scenario(operator)
            return await operator.read()

        async def main():
            async with trio.open_nursery() as nursery:
                nursery.start_soon(cluster.run)
                await trio.sleep(5)
                assert await cluster.workers[0].command(command) == BODY
                nursery.cancel_scope.cancel()

        run_seeded(0, main)

    return run


def answer_instead(monkeypatch, answers):
    """Replace the supervisor's answers to some questions."""
    ask_own = rotation_module.ask_own

    async def ask(running, question, *folder):
        if question not in answers:
            return await ask_own(running, question, *folder)
        return await answers[question](running, *folder)

    monkeypatch.setattr(rotation_module, "ask_own", ask)


def test_only_a_confirmed_retirement_erases_a_key(operate):
    async def scenario(operator):
        rotation = operator.rotation
        assert await rotation.retire(preview=False) == []
        assert (await rotation.count()).outdated() == 0
        await operator.rotate()
        assert (await rotation.count()).outdated() == 1
        assert (await rotation.rewrap()).outdated() == 0
        assert await rotation.retire(preview=True) == [1]
        assert operator.versions() == [[1, 2]]
        assert await rotation.retire(preview=False) == [1]
        assert operator.versions() == [[2]]

    operate(scenario)


def test_a_key_stays_while_an_object_cannot_be_rewrapped(operate, monkeypatch):
    async def scenario(operator):
        await operator.rotate()
        census = await operator.rotation.rewrap()
        assert (census.outdated(), census.error) == (1, "AUTH_a/c/o: no majority")
        with pytest.raises(OperatorError, match="1 data keys still need an old version"):
            await operator.rotation.retire(preview=False)
        assert operator.versions() == [[1, 2]]

    monkeypatch.setattr(Store, "reseal", AsyncMock(side_effect=UnavailableError("no majority")))
    monkeypatch.setattr(rotation_module, "PAUSE_S", 0)
    operate(scenario)


def test_a_key_stays_while_an_older_request_may_use_it(operate, monkeypatch):
    async def scenario(operator):
        await operator.rotate()
        await operator.rotation.rewrap()
        monkeypatch.setattr(Fence, "wait", lambda *_: trio.sleep_forever())
        monkeypatch.setattr(rotation_module, "FENCE_S", 1)
        with pytest.raises(OperatorError, match="older requests did not end"):
            await operator.rotation.retire(preview=False)
        assert operator.versions() == [[1, 2]]

    operate(scenario)


@pytest.mark.parametrize("has_secret", [False, True])
def test_a_key_stays_while_another_node_encrypts_with_it(operate, has_secret):
    async def scenario(operator):
        first, second = operator.disks
        update_cluster(first, DATA.root, partial(activate_secret, value=SECOND))
        if has_secret:
            update_cluster(second, DATA.root, partial(add_secret, value=SECOND))
        before = operator.versions()
        reason = "a rotation was interrupted" if has_secret else "lacks .* version 2"
        for step in (operator.rotation.rewrap, partial(operator.rotation.retire, preview=False)):
            with pytest.raises(OperatorError, match=reason):
                await step()
        assert operator.versions() == before

    operate(scenario, nodes=2)


@pytest.mark.parametrize("can_unwrap", [False, True])
def test_a_wrapped_secret_is_added_only_if_the_node_can_unwrap_it(operate, monkeypatch, can_unwrap):
    secret = f"{WRAPPED}v1:{b64encode(distinct_bytes(60)).decode()}"

    async def unwrap(_running, *other_supervisor):
        if other_supervisor or not can_unwrap:
            raise OperatorError("permission denied")

    async def scenario(operator):
        if can_unwrap:
            await operator.rotate()
        else:
            with pytest.raises(OperatorError, match="permission denied"):
                await operator.rotate()
        assert operator.versions() == [[1, 2] if can_unwrap else [1]]

    generate = AsyncMock(return_value={"secret": secret})
    answer_instead(monkeypatch, {"new-secret": generate, f"unwrap {secret}": unwrap})
    operate(scenario)


def test_nothing_is_rewrapped_while_a_process_cannot_reload_the_key_file(operate, monkeypatch):
    path = DATA.root / "kms.toml"
    lines = [f'{at} = "{b64encode(distinct_bytes(32, at)).decode()}"' for at in (1, 2)]

    async def scenario(operator):
        await operator.rotate()
        operator.disks[0].replace(path, "\n".join(["[keys.backups.versions]", *lines]).encode())
        config = Config({"s3": {"kms_key_file": str(path)}})
        rotation = Rotation(replace(operator.rotation.running, config=config), lambda _: None)
        with pytest.raises(OperatorError, match="worker-0 did not reload"):
            await rotation.rewrap()
        census = await rotation.count(is_exact=False)
        states = {one.version: one.state for one in census.usages if one.key == "backups"}
        assert (states, census.outdated(CLUSTER_KEY)) == ({1: OLD, 2: CURRENT}, 1)

    reload = AsyncMock(return_value={"failures": ["worker-0 did not reload"]})
    answer_instead(monkeypatch, {"reload": reload})
    operate(scenario)
