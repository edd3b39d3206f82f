"""An index on another disk is found, moved, and never replaced by an empty or foreign one."""

import shutil
from contextlib import closing
from itertools import count
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from atoll.cluster import read_cluster
from atoll.errors import OperatorError, RefusedError
from atoll.feature_record import activate_all
from atoll.world import DiskError, FileFeature
from storage.administration.salvage_cli import device_group
from storage.device.folder import LOOKS_FAILED_MAX, DeviceFolder, FolderWatch
from storage.device.memory_index import MemoryIndex
from storage.fleet.devices import format_device
from storage.fleet.index_location import move_index
from storage.model.index import IndexFailedError
from storage.node.running import read_config
from storage.preflight import conditions
from storage.processes.bootstrap import prepare
from storage.writer import process
from storage.writer.writer import Writer
from tests.storage.salvage.test_salvage import BODIES, WORLD, damaged_device, empty_device, readable
from tests.storage.storage_samples import Samples

pytestmark = pytest.mark.slow


@pytest.fixture
def folders(tmp_path):
    for name in ("data", "ssd", "other"):
        (tmp_path / name).mkdir()
    return tmp_path / "data", tmp_path / "ssd", tmp_path / "other"


def create(data, count, *parents):
    text = f"[device]\ncount = {count}\nindex_folders = {list(map(str, parents))}"
    (data / "atoll.toml").write_text(text)
    prepare(read_config(data), data, WORLD)
    return [DeviceFolder(WORLD.disk, data / f"devices/d{number}") for number in range(count)]


def run(data, *words):
    return CliRunner().invoke(device_group, [*words, "--data", str(data)])


def opened(device):
    return closing(device.open_index(device.read(), writable=True))


def test_new_devices_share_the_folders_and_fail_with_them(folders):
    data, ssd, other = folders
    with pytest.raises(RefusedError, match="mount the disk"):
        create(data, 4, ssd / "unmounted")
    devices = create(data, 4, ssd, other)
    assert [one.index_link.resolve().parent for one in devices] == [ssd, other] * 2
    watch = FolderWatch(devices[0], devices[0].read().device_id, MemoryIndex())
    ssd.rename(data / "unmounted")
    ssd.mkdir()
    with pytest.raises(RefusedError, match="index is missing"):
        opened(devices[0])
    assert not any(ssd.iterdir())
    assert [watch.look() for _ in range(LOOKS_FAILED_MAX)][-1]
    required = [one for one in conditions(WORLD.disk, data) if one.is_required]
    assert [bool(one.check()) for one in required] == [True, False] * 2
    (data / "unmounted").rename(ssd)
    assert watch.look() is None
    devices[1].index_link.rename(devices[0].index_link)
    with pytest.raises(RefusedError, match="another index"):
        opened(devices[0])


@pytest.mark.parametrize(("is_lost", "error"), [(True, RefusedError), (False, IndexFailedError)])
async def test_a_failed_commit_is_no_crash_if_the_disk_is_lost(
    folders, monkeypatch, is_lost, error
):
    data, ssd, _ = folders
    create(data, 1, ssd)

    async def fail(context, folder, index, *_):
        index.close()
        if is_lost:
            ssd.rename(data / "unmounted")
        raise IndexFailedError

    monkeypatch.setattr(process, "_serve", fail)
    with pytest.RaisesGroup(error, allow_unwrapped=True):
        await process.main(SimpleNamespace(data=data, world=WORLD, index=0, last_exit_code=0))


def test_a_replacement_keeps_the_folder_only_if_it_is_mounted(folders):
    data, ssd, other = folders
    (device,) = create(data, 1, ssd)
    (data / "atoll.toml").unlink()
    node = SimpleNamespace(cluster=read_cluster(WORLD.disk, data))
    running = SimpleNamespace(node=node, data=data, world=WORLD, config=read_config(data))
    device.root.rename(data / "first")
    format_device(running, 0, is_filled=False)
    assert list(ssd.iterdir()) == [device.index_link.resolve()]
    device.root.rename(data / "second")
    device.index_link.resolve().rename(data / "lost")
    with pytest.raises(OperatorError, match="give --index-folder"):
        format_device(running, 0, is_filled=False)
    format_device(running, 0, other, is_filled=False)
    assert (device.index_link.resolve().parent, device.failure()) == (other, None)


def test_a_move_may_fail_at_any_step(folders, monkeypatch, tmp_path):
    data, ssd, other = folders
    (device,) = create(data, 1)
    steps_left, written = 0, b"first"
    with opened(device) as index, index.batch() as batch:
        batch.put("rows", b"key", written)

    def sync_folder(_, folder):
        nonlocal steps_left
        steps_left -= 1
        if steps_left == 0:
            raise DiskError("sync", folder, "injected")

    monkeypatch.setattr(type(WORLD.disk), "sync_folder", sync_folder)
    for parent in (ssd, other, None):
        for step in count(1):
            steps_left = step
            try:
                location = move_index(WORLD, data, 0, parent, 0)
                break
            except OperatorError:
                with opened(device) as index, index.batch() as batch:
                    assert batch.get("rows", b"key") == written
                    written += b"."
                    batch.put("rows", b"key", written)
        assert step > 2
        assert location.is_relative_to(parent or device.root)
        assert device.index_folder(device.read()).resolve() == location
        assert [one.parent for one in tmp_path.rglob("data.mdb")] == [location]
    assert "index_id" not in (device.root / "device.json").read_text()


def test_no_index_moves_to_a_file_system_that_its_device_would_refuse(folders, monkeypatch):
    data, ssd, _ = folders
    (device,) = create(data, 1)

    def missing_features(_, path):
        return {FileFeature.DELETED_FILES: "gone"} if path.is_relative_to(ssd) else {}

    monkeypatch.setattr(type(WORLD.disk), "missing_features", missing_features)
    with pytest.raises(OperatorError, match="its file system lacks reading open files"):
        move_index(WORLD, data, 0, ssd, 0)
    assert (device.read().index_id, list(ssd.iterdir())) == ("", [])


def test_salvage_and_the_upgrade_gate(folders):
    data, ssd, _ = folders
    device = damaged_device(data, "data.mdb", b"<body 2>")
    (data / "features.json").write_text('{"format_version": 1, "active": [], "detected": []}')
    with pytest.raises(OperatorError, match="atoll upgrade finish"):
        move_index(WORLD, data, 0, ssd, 0)
    activate_all(WORLD.disk, data)
    assert run(data, "move-index", "0", str(ssd)).exit_code == 0
    assert run(data, "salvage", "0").exit_code == 3
    assert readable(device).keys() == BODIES.keys() - {"name-2"}
    assert (device.index_link / "salvage/1/index/data.mdb").exists()
    assert not list(device.root.rglob("data.mdb"))


def test_an_old_copy_is_refused_and_salvage_keeps_the_newer_payloads(folders):
    data, ssd, other = folders
    device, samples = empty_device(data, f'device.index_folders = ["{ssd}"]'), Samples()
    for name in ("old", "new"):
        shutil.copytree(ssd, other, dirs_exist_ok=True)
        with opened(device) as index:
            writer = Writer(index, device.payloads, reclaim_age_s=3600, reserve_bytes=0)
            writer.appender.is_active = True
            if name == "old":
                writer.apply([[samples.account()], [samples.container()]])
            writer.apply([samples.put(name, name.encode() * 5000)])
            writer.appender.close()
            device.record_commits(device.read().device_id, index.commits())
    shutil.copytree(other, ssd, dirs_exist_ok=True)
    for writable in (False, True):
        with pytest.raises(RefusedError, match="outdated"):
            device.open_index(device.read(), writable=writable)
    with pytest.raises(RefusedError, match="outdated"):
        move_index(WORLD, data, 0, None, 0)
    assert run(data, "salvage", "0").exit_code == 3
    (kept,) = (device.root / "salvage/1/payloads").iterdir()
    assert kept.read_bytes().startswith(b"new" * 5000)
    device.open_index(device.read()).close()
