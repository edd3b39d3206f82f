"""Lost keys are never replaced by new ones, and a backup brings them back."""

import shutil

import pytest
from click.testing import CliRunner

from atoll.cluster import read_cluster
from atoll.errors import OperatorError, RefusedError
from atoll.world import real_world
from storage.data_folder import StorageFolder
from storage.device.folder import DeviceFolder
from storage.fleet import key_backup
from storage.fleet.key_backup import Keys, back_up, backup_warning, decrypt, read_keys, restore
from storage.fleet.node_cli import cluster_group
from storage.node.founding import NewNode, found_cluster
from storage.node.running import read_config
from storage.placement.node_file import read_node
from storage.processes import bootstrap, local_cluster

WORLD = real_world()
GOLDEN = (
    "41544f4c4c4b4559010004cd072cd8be6f9f62ac4c09c28206e7e35594aa6b342f5d0a"
    "3a5e4842136967161eee7ba2f40fc09f4618f50456cadb152adf6c0698e3"
)


@pytest.fixture
def data(tmp_path, monkeypatch):
    monkeypatch.setattr(key_backup, "COST_LOG2", 4)
    data = tmp_path / "data"
    bootstrap.prepare(read_config(data), data, WORLD)
    return data


def lose_keys(data):
    shutil.rmtree(data / "rings")
    for name in ("cluster.json", "users.toml", "node.json"):
        (data / name).unlink(missing_ok=True)


@pytest.mark.parametrize("node", ["", "node-1"])
@pytest.mark.parametrize("prepare", [bootstrap.prepare, local_cluster.prepare])
def test_up_creates_no_cluster_beside_devices(tmp_path, prepare, node):
    DeviceFolder(WORLD.disk, tmp_path / node / "devices/d0").format(WORLD, "0" * 32, 0, 1 << 20)
    with pytest.raises(RefusedError, match="atoll cluster restore-keys"):
        prepare(read_config(tmp_path), tmp_path, WORLD)
    assert not (tmp_path / "cluster.json").exists()


def test_a_newly_mounted_disk_is_no_device(tmp_path):
    (tmp_path / "devices/d0/lost+found").mkdir(parents=True)
    bootstrap.prepare(read_config(tmp_path), tmp_path, WORLD)
    assert read_cluster(WORLD.disk, tmp_path)


def test_the_commands_restore_what_was_backed_up(data, tmp_path):
    keys, file = read_keys(WORLD.disk, data), tmp_path / "keys"

    def run(command, passphrase):
        (tmp_path / "passphrase").write_bytes(passphrase)
        options = ["--data", str(data), "--passphrase-file", str(tmp_path / "passphrase")]
        return CliRunner().invoke(cluster_group, [command, str(file), *options])

    assert run("backup-keys", b"secret\n").exit_code == 0
    assert read_cluster(WORLD.disk, data).hash_salt.encode() not in file.read_bytes()
    assert "exists" in str(run("backup-keys", b"secret").exception)
    lose_keys(data)
    assert "passphrase is wrong" in str(run("restore-keys", b"other").exception)
    assert run("restore-keys", b"\xef\xbb\xbfsecret\r\n").output.count("restored") == 3
    bootstrap.prepare(read_config(data), data, WORLD)
    assert read_keys(WORLD.disk, data) == keys
    (data / "users.toml").write_text("# newer")
    assert run("restore-keys", "secret\r\n".encode("utf-16")).output == "nothing is missing\n"
    assert (data / "users.toml").read_text() == "# newer"


def test_the_warning_lasts_until_the_current_keys_are_backed_up(data, tmp_path):
    with pytest.raises(OperatorError, match="inside the data folder"):
        back_up(WORLD, data, data / "keys", "secret")
    assert "no backup" in backup_warning(WORLD.disk, data)
    back_up(WORLD, data, tmp_path / "keys", "secret")
    assert backup_warning(WORLD.disk, data) is None
    (data / "users.toml").write_text("# changed")
    assert "changed" in backup_warning(WORLD.disk, data)


def test_a_backup_that_does_not_match_the_devices_is_refused(data, tmp_path):
    back_up(WORLD, data, tmp_path / "keys", "secret")
    cluster_id = read_cluster(WORLD.disk, data).cluster_id
    lose_keys(data)
    for owner, reason in ((cluster_id, "lack device 1"), ("0" * 32, "belongs to cluster")):
        DeviceFolder(WORLD.disk, data / "devices/d1").format(WORLD, owner, 1, 1 << 20)
        with pytest.raises(OperatorError, match=reason):
            restore(WORLD, data, tmp_path / "keys", "secret")
    assert not (data / "cluster.json").exists()


def test_a_node_of_a_cluster_does_not_come_back_as_a_standalone_one(tmp_path, monkeypatch):
    monkeypatch.setattr(key_backup, "COST_LOG2", 4)
    data, node = tmp_path / "data", NewNode(address="127.0.0.1:7000", listen="127.0.0.1:8080")
    found_cluster(WORLD, StorageFolder(data), read_config(data), node, ("3",), uses_tls=True)
    back_up(WORLD, data, tmp_path / "keys", "secret")
    lose_keys(data)
    restore(WORLD, data, tmp_path / "keys", "secret")
    assert read_node(WORLD.disk, data).address == node.address
    assert read_cluster(WORLD.disk, data).uses_tls


def test_format_version_1_is_read_and_any_change_is_refused():
    golden = bytes.fromhex(GOLDEN)
    assert decrypt(golden, "secret", WORLD.random) == Keys(b"c", b"u", b"r")
    for at in range(len(golden)):
        for changed in (golden[:at], golden[:at] + bytes([golden[at] ^ 128]) + golden[at + 1 :]):
            with pytest.raises(OperatorError):
                decrypt(changed, "secret", WORLD.random)
