"""Every path of `atoll volume` on one node."""

import subprocess

import pytest

from tests.cloud.running_cloud import ATOLL
from tests.cloud.volume_commands import ask, run
from tests.conformance.blocks import DEADLINE_S
from tests.conformance.store import FIRST, SECOND, evict, new_name, qemu_client
from tests.minio_server import minio_server
from tests.volume.test_offsite_cloud import Operator


@pytest.fixture(scope="module")
def layered(store):
    """A volume that holds SECOND, with a snapshot `first` of FIRST. No test changes it."""
    name = store.create()
    store.write(name, FIRST)
    ask(store.node, lambda client: client.snapshot(name, "first"))
    store.write(name, SECOND)
    return name


def pipe(store, *arguments, data=b""):
    """Run `atoll volume` between two pipes, and return its output."""
    command = [*ATOLL, "volume", *arguments, "--data", store.node.storage.root]
    done = subprocess.run(command, input=data, capture_output=True, timeout=DEADLINE_S, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_in_by_socket_and_out_by_tcp(store, layered):
    store.drop_caches()
    SECOND.check(store.attach(layered, is_read_only=True, is_remote=True).uri)


def test_in_by_tcp(store):
    name = store.create()
    with qemu_client(store.attach(name, is_remote=True)) as uri:
        FIRST.write(uri)
    store.check_socket(name, FIRST)


def test_snapshot(store, layered):
    store.drop_caches()
    (snapshot,) = ask(store.node, lambda client: client.get(layered)).snapshots
    FIRST.check(snapshot.uri)


@pytest.mark.long
def test_clone_flatten_and_revert(store, layered):
    name = new_name()
    ask(store.node, lambda client: client.clone(layered, name, snapshot="first"))
    ask(store.node, lambda client: client.snapshot(name, "before"))
    store.write(name, SECOND)
    store.check_export(name, SECOND)
    ask(store.node, lambda client: client.flatten(name))
    store.check_export(name, SECOND)
    ask(store.node, lambda client: client.revert(name, "before"))
    store.check_export(name, FIRST)


@pytest.mark.sample(kind=["raw"])
@pytest.mark.parametrize("kind", ["raw", "qcow2", "raw-stream", "qcow2-stream"])
def test_import(store, tmp_path, kind):
    name, image = new_name(), tmp_path / "image"
    image.write_bytes(FIRST.data)
    if kind.startswith("qcow2"):
        run("qemu-img", "convert", "-f", "raw", "-O", "qcow2", image, image := tmp_path / "qcow2")
    if kind.endswith("stream"):
        pipe(store, "import", name, "-", data=image.read_bytes())
    else:
        store.command("import", name, image)
    store.check_socket(name, FIRST)


@pytest.mark.sample(kind=["raw-stream"])
@pytest.mark.parametrize("kind", ["raw", "qcow2", "raw-stream", "qcow2-stream"])
def test_export(store, layered, tmp_path, kind):
    image, image_format = tmp_path / "image", kind.removesuffix("-stream")
    store.drop_caches()
    if kind.endswith("stream"):
        image.write_bytes(pipe(store, "export", layered, "-", "--format", image_format))
    else:
        store.command("export", layered, image, "--format", image_format)
    if image_format == "qcow2":
        run("qemu-img", "convert", "-f", "qcow2", "-O", "raw", image, image := tmp_path / "raw")
    SECOND.check(image.read_bytes())


def test_full_and_incremental_backup(store, layered):
    full, incremental = new_name(), new_name()
    store.drop_caches()
    store.command("backup", f"{layered}@first", full)
    assert store.command("backup", layered, incremental)["new_bytes"] < FIRST.size_bytes
    for backup, blocks in ((full, FIRST), (incremental, SECOND)):
        evict(store.node.storage.devices)
        store.command("restore", backup, name := new_name())
        store.check_socket(name, blocks)


@pytest.mark.long
def test_encrypted_volume(store):
    name = store.create(is_encrypted=True)
    store.write(name, FIRST)
    store.write(name, SECOND)
    store.check_export(name, SECOND)


@pytest.mark.long
def test_encrypted_backup(store):
    name, restored = store.create(is_encrypted=True), new_name()
    for blocks in (FIRST, SECOND):
        store.write(name, blocks)
        store.command("backup", name, backup := new_name())
    evict(store.node.storage.devices)
    store.command("restore", backup, restored)
    store.check_socket(restored, SECOND)


@pytest.mark.long
def test_off_site_backup(store, tmp_path):
    name = store.create()
    with minio_server(tmp_path / "minio") as minio:
        minio.client().create_bucket(Bucket="backups")
        operator = Operator(store.node, minio)
        operator.add_target(f"--new-key-file {tmp_path}/key")
        store.write(name, FIRST)
        operator.offsite(f"schedule {name} far --last 5")
        operator.offsite(f"run {name} far")
        store.write(name, SECOND)
        operator.offsite(f"run {name} far")
        backups = operator.json("list far")
        assert backups[-1]["parent"], "the second backup must be incremental"
        for backup, blocks in ((backups[0], FIRST), (backups[-1], SECOND)):
            operator.offsite(f"restore far {backup['id']} {(restored := new_name())}")
            store.check_socket(restored, blocks)
        operator.offsite(f"unschedule {name} far")
