"""Salvage keeps what is intact, names what is lost, and survives being interrupted."""

import shutil
from contextlib import closing
from itertools import count

import pytest
from click.testing import CliRunner

from atoll.cluster import read_cluster, write_cluster
from atoll.errors import RefusedError
from atoll.world import real_world
from storage.administration.salvage_cli import device_group
from storage.auditor.range_audit import read_range
from storage.device.comparison import range_of
from storage.device.folder import DeviceFolder
from storage.model.index import lookup
from storage.model.object import object_prefix
from storage.model.versions import newest
from storage.node.running import read_config
from storage.processes.bootstrap import prepare
from storage.salvage import salvage
from storage.writer.writer import Writer
from tests.storage.storage_samples import CONTAINER_ID, Samples

WORLD = real_world()
BODIES = {f"name-{number}": f"<body {number}>".encode() * 150 for number in range(6)}


def empty_device(data, settings=""):
    """Create a node whose hashes are those of `Samples`."""
    (data / "atoll.toml").write_text(settings)
    prepare(read_config(data), data, WORLD)
    cluster = read_cluster(WORLD.disk, data)
    fields = cluster.cluster_id, bytes(range(32)).hex(), cluster.token_secret
    write_cluster(WORLD.disk, data, type(cluster)(*fields, cluster.encryption_secrets))
    return DeviceFolder(WORLD.disk, data / "devices/d0")


def damaged_device(data, file, needle, settings=""):
    """Return a device with a bit flipped wherever a file of its index has the needle."""
    device, samples = empty_device(data, settings), Samples()
    with closing(device.open_index(device.read(), writable=True)) as index:
        writer = Writer(index, device.payloads, reclaim_age_s=3600, reserve_bytes=0)
        writer.apply([[samples.account()], [samples.container()], samples.put("name-2", b"old")])
        for name, body in BODIES.items():
            writer.apply([samples.put(name, body)])
        shutil.copytree(device.root / "index", data / "crashed")
    if file == "journal":
        shutil.copytree(data / "crashed", device.root / "index", dirs_exist_ok=True)
    path = device.root / "index" / file
    assert needle in path.read_bytes()
    path.write_bytes(path.read_bytes().replace(needle, needle[:-1] + bytes([needle[-1] ^ 1])))
    return device


def readable(device):
    found = {}
    description = device.check(device.read().cluster_id, 0)
    with closing(device.open_index(description)) as index, index.snapshot() as view:
        for name in BODIES:
            name_hash = Samples.name_hash(name)
            assert read_range(view, 0, range_of(name_hash))[2:] == (0, "")
            record = newest(view, object_prefix(0, name_hash))
            if record and (body := lookup(view, "inline", record.payload_id)):
                found[name] = body
    return found


@pytest.mark.parametrize("file", ["journal", "data.mdb"])
@pytest.mark.parametrize("needle", [b"<body 2>", b"\xa1c\xa6name-2"], ids=["payload", "record"])
def test_damage_costs_one_object_and_never_shows_its_predecessor(tmp_path, file, needle):
    device = damaged_device(tmp_path, file, needle)
    original = (device.root / "index" / file).read_bytes()
    done = CliRunner().invoke(device_group, ["salvage", "0", "--data", str(tmp_path)])
    assert [one for one in done.output.splitlines() if one.startswith("lost")] == [
        "lost    AUTH_a/c/name-2"
    ], done.exception
    assert done.exit_code == 3
    assert readable(device) == {name: body for name, body in BODIES.items() if name != "name-2"}
    assert (device.root / "salvage/1/index" / file).read_bytes() == original
    assert device.is_filled()
    assert salvage.salvage_device(WORLD, tmp_path, 0) is None


def test_a_device_with_peers_loses_its_vote(tmp_path):
    device = damaged_device(
        tmp_path, "journal", b"<body 2>", "[device]\ncount = 3\n[placement]\nreplicas = 3\n"
    )
    before = device.read()
    salvage.salvage_device(WORLD, tmp_path, 0)
    assert not device.is_filled()
    assert device.read().device_id != before.device_id


@pytest.mark.parametrize("moves", range(3))
def test_an_interrupted_salvage_resumes(tmp_path, monkeypatch, moves):
    device = damaged_device(tmp_path, "journal", b"<body 2>")
    calls, move = count(), salvage._move

    def move_or_die(*arguments):
        if next(calls) == moves:
            raise InterruptedError
        move(*arguments)

    monkeypatch.setattr(salvage, "_move", move_or_die)
    with pytest.raises(InterruptedError):
        salvage.salvage_device(WORLD, tmp_path, 0)
    if moves < 2:
        with pytest.raises(RefusedError, match="atoll device salvage 0"):
            readable(device)
    assert "name-2" in (salvage.salvage_device(WORLD, tmp_path, 0) / "report.txt").read_text()
    assert len(readable(device)) == len(BODIES) - 1


def test_a_lost_container_gets_its_rows_back_when_it_is_created_again(tmp_path):
    device = damaged_device(tmp_path, "data.mdb", b"\xa6AUTH_a\xa1c\xc4")
    report = (salvage.salvage_device(WORLD, tmp_path, 0) / "report.txt").read_text()
    assert report.count("its container is lost") == len(BODIES)
    with closing(device.open_index(device.read(), writable=True)) as index:
        writer = Writer(index, device.payloads, reclaim_age_s=3600, reserve_bytes=0)
        writer.apply([[Samples().container()]])
        with index.snapshot() as view:
            assert lookup(view, "counters", CONTAINER_ID)[1] == len(BODIES)
