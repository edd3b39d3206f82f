"""A disk that returns after its replacement got the vote is refused, and no other disk is."""

import json
from contextlib import closing
from itertools import permutations
from types import SimpleNamespace

import pytest

from atoll.cluster import write_cluster
from atoll.errors import OperatorError
from atoll.world import real_world
from atoll.world.simulated import simulated_world
from storage.data_folder import StorageFolder
from storage.device.folder import DeviceFolder
from storage.node.peers import Known, Peers
from storage.placement.disk_history import DISKS_PER_DEVICE_MAX, DiskHistory
from storage.placement.epochs import Epochs
from storage.placement.node_file import NodeIdentity
from storage.placement.rollback import SUPERSEDED, CommitHistory, parse_history
from storage.rpc.remote import RemoteReplica
from storage.rpc.settings import RpcSettings
from storage.salvage.salvage import salvage_device
from storage.simulation.cluster import IDENTITY
from storage.simulation.faults import DATA
from tests.storage.node.test_peers import OTHER, OWN, rings_of
from tests.storage.placement.test_past import (
    MAP_SIZE_BYTES,
    ONE_OF_SEVERAL,
    RINGS,
    devices_of,
    write,
)

REPLACED = b'ATOLLDH1{"1": {"old": true, "new": false}}'


class Bay:
    """A node whose only device is one of several named disks."""

    def __init__(self, root):
        self.world, self.data = real_world(), StorageFolder(root)
        self.folder = DeviceFolder(self.world.disk, self.data.device(0))
        self.ids, self._mounted = {}, None

    def mount(self, name):
        if self._mounted:
            self.folder.root.rename(self.data.root / self._mounted)
        self._mounted = name
        if name in self.ids:
            (self.data.root / name).rename(self.folder.root)
            return
        self.folder.format(
            self.world, IDENTITY.cluster_id, 0, MAP_SIZE_BYTES, is_filled=not self.ids
        )
        write(self.folder, 2)
        self.ids[name] = self.folder.read().device_id

    async def accepts(self, name, *, fill=False):
        self.mount(name)
        with closing(await devices_of(self.data, ONE_OF_SEVERAL)) as devices:
            if fill:
                await devices.give_vote(0, devices.by_number[0].device_id, RINGS)
            devices._past.save([0])
            return 0 in devices.by_number


@pytest.fixture
async def bay(tmp_path):
    bay = Bay(tmp_path)
    assert await bay.accepts("old")
    return bay


async def test_only_the_last_disk_that_got_a_vote_is_accepted(bay):
    assert await bay.accepts("new", fill=True)
    line = "ATOLLSU1 {new} {old}\n".format(**bay.ids)
    assert (bay.folder.root / "supersedes").read_text() == line
    assert await bay.accepts("newest", fill=True)
    for name in ("old", "new"):
        index = (bay.data.root / name / "index/data.mdb").read_bytes()
        assert not await bay.accepts(name)
        assert SUPERSEDED in bay.folder.failure()
        assert (bay.folder.root / "index/data.mdb").read_bytes() == index
    assert await bay.accepts("newest")
    assert parse_history(json.loads(bay.data.past.read_text()))[0][0] == bay.ids["newest"]


async def test_a_replacement_without_a_vote_supersedes_nothing(bay, monkeypatch):
    assert await bay.accepts("new")
    with monkeypatch.context() as patch:  # a crash before the last step
        patch.setattr(DeviceFolder, "_update", lambda *_: None)
        bay.folder.set_filled(bay.ids.values())
    assert await bay.accepts("new")
    assert await bay.accepts("old", fill=True)  # as by `cluster recover`
    assert await bay.accepts("new", fill=True)
    assert not await bay.accepts("old")


async def test_the_new_disk_restores_a_lost_history(bay):
    assert await bay.accepts("new", fill=True)
    bay.data.past.unlink()
    assert await bay.accepts("new")
    assert not await bay.accepts("old")


async def test_a_restored_cluster_forgets_later_replacements(bay):
    assert await bay.accepts("new", fill=True)
    (bay.folder.root / "supersedes").rename(bay.data.root / "old/supersedes")  # restored in place
    bay.data.past.unlink()
    for _ in range(2):
        assert await bay.accepts("old")


async def test_a_salvaged_disk_is_accepted_unless_it_is_superseded(bay):
    assert await bay.accepts("new", fill=True)
    bay.folder.renew(bay.world, is_filled=False)
    assert await bay.accepts("new", fill=True)
    assert await bay.accepts("new")
    bay.mount("old")
    write_cluster(bay.world.disk, bay.data.root, IDENTITY)
    with pytest.raises(OperatorError, match="is outdated"):
        salvage_device(bay.world, bay.data.root, 0)


async def test_a_late_refusal_does_not_mark_the_disk_that_is_mounted_now(bay):
    assert await bay.accepts("new")
    bay.mount("old")
    with closing(await devices_of(bay.data, ONE_OF_SEVERAL)) as devices:
        bay.mount("new")
        devices._past.disks.add(0, {bay.ids["old"]: True})
        devices.look_back()
        assert SUPERSEDED in devices.by_number[0].replica.failed
    assert bay.folder.failure() is None


@pytest.mark.parametrize(
    "answers", list(permutations([("old", b""), ("new", b""), ("new", REPLACED)]))
)
async def test_a_peer_refuses_only_the_old_disk_whatever_the_order_of_answers(answers):
    world, replicas = simulated_world(0), {}
    node, past = NodeIdentity("00" * 16, 0, OWN), CommitHistory(world.disk, DATA.past)
    peers = Peers(world, IDENTITY, node, replicas, RpcSettings(), Epochs(), past=past)
    peers.follow(rings_of(1))
    known = Known(SimpleNamespace(ready=None))

    async def uses(device_id, data=b""):
        async def probe(*_):
            value = {1: (device_id, 5)}, 1, world.clock.wall_ns(), 0, {}
            return SimpleNamespace(value=value, data=data)

        known.peer.probe = probe
        await peers._look(OTHER, known)
        return isinstance(replicas[1], RemoteReplica)

    for answer in answers:
        await uses(*answer)
    assert not await uses("old")
    assert await uses("new")


def test_the_format_is_stable():
    history = DiskHistory()
    history.merge(REPLACED)
    assert (history.dump([0, 1]), history.dump([0])) == (REPLACED, b"")


@pytest.mark.parametrize("text", ["{}", "ATOLLDH1[]", 'ATOLLDH1{"0": 1}', 'ATOLLDH1{"0": ["a"]}'])
async def test_a_damaged_history_refuses_no_disk(bay, text):
    bay.data.past.with_suffix(".disks").write_text(text)
    assert await bay.accepts("old")


def test_the_first_and_the_latest_disks_are_remembered():
    history, dumps, half = DiskHistory(), [], DISKS_PER_DEVICE_MAX // 2
    ids = [str(count) for count in range(100)]
    for device_id in ids:
        history.add(0, {device_id: True})
        dumps.append(history.dump([0]))
    for dump in reversed(dumps):
        history.merge(dump)
    assert history.ids(0) == ids[:half] + ids[-half:]
