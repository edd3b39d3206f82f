"""`atoll durability` and `atoll fsck` exit as their documentation says."""

import json
import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner

from atoll.config import Config
from atoll.world import real_world
from storage.data_folder import StorageFolder
from storage.device.folder import DeviceFolder
from storage.durability_cli import durability, fsck
from storage.ledger.fsck import Findings, Fsck
from storage.processes.bootstrap import prepare


def make_store(data: Path, devices: int, replicas: int) -> None:
    world, folder = real_world(), StorageFolder(data)
    settings = {"device": {"count": devices}, "placement": {"replicas": replicas}}
    prepare(Config(settings), data, world)
    for number in range(devices):
        device = DeviceFolder(world.disk, folder.device(number))
        device.open_index(device.read(), writable=True).close()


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
