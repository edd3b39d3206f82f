"""The steps of a rotation, under interruptions and competing commands, and what follows them."""

import json
import random
from contextlib import suppress
from dataclasses import replace
from itertools import pairwise, permutations
from types import SimpleNamespace

import pytest
import trio

from atoll.bus.credentials import issue
from atoll.bus.entrance import Entrance
from atoll.bus.handshake import HandshakeError, greet, welcome
from atoll.bus.wire import Wire
from atoll.cluster import (
    exclude_older_releases,
    excludes_older_releases,
    read_cluster,
    secret_of,
    update_cluster,
)
from atoll.crypto.cluster_secret import Derived, Versions
from atoll.crypto.master_secrets import activate_secret, add_secret, retire_secrets
from atoll.crypto.sealer import Sealer, UnsealError
from atoll.errors import OperatorError
from atoll.world.simulated import simulated_world
from storage.fleet import key_rotation
from storage.node.key_delivery import ROTATION, delivery_handlers, send_edit
from storage.node.roster import Roster
from storage.node.rotation_steps import adopt, describe_step, take_step
from storage.node.signing_key import SigningKey, signer_of
from storage.rpc.hello import handshake_key
from tests.atoll.test_node_certificate import reaches, start
from tests.rotation import FIRST, RETIRED, STAGED, SWITCHED, WORLD, KeyFolder, advance
from tests.storage.rpc.rpc_pair import identity, pair


class Nodes:
    """Three nodes in memory, with late and lost messages. Each write checks the invariants."""

    def __init__(self, monkeypatch, seed):
        self.clusters, self.random, self.loss = (
            dict.fromkeys("abc", FIRST),
            random.Random(seed),
            0.1,
        )
        monkeypatch.setattr(key_rotation, "primary_folder", str)
        monkeypatch.setattr(key_rotation, "require_cluster", lambda _, name: self.clusters[name])
        monkeypatch.setattr(key_rotation, "install_here", self.install_here)
        monkeypatch.setattr(key_rotation, "send_edit", self.send_edit)
        monkeypatch.setattr(key_rotation, "_wait_for_identity", lambda _: trio.sleep(0))

    def write(self, name, cluster):
        assert self.clusters[name].token_secret in cluster.all_secrets
        self.clusters[name] = cluster
        for one, other in permutations(map(Versions.of, self.clusters.values()), 2):
            assert one.current in other.accepted

    async def install_here(self, running, edit):
        await trio.sleep(self.random.expovariate(0.5))
        self.write(running.data, edit(self.clusters[running.data]))

    async def send_edit(self, _running, _kind, step, names, _fingerprints):
        for name in self.random.sample(sorted(names), len(names)):
            await trio.sleep(self.random.expovariate(0.3))
            if self.random.random() < self.loss:
                return {name: "lost"}
            self.write(name, take_step(self.clusters[name], json.loads(json.dumps(step))))
        return {}

    async def rotate(self, name):
        plan = key_rotation.RotationPlan(Roster(), name, {*"abc"} - {name}, (), True, {})
        await key_rotation.rotate(SimpleNamespace(world=WORLD, data=name), plan, str)

    async def try_to_rotate(self):
        await trio.sleep(self.random.uniform(0, 20))
        with suppress(OperatorError), trio.move_on_after(self.random.uniform(0, 60)):
            await self.rotate(self.random.choice("abc"))


@pytest.mark.sample(seeds=[100])
@pytest.mark.parametrize("seeds", [100, 4000])
async def test_a_repeat_completes_whatever_happened_before(monkeypatch, autojump_clock, seeds):
    for seed in range(seeds):
        nodes = Nodes(monkeypatch, seed)
        async with trio.open_nursery() as nursery:
            for _ in range(3):
                nursery.start_soon(nodes.try_to_rotate)
        earlier = {secret for one in nodes.clusters.values() for secret in one.all_secrets}
        nodes.loss = 0
        for name in "abc":
            with suppress(OperatorError):  # it says to run the command on another node
                await nodes.rotate(name)
                break
        (cluster,) = set(nodes.clusters.values())
        assert not cluster.is_rotating
        assert cluster.token_secret not in earlier


def test_a_node_never_gives_up_a_secret_that_it_has_used():
    assert adopt(advance(FIRST), RETIRED) == RETIRED
    for other in (FIRST, advance(FIRST, 6)):
        with pytest.raises(OperatorError, match="lacks"):
            adopt(SWITCHED, other)
    with pytest.raises(OperatorError, match="another rotation"):
        take_step(SWITCHED, describe_step(advance(FIRST, 3)))


def test_fetched_keys_replace_only_master_keys_that_never_encrypted():
    mine, other = (2, "aa" * 32), (2, "bb" * 32)
    newer = activate_secret(RETIRED, other)
    erased = retire_secrets(newer, 2)
    assert adopt(newer, erased) == erased
    assert adopt(FIRST, erased) == newer  # restored from an old backup, it encrypted with version 1
    for fetched in (RETIRED, newer):
        assert adopt(add_secret(FIRST, mine), fetched) == fetched
        with pytest.raises(OperatorError, match="lacks"):
            adopt(activate_secret(FIRST, mine), fetched)
    for ours, theirs in permutations(("[1, {}]", "[2, {}]")):
        adopted = adopt(replace(FIRST, settings=ours), replace(RETIRED, settings=theirs))
        assert adopted.settings == "[2, {}]"


async def test_only_the_node_of_the_preview_gets_a_secret(tmp_path):
    async def send(fingerprint):
        peers = SimpleNamespace(known={"n": nodes})
        running = SimpleNamespace(node=SimpleNamespace(peers=peers))
        return await send_edit(running, ROTATION, describe_step(STAGED), ["n"], {"n": fingerprint})

    data = KeyFolder(tmp_path / "node").data
    own, other = SigningKey(WORLD, data), SigningKey(WORLD, tmp_path)
    with pytest.raises(ValueError, match="wrong"):
        signer_of(b"another key", own.sign(b"a key"))
    async with pair(simulated_world(0), delivery_handlers(WORLD, data)) as nodes:
        await nodes.peer.meet(60)
        assert "fingerprint has changed" in (await send(other.fingerprint))["n"]
        assert read_cluster(WORLD.disk, data) == FIRST
        assert await send(own.fingerprint) == {}
        assert read_cluster(WORLD.disk, data) == STAGED


def test_what_must_last_survives(tmp_path):
    oldest = {name: getattr(FIRST, name) for name in ("cluster_id", "hash_salt", "token_secret")}
    (tmp_path / "cluster.json").write_text(json.dumps({"format_version": 1, **oldest}))
    exclude_older_releases(WORLD.disk, tmp_path, "a reason")
    update_cluster(WORLD.disk, tmp_path, lambda cluster: advance(cluster, 6))
    assert read_cluster(WORLD.disk, tmp_path).encryption_secrets == (FIRST.token_secret,)
    assert excludes_older_releases(WORLD.disk, tmp_path)
    assert secret_of(tmp_path, WORLD).hex() == FIRST.token_secret


def test_a_retired_secret_opens_only_old_stored_data(tmp_path):
    folder = KeyFolder(tmp_path)
    ours, former = (
        Sealer(one, "c", WORLD.random) for one in (folder.secret, Versions.of(FIRST).current)
    )
    old = ours.seal(b"old", b"")
    folder.enter(SWITCHED)
    assert ours.open_credential(old, b"") == b"old"
    folder.enter(RETIRED)
    assert ours.open(old, b"") == b"old"
    with pytest.raises(UnsealError):
        ours.open_credential(old, b"")
    with pytest.raises(UnsealError):
        former.open(ours.seal(b"new", b""), b"")


def test_certificates_of_neighbouring_steps_connect(tmp_path):
    for steps in (*pairwise((FIRST, STAGED, SWITCHED, RETIRED)), (FIRST, RETIRED)):
        one, two = map(start, (tmp_path / "one", tmp_path / "two"), steps)
        assert reaches(one, two) == reaches(two, one) == (steps != (FIRST, RETIRED))


@pytest.mark.parametrize("rotating", [(0, 1), (1, 0), (0,), (1,)])
async def test_a_connection_lasts_only_if_both_sides_rotate(tmp_path, autojump_clock, rotating):
    folders = KeyFolder(tmp_path / "caller"), KeyFolder(tmp_path / "server")
    ours, theirs = (identity(key=Derived(one.secret, handshake_key)) for one in folders)
    async with pair(simulated_world(0), ours=ours, theirs=theirs) as nodes:
        await nodes.peer.meet(5)
        connection = nodes.peer.ready
        for step in (STAGED, SWITCHED, RETIRED):
            for side in rotating:
                folders[side].enter(step)
                await trio.sleep(2)
        assert connection.is_open == nodes.peer.is_up == (len(rotating) == 2)


async def test_the_bus_disconnects_retired_credentials(tmp_path, autojump_clock):
    folder, world, connected = KeyFolder(tmp_path), simulated_world(0), set()
    old, new = (issue(version, "net", "h") for version in Versions.of(RETIRED).known)

    async def serve(peer):
        connected.add(peer.credential)
        try:
            await welcome(peer.wire)
            await trio.sleep_forever()
        finally:
            connected.remove(peer.credential)

    async def connect(credential):
        await greet(Wire(await world.network.connect("/bus")), credential, world.random)

    async with trio.open_nursery() as nursery:
        entrance = Entrance(world, folder.secret, ["net"], serve)
        nursery.start_soon(entrance.serve, await world.network.listen("/bus"))
        folder.enter(STAGED)
        await connect(old)
        await connect(new)
        folder.enter(RETIRED)
        await trio.sleep(2)
        assert connected == {new}
        with pytest.raises(HandshakeError):
            await connect(old)
        nursery.cancel_scope.cancel()
