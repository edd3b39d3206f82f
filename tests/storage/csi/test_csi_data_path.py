"""What a pod writes is what the volume stores, or else the volume is refused."""

import os
import shutil
import subprocess
from hashlib import sha256
from pathlib import Path

import grpc
import pytest
import trio

from atoll.world import real_world
from storage.volume.client import VolumeClient
from tests.cloud.volume_commands import run, volume
from tests.conformance import faulty_fuse
from tests.conformance.blocks import Blocks
from tests.conformance.store import Store
from tests.storage.csi.driver import BLOCK, FILES, MIB, running_driver, running_store

pytestmark = pytest.mark.sandbox
EXT4 = FILES | {"mount": {"fs_type": "ext4"}}


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    with running_store(tmp_path_factory.mktemp("csi")) as cloud:
        yield cloud


@pytest.fixture(scope="module")
def host(store):
    with running_driver(store.folder.root.parent, [store.port], 1) as (host,):
        yield host
    assert not list(Path("/run").glob("host*/boot-*/*"))


def exported(store, name, folder):
    """Return a volume's image, which the store writes without NBD, FUSE or a loop device."""
    Store(store).drop_caches()
    volume(store, "--pool", "k8s", "export", name, str(image := folder / f"{name}.raw"))
    return image


def test_a_raw_device_stores_every_block(host, store, tmp_path):
    blocks = Blocks(seed=1)
    host.create("raw", blocks.size_bytes)
    blocks.write(host.mount("raw", BLOCK))
    host.unmount("raw")
    blocks.check(exported(store, "raw", tmp_path))
    blocks.check(host.mount("raw", BLOCK))
    host.unmount("raw")


def test_a_file_system_stores_every_block(host, store, tmp_path):
    direct, cached = Blocks(seed=2), Blocks(seed=3, size_bytes=16 * MIB)
    host.create("files", 128 * MIB)
    path = host.mount("files", EXT4)
    direct.write(path / "direct")
    cached.write(path / "cached", "--direct=0")
    host.unmount("files")
    image = exported(store, "files", tmp_path)
    run("e2fsck", "-fn", str(image))
    for name, blocks in (("direct", direct), ("cached", cached)):
        run("debugfs", "-R", f"dump {name} {tmp_path / name}", str(image))
        blocks.check(tmp_path / name)


def test_a_read_only_mount_keeps_its_restrictions(host):
    restrictions = os.ST_NOEXEC | os.ST_NOSUID | os.ST_NODEV | os.ST_NOATIME
    capability = FILES | {"mount": {"mount_flags": ["noexec", "nosuid,nodev", "noatime"]}}
    host.create("restricted", 16 * MIB)
    for is_read_only in (False, True):
        flags = os.statvfs(host.mount("restricted", capability, readonly=is_read_only)).f_flag
        host.unmount("restricted")
        assert flags & (restrictions | os.ST_RDONLY) == restrictions | is_read_only


def test_no_command_line_shows_the_secret_export_name(host, store):
    host.create("secret", 4 * MIB)
    host.mount("secret", BLOCK)
    client = VolumeClient(real_world().network, store.storage.root, "k8s")
    (attachment,) = trio.run(client.get, "secret").attachments
    commands = run("ps", "-ewwo", "args")
    host.unmount("secret")
    assert "nbdfuse" in commands
    assert attachment.export.rpartition(":")[2] not in commands


@pytest.mark.parametrize(("fs_type", "program"), [("ext4", "resize2fs"), ("xfs", "xfs_growfs")])
def test_a_file_system_grows_only_with_its_volume(host, tmp_path, monkeypatch, fs_type, program):
    if not shutil.which(program):
        pytest.skip(f"{program} is not installed")
    (tmp_path / program).write_text(f"#!/bin/sh\ntouch {tmp_path}/called\n")
    (tmp_path / program).chmod(0o755)
    with monkeypatch.context() as patch:
        patch.setenv("PATH", str(tmp_path), prepend=":")
        host.node.stop()
        host.node.start()
    host.create(fs_type)
    try:
        for _ in range(2):
            host.mount(fs_type, FILES | {"mount": {"fs_type": fs_type}})
        assert not (tmp_path / "called").exists()
        host.expand(fs_type, 400 * MIB)
        assert (tmp_path / "called").exists()
    finally:
        (tmp_path / program).unlink()
        host.unmount(fs_type)


def test_a_failed_stage_leaves_nothing(host):
    host.create("refused", 16 * MIB)
    with pytest.raises(grpc.RpcError, match="mount failed"):
        host.mount("refused", FILES | {"mount": {"mount_flags": ["no-such-flag"]}})
    # The kubelet does not unstage a volume whose staging has failed.
    assert "/refused/" not in run("losetup", "--list")
    assert not list(host.folder.glob("boot-*/refused"))


def test_a_device_grows_under_writes_and_discards_exactly(host, store, tmp_path):
    blocks = Blocks(seed=4, size_bytes=16 * MIB)
    host.create("grown", blocks.size_bytes)
    path = host.mount("grown", BLOCK)
    with subprocess.Popen(blocks.command(path, "--rate=8m"), stdout=subprocess.DEVNULL) as writer:
        for size_bytes in (20 * MIB, 24 * MIB):
            host.expand("grown", size_bytes)
            assert host.usage("grown").total == size_bytes
        assert writer.poll() is None
    assert writer.returncode == 0
    expected = bytearray(blocks.data + blocks.data[: 8 * MIB])
    with path.open("r+b", buffering=0) as device:
        os.pwrite(device.fileno(), expected[16 * MIB :], 16 * MIB)
        os.fsync(device.fileno())
        with pytest.raises(OSError, match="No space left"):
            os.pwrite(device.fileno(), b"beyond the end", 24 * MIB)
    length = MIB + 1024
    for start, command in (
        (1 * MIB + 512, "blkdiscard --force"),
        (3 * MIB + 512, "fallocate --punch-hole"),
        (5 * MIB + 512, "fallocate --zero-range"),
    ):
        run(*command.split(), f"--offset={start}", f"--length={length}", str(path))
        expected[start : start + length] = bytes(length)
    host.unmount("grown")
    assert (
        sha256(exported(store, "grown", tmp_path).read_bytes()).digest()
        == sha256(expected).digest()
    )


def test_a_connector_that_stores_wrong_data_serves_nothing(host, tmp_path, monkeypatch):
    host.create("protected", 16 * MIB)
    faulty_fuse.install(tmp_path, monkeypatch)
    host.connector.stop()
    host.connector.start()
    try:
        for capability in (BLOCK, FILES):
            with pytest.raises(grpc.RpcError, match=faulty_fuse.REFUSAL) as refusal:
                host.mount("protected", capability)
            assert refusal.value.code() is grpc.StatusCode.FAILED_PRECONDITION
            (tmp_path / "nbdfuse").unlink(missing_ok=True)  # a second proof would pass
        assert not list(host.folder.glob("boot-*/protected"))
    finally:
        monkeypatch.undo()
        host.connector.stop()
        host.connector.start()
    host.unmount("protected")
