"""`atoll durability` and `atoll fsck` exit as their documentation says."""

import json
import shutil
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from atoll.config import Config
from atoll.world import real_world
from storage.administration.durability_cli import durability, fsck
from storage.data_folder import StorageFolder
from storage.device.folder import DeviceFolder
from storage.ledger.fsck import Findings, Fsck
from storage.model.index import IndexFailedError, IndexFullError
from storage.processes.bootstrap import prepare
from storage.writer.writer import Writer
from tests.storage.storage_samples import Samples

VANISHED = Mock(side_effect=IndexFailedError("No such device"))


def make_store(data: Path, devices: int, replicas: int) -> None:
    world, folder = real_world(), StorageFolder(data)
    settings = {"device": {"count": devices}, "placement": {"replicas": replicas}}
    prepare(Config(settings), data, world)
    for number in range(devices):
        device = DeviceFolder(world.disk, folder.device(number))
        device.open_index(device.read(), writable=True).close()


@pytest.mark.sample(command=[durability])
@pytest.mark.parametrize("command", [durability, fsck])
@pytest.mark.parametrize("is_unmounted", [False, True])
@pytest.mark.parametrize(("devices", "replicas", "exit_code"), [(1, 1, 3), (2, 1, 3), (2, 2, 0)])
def test_a_partition_without_a_readable_device_is_not_healthy(
    command,
    is_unmounted: bool,
    devices: int,
    replicas: int,
    exit_code: int,
    tmp_path: Path,
    monkeypatch,
) -> None:
    monkeypatch.setattr("storage.node.running.keep_quiet", lambda _: None)  # logs are global
    make_store(tmp_path, devices, replicas)
    words = ["--data", str(tmp_path), "--json"]
    assert CliRunner().invoke(command, words).exit_code == 0
    device = StorageFolder(tmp_path).device(0)
    if is_unmounted:
        shutil.rmtree(device)
    else:
        DeviceFolder(real_world().disk, device).fail("injected")
    result = CliRunner().invoke(command, words)
    report = json.loads(result.stdout)
    assert (result.exit_code, report["silent"]) == (exit_code, [0])
    assert bool(report["unreadable"]) == bool(report["short"]) == bool(exit_code)


def test_fsck_fails_if_a_tier_object_is_missing(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("storage.node.running.keep_quiet", lambda _: None)
    make_store(tmp_path, 1, 1)
    monkeypatch.setattr(Fsck, "run", lambda _: Findings(dangling=1, dangling_names=["a/b/c"]))
    result = CliRunner().invoke(fsck, ["--data", str(tmp_path), "--json"])
    assert (result.exit_code, json.loads(result.stdout)["dangling"]) == (3, 1)
    assert "'a/b/c' is lost" in result.stderr


@pytest.mark.parametrize("step", ["_count_objects", "_judge"])
def test_fsck_reports_an_index_that_vanishes_while_it_runs(tmp_path, monkeypatch, step) -> None:
    monkeypatch.setattr("storage.node.running.keep_quiet", lambda _: None)
    make_store(tmp_path, 2, 2)
    for number in range(2):
        device = DeviceFolder(real_world().disk, StorageFolder(tmp_path).device(number))
        with closing(device.open_index(device.read(), writable=True)) as index:
            writer = Writer(index, device.payloads, reclaim_age_s=3600, reserve_bytes=0)
            samples = Samples()
            writer.apply([[samples.account()], [samples.container()], samples.put("o", b"x" * 999)])
    assert CliRunner().invoke(fsck, ["--data", str(tmp_path)]).exit_code == 0
    original = getattr(Fsck, step)

    def vanish(self, *arguments):
        if 0 in self._devices:
            monkeypatch.setattr(self._devices[0].index, "_acquire", VANISHED)
        return original(self, *arguments)

    monkeypatch.setattr(Fsck, step, vanish)
    result = CliRunner().invoke(fsck, ["--data", str(tmp_path)], catch_exceptions=False)
    assert result.exit_code == 1
    assert [line for line in result.output.splitlines() if line.startswith("device")] == [
        "device 0 cannot be read: its index failed: No such device"
    ]
    assert "0 payloads damaged" in result.output


def test_fsck_fails_if_an_index_vanishes_although_no_copy_is_missing(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr("storage.node.running.keep_quiet", lambda _: None)
    make_store(tmp_path, 2, 2)
    run = Fsck.run

    def vanish(self):
        monkeypatch.setattr(self._devices[0].index, "_acquire", VANISHED)
        return run(self)

    monkeypatch.setattr(Fsck, "run", vanish)
    result = CliRunner().invoke(fsck, ["--data", str(tmp_path), "--json"], catch_exceptions=False)
    assert (result.exit_code, json.loads(result.stdout)["silent"]) == (1, [0])


def test_fsck_names_a_device_without_space_to_replay_its_journal(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr("storage.node.running.keep_quiet", lambda _: None)
    make_store(tmp_path, 2, 2)
    open_index = DeviceFolder.open_index

    def refuse_the_first(folder, description):
        if folder.root.name == "d0":
            raise IndexFullError("No space left on device")
        return open_index(folder, description)

    monkeypatch.setattr(DeviceFolder, "open_index", refuse_the_first)
    result = CliRunner().invoke(fsck, ["--data", str(tmp_path)], catch_exceptions=False)
    assert "device 0 cannot be read: No space left" in result.output
