"""The rules of cluster features, for each one in the table, with a simulated cluster's nodes."""

from dataclasses import asdict

import pytest
import trio

from atoll.feature_record import read_record
from atoll.features import Announcement, FeatureUnavailableError, FixedFeatures
from storage.fleet.upgrade_status import upgrade_findings, upgrade_status
from storage.model.features import CLUSTER_FEATURES, INSTANCE_PROFILES, NAMES, OIDC, SHARDS
from storage.node import features as gate
from storage.node.founding import NewNode
from storage.node.joining import JOIN
from storage.node.report import ask_nodes
from storage.rpc.errors import CallRefusedError, PeerRefusedError
from storage.rpc.handshake import Identity
from storage.rpc.peer import Peer
from storage.s3.iam.model import InstanceProfile, OidcProvider
from storage.s3.iam.store import DirectoryStore
from storage.simulation import cluster as simulated
from storage.simulation import machine
from storage.simulation.cluster import Shape, address_of
from storage.simulation.faults import DATA
from tests.storage.fleet.test_healer import Scene, play

pytestmark = pytest.mark.slow
SHAPE = Shape(3, 1, 3, 1)
NEWCOMER = "10.9.9.9:6201"
each_feature = pytest.mark.parametrize("feature", CLUSTER_FEATURES, ids=lambda one: one.name)


@pytest.fixture(autouse=True)
def upgraded_cluster(monkeypatch):
    async def meet(scene, _store):
        scene.cluster.machines[1].disk.replace(DATA.users, b"")  # for joining nodes
        await trio.sleep(3)

    monkeypatch.setattr(simulated, "activate_all", lambda *_: None)
    monkeypatch.setattr(machine, "DUTIES", ())
    monkeypatch.setattr(Scene, "fill", meet)


def override_report(scene, **fields):
    """Change what the first node's keeper reports; without fields, undo that."""
    first = scene.cluster.machines[0]
    first.statuses = lambda: {
        process: status | fields for process, status in type(first).statuses(first).items()
    }


async def activate(scene, feature):
    features = scene.worker.node.features
    await (features.finish() if feature.needs_finish else features.activate(feature))


async def join_without(scene, feature, seed=1):
    node = scene.worker.node
    hello = node.peers.identity.hello()._replace(
        features=NAMES - {feature.name}, release="0.0.9", required=frozenset()
    )
    identity = Identity(lambda: hello, node.peers.identity.key)
    peer = Peer(node.store.world, identity, address_of(seed), machine.RPC)
    request = asdict(NewNode(address=NEWCOMER, listen=NEWCOMER, devices=0))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(peer.run)
        reason = await refusal(peer.call(JOIN, (request,), 60))
        nursery.cancel_scope.cancel()
    return reason


async def refusal(awaitable):
    try:
        await awaitable
    except (FeatureUnavailableError, CallRefusedError, PeerRefusedError) as error:
        return str(error)
    return ""


def copies(scene):
    return [read_record(one.disk, DATA.root) for one in scene.cluster.machines]


async def findings(scene):
    node = scene.worker.node
    reports = await ask_nodes(node.identity, scene.rings, node.peers, node.features.ask)
    return dict(upgrade_findings(upgrade_status(reports)))


@each_feature
@pytest.mark.sample(feature=[CLUSTER_FEATURES[0], CLUSTER_FEATURES[-1]])
def test_a_feature_needs_all_nodes_and_then_excludes_older_ones(feature):
    async def story(scene):
        override_report(scene, features=sorted(NAMES - {feature.name}))
        old = await refusal(activate(scene, feature))
        assert old.startswith(f"{feature.requirement} Node {address_of(0)} runs ")
        override_report(scene)
        scene.isolate(0)
        assert f"Node {address_of(0)} does not respond" in await refusal(activate(scene, feature))
        assert not any(copy.in_use for copy in copies(scene))
        scene.isolate(0, is_up=True)
        await scene.until(lambda: scene.worker.node.peers.known[address_of(0)].peer.is_up)
        if feature.needs_finish:
            first_use = scene.worker.node.features.activate(feature)
            assert (await refusal(first_use)).endswith("run: atoll upgrade finish")

        await activate(scene, feature)
        assert feature.requirement in await join_without(scene, feature)
        for one in scene.cluster.machines:
            one.cut_power(0.1)
        assert feature.name in copies(scene)[-1].active
        await scene.until(lambda: all(feature.name in copy.active for copy in copies(scene)))
        await trio.sleep(5)
        assert ("upgrade_unfinished" in await findings(scene)) != feature.needs_finish
        handshake = f"{feature.requirement} The refused node runs 0.0.9; upgrade it first."
        assert handshake in await join_without(scene, feature)
        assert NEWCOMER not in scene.rings.members
        scene.isolate(0)
        scene.isolate(1)
        await scene.worker.node.features.activate(feature)  # needs no majority any more

    play(SHAPE, story)


@pytest.mark.parametrize("join", ["admitted", "complete"])
def test_an_activation_sees_a_join_between_its_check_and_its_write(join, monkeypatch):
    check = gate.ClusterFeatures._nodes

    async def nothing():
        return ()

    async def story(scene):
        async def check_then_join(self, admissions):
            nodes = await check(self, admissions)
            monkeypatch.setattr(gate.ClusterFeatures, "_nodes", check)
            if join == "complete":
                assert await join_without(scene, SHARDS) == ""
            else:
                await self.admit(NEWCOMER, Announcement("0.0.9"), scene.rings, nothing)
            return nodes

        monkeypatch.setattr(gate.ClusterFeatures, "_nodes", check_then_join)
        assert f"Node {NEWCOMER} " in await refusal(activate(scene, SHARDS))
        if join == "admitted":  # a join that died does not block it for ever
            scene.cluster.let_pass(gate.ADMISSION_S)
            await scene.call(lambda _: activate(scene, SHARDS))

    play(SHAPE, story)


def test_a_join_sees_an_activation_between_its_check_and_its_write(monkeypatch):
    replace = gate.ClusterDocument.replace

    async def story(scene):
        async def activate_first(*arguments):
            monkeypatch.setattr(gate.ClusterDocument, "replace", replace)
            await activate(scene, SHARDS)
            return await replace(*arguments)

        monkeypatch.setattr(gate.ClusterDocument, "replace", activate_first)
        assert f"Node {NEWCOMER} runs 0.0.9" in await join_without(scene, SHARDS)

    play(SHAPE, story)


def test_unrecorded_data_excludes_newcomers_but_no_member():
    def add_entities(directory):
        directory.instance_profiles["w"] = InstanceProfile("w", "AIPA", "/", 1, {}, "r")
        directory.oidc_providers["id"] = OidcProvider("id", 7, ("a",), (), {})

    async def story(scene):
        override_report(scene, features=sorted(NAMES - {OIDC.name}), has_shards=True)
        store = scene.worker.node.store
        store.features = FixedFeatures()  # as 0.3.0, which records nothing
        await DirectoryStore(store).change("AUTH_a", add_entities)
        for feature in (INSTANCE_PROFILES, OIDC, SHARDS):
            assert feature.requirement in await join_without(scene, feature)
        await scene.until(lambda: all(copy.detected == {OIDC.name} for copy in copies(scene)))
        assert OIDC.name not in scene.worker.node.peers.identity.hello().required
        assert f"Node {address_of(0)} runs" in (await findings(scene))["feature_missing"]
        override_report(scene)
        await scene.until(lambda: all(OIDC.name in copy.active for copy in copies(scene)))
        assert "feature_missing" not in await findings(scene)

    play(SHAPE, story)
