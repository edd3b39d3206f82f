"""The driver with a real store, loop devices and mounts."""

import json
import os
import random
import re
import subprocess
from pathlib import Path

import grpc
import pytest
import trio

from atoll.releases import RELEASES
from atoll.supervisor.answer import ask
from atoll.world import real_world
from tests.cloud.running_cloud import wait_for
from tests.cloud.volume_commands import run, volume
from tests.conformance.blocks import Blocks
from tests.storage.csi.driver import (
    BLOCK,
    FILES,
    MIB,
    PROGRAMS,
    ROOT,
    WITHOUT_NBD,
    needs_programs,
    running_driver,
    running_store,
)

pytestmark = [pytest.mark.long, pytest.mark.sandbox]
DATA = random.Random(0).randbytes(MIB)
EXT4 = FILES | {"mount": {"fs_type": "ext4", "mount_flags": ["noatime"]}}


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    with running_store(tmp_path_factory.mktemp("csi")) as cloud:
        yield cloud


@pytest.fixture(scope="module")
def hosts(store):
    with running_driver(store.folder.root.parent, [store.port], 2) as hosts:
        yield hosts
    assert not list(Path("/run").glob("host*/boot-*/*"))


def write(path, data=DATA, offset=0):
    with path.open("wb", buffering=0) as file:
        os.pwrite(file.fileno(), data, offset)
        os.fsync(file.fileno())


@needs_programs
@pytest.mark.parametrize("access", ["mount", "block"])
def test_csi_sanity(hosts, access, tmp_path):
    output = run(
        str(PROGRAMS / "bin/csi-sanity"),
        f"--csi.endpoint=unix://{hosts[0].node.socket}",
        f"--csi.controllerendpoint=unix://{hosts[0].controller.socket}",
        f"--csi.mountdir={tmp_path}/target",
        f"--csi.stagingdir={tmp_path}/staged",
        f"--csi.testvolumeaccesstype={access}",
        f"--csi.testvolumesize={320 * MIB}",
        "--ginkgo.no-color",
        patience_s=600,
    )
    summary = re.search(r"(\d+) Passed \| 0 Failed.*", output)
    print(summary[0])  # noqa: T201
    assert int(summary[1]) >= 76


def test_a_mount_survives_restarts_of_the_driver_and_the_volume_process(hosts, store):
    host = hosts[0]
    host.create("restarts")
    path = host.mount("restarts", EXT4)
    for process in (host.node, host.controller):
        process.kill()
    store.kill("nbd")
    write(path / "file")
    for process in (host.node, host.controller):
        process.start()
    assert host.mount("restarts", EXT4) == path
    assert os.statvfs(path).f_flag & os.ST_NOATIME
    assert host.usage("restarts").used >= len(DATA)
    host.connector.stop()
    with pytest.raises(OSError):
        write(path / "lost")
    host.connector.start()
    host.unmount("restarts")
    assert (host.mount("restarts") / "file").read_bytes() == DATA
    host.unmount("restarts")


def test_writes_in_flight_survive_the_death_of_the_volume_process(hosts, store):
    host, blocks = hosts[0], Blocks(seed=1, size_bytes=32 * MIB)
    host.create("in-flight", blocks.size_bytes)
    path = host.mount("in-flight", BLOCK)
    statistics = Path(f"/sys/dev/block/7:{os.minor(path.stat().st_rdev)}/stat")
    written_before = statistics.read_text().split()[4]
    with subprocess.Popen(blocks.command(path), stdout=subprocess.DEVNULL) as writer:
        wait_for(lambda: statistics.read_text().split()[4] != written_before)
        store.kill("nbd")
        assert writer.poll() is None
    assert writer.returncode == 0
    host.unmount("in-flight")
    blocks.check(hosts[1].mount("in-flight", BLOCK))
    hosts[1].unmount("in-flight")


@pytest.mark.parametrize("ending", ["stop", "kill"])
def test_a_new_pod_gets_a_working_mount_after_the_connector_restarts(hosts, ending):
    host = hosts[0]
    host.create(ending)
    write((path := host.mount(ending)) / "before")
    getattr(host.connector, ending)()
    host.connector.start()
    fields = {"volume_id": ending, "target_path": str(path)}
    host.node("NodeUnpublishVolume", **fields)
    staged = f"{host.folder}/{ending} staged"
    host.node("NodePublishVolume", staging_target_path=staged, volume_capability=FILES, **fields)
    write(path / "after")
    host.unmount(ending)
    assert [file.read_bytes() for file in host.mount(ending).iterdir()] == [DATA, DATA]
    host.unmount(ending)


@pytest.mark.parametrize("ending", ["stop", "kill"])
def test_volumes_that_0_4_0_has_staged_can_be_unstaged(hosts, ending):
    host, name = hosts[0], f"released-{ending}"
    host.create(name, 16 * MIB)
    write(host.mount(name) / "file")
    host.unmount(name)
    host.connector.stop()
    host.connector.program = [f"{ROOT}/build/{RELEASES['0.4.0']}/.venv/bin/atoll"]
    host.connector.start()
    host.connector.program = WITHOUT_NBD
    fields = {"volume_id": name, "node_id": host.id, "volume_capability": FILES}
    host.controller("ControllerPublishVolume", **fields)
    request = json.dumps(["connect", name, host.id, False])  # as its node service sends it
    device = trio.run(ask, real_world().network, host.connector.socket, request)["result"]
    run("mount", "-o", "ro", device, f"{host.folder}/{name} staged")
    getattr(host.connector, ending)()
    host.connector.start()
    host.unmount(name)
    assert not Path("/sys/block", Path(device).name, "loop").exists()
    assert (host.mount(name) / "file").read_bytes() == DATA
    host.unmount(name)


def test_a_volume_moves_and_its_old_node_is_fenced(hosts):
    old, new = hosts
    old.create("moved")
    stale = old.mount("moved") / "file"
    write(stale)
    with pytest.raises(grpc.RpcError, match="FAILED_PRECONDITION"):
        new.mount("moved")
    old.node.kill()
    old.controller("ControllerUnpublishVolume", volume_id="moved", node_id=old.id)
    with pytest.raises(OSError):
        write(stale, b"stale")
    write(new.mount("moved") / "second")
    old.node.start()
    old.unmount("moved")
    new.unmount("moved")
    assert [file.read_bytes() for file in old.mount("moved").iterdir()] == [DATA, DATA]
    old.unmount("moved")


@pytest.mark.parametrize(("name", "capability"), [("xfs", FILES), ("ext4", EXT4), ("raw", BLOCK)])
def test_a_volume_grows_while_it_is_mounted(hosts, name, capability):
    if name == "ext4" and "sys_resource" not in run("setpriv", "--dump"):
        pytest.skip("growing a mounted ext4 needs CAP_SYS_RESOURCE")
    host, fields = hosts[0], {"volume_id": name, "capacity_range": {"required_bytes": 640 * MIB}}
    host.create(name)
    path = host.mount(name, capability)
    host.controller("ControllerExpandVolume", **fields)
    host.node("NodeExpandVolume", volume_path=str(path), **fields)
    assert host.usage(name).total > 560 * MIB
    write(path if capability is BLOCK else path / "file", offset=639 * MIB)
    host.unmount(name)


def test_larger_clones_of_an_encrypted_volume_mount_beside_it(hosts, store):
    host = hosts[0]
    host.create("source", parameters=[{"key": "encrypted", "value": "true"}])
    write(file := host.mount("source") / "file")
    snapshot = host.controller("CreateSnapshot", source_volume_id="source", name="s").snapshot
    write(file, b"later")
    for kind, id_, data in (
        ("snapshot", snapshot.snapshot_id, DATA),
        ("volume", "source", b"later"),
    ):
        with pytest.raises(grpc.RpcError, match="ALREADY_EXISTS"):
            host.create("source", volume_content_source={kind: {"id": id_}})
        host.create(kind, 640 * MIB, volume_content_source={kind: {"id": id_}})
        assert (host.mount(kind) / "file").read_bytes() == data
        assert host.usage(kind).total > 560 * MIB
        host.unmount(kind)
    host.unmount("source")
    encrypted = [v["name"] for v in volume(store, "--pool", "k8s", "list") if v["is_encrypted"]]
    assert encrypted == ["snapshot", "source", "volume"]
    with pytest.raises(grpc.RpcError, match="FAILED_PRECONDITION"):
        host.controller("DeleteVolume", volume_id="source")


def test_readers_share_a_volume_and_cannot_write(hosts):
    hosts[0].create("shared", 16 * MIB)
    write(hosts[0].mount("shared") / "file")
    hosts[0].unmount("shared")
    for capability, name in ((FILES, "file"), (BLOCK, "")):
        with pytest.raises(OSError, match=r"Read-only|not permitted"):
            write(hosts[0].mount("shared", capability, readonly=True) / name)
        hosts[0].unmount("shared")
    for host in hosts:
        path = host.mount("shared", FILES | {"access_mode": {"value": 3}})
        assert (path / "file").read_bytes() == DATA
    for host in hosts:
        host.unmount("shared")


def test_data_is_never_formatted_or_disconnected_while_open(hosts):
    host = hosts[0]
    host.create("precious", 4 * MIB)
    device = f"/dev/loop{os.minor(host.mount('precious', BLOCK).stat().st_rdev)}"
    with open(device, "wb") as file:
        file.seek(3 * MIB)  # as if the superblock had been wiped
        file.write(DATA)
        with pytest.raises(grpc.RpcError, match="still open"):
            host.unmount("precious")
        with pytest.raises(grpc.RpcError, match="still open"):  # two devices would cache it apart
            host.mount("precious", BLOCK)
    host.unmount("precious")
    with pytest.raises(grpc.RpcError, match="will not be formatted"):
        host.mount("precious")
    assert host.mount("precious", BLOCK).read_bytes() == bytes(3 * MIB) + DATA
    host.unmount("precious")
