"""The driver's real processes, and a client that calls them as Kubernetes would."""

import subprocess
from contextlib import contextmanager
from pathlib import Path

import grpc
import pytest

from storage.csi.messages import message_class
from tests.cloud.running_cloud import ATOLL, RunningCloud, wait_for
from tests.cloud.volume_commands import run, volume

ROOT = Path(__file__).parents[3]
PROGRAMS = (ROOT / "build/kubernetes").resolve()
MIB = 2**20
BLOCK = {"block": {}, "access_mode": {"value": 1}}
FILES = {"mount": {}, "access_mode": {"value": 1}}
WITHOUT_NBD = [*ATOLL[:2], f"import storage.csi.kernel as k; k.KERNEL_MIN = (999, 0); {ATOLL[2]}"]
"""Runs Atoll so that it uses the fallback, whatever this machine's kernel has."""
needs_programs = pytest.mark.skipif(
    not (PROGRAMS / "bin/csi-sanity").exists(), reason="Kubernetes is not installed"
)


def call(socket, method, **fields):
    service = "Node" if method.startswith("Node") else "Controller"
    request = message_class(f"{method}Request")(**fields).SerializeToString()
    with grpc.insecure_channel(f"unix:{socket}") as channel:
        stub = channel.unary_unary(f"/csi.v1.{service}/{method}")
        return message_class(f"{method}Response").FromString(
            stub(request, 120, wait_for_ready=True)
        )


@contextmanager
def running_store(folder, *flags):
    """Yield a cloud, whose token for the pool k8s is in the file `token`."""
    cloud = RunningCloud(folder / "data")
    try:
        cloud.start("--workers", "1", *flags)
        token = volume(cloud, "token", "create", "k8s", "--pool", "k8s", "--quota", "100G")
        (folder / "token").write_text(token["token"])
        yield cloud
    finally:
        cloud.end()
        for record in Path("/run").glob("*/boot-*/*/loop*"):  # no namespace contains these
            record.unlink()
            run("losetup", "--detach", f"/dev/{record.name}")
    assert cloud.surprises() == []


class Process:
    """A process of the driver."""

    def __init__(self, socket, *arguments, program=ATOLL):
        self.program = program
        self.socket, self._arguments = Path(socket), arguments
        self.start()

    def start(self):
        self.socket.unlink(missing_ok=True)
        self._process = subprocess.Popen([*self.program, "csi", *self._arguments])
        self.pid = self._process.pid
        wait_for(self.socket.exists, 180)

    def kill(self):
        self._process.kill()
        self._process.wait()

    def stop(self):
        self._process.terminate()
        assert self._process.wait(60) == 0

    def __call__(self, method, **fields):
        return call(self.socket, method, **fields)


class Host:
    """A node of Kubernetes."""

    def __init__(self, name, controller, remote, connector=WITHOUT_NBD):
        self.folder, self.controller = Path("/run", name), controller
        state, socket = f"--state={self.folder}", self.folder / "csi.sock"
        self.connector = Process(
            self.folder / "connector-v1.sock", "connector", state, *remote, program=connector
        )
        self.node = Process(socket, "node", state, f"--socket={socket}", f"--name={name}")
        self.id = self.node("NodeGetInfo").node_id

    def _paths(self, name):
        return f"{self.folder}/{name} staged", f"{self.folder}/{name} published"

    def mount(self, name, capability=FILES, **more):
        staged, target = self._paths(name)
        fields = {"volume_id": name, "volume_capability": capability}
        Path(staged).mkdir(exist_ok=True)
        self.controller("ControllerPublishVolume", node_id=self.id, **fields)
        fields["staging_target_path"] = staged
        self.node("NodeStageVolume", **fields)
        self.node("NodePublishVolume", target_path=target, **fields, **more)
        return Path(target)

    def unmount(self, name):
        staged, target = self._paths(name)
        self.node("NodeUnpublishVolume", volume_id=name, target_path=target)
        self.node("NodeUnstageVolume", volume_id=name, staging_target_path=staged)
        self.controller("ControllerUnpublishVolume", volume_id=name, node_id=self.id)

    def create(self, name, size_bytes=320 * MIB, **more):
        more |= {"capacity_range": {"required_bytes": size_bytes}, "volume_capabilities": [FILES]}
        self.controller("CreateVolume", name=name, **more)

    def expand(self, name, size_bytes):
        fields = {"volume_id": name, "capacity_range": {"required_bytes": size_bytes}}
        self.controller("ControllerExpandVolume", **fields)
        self.node("NodeExpandVolume", volume_path=self._paths(name)[1], **fields)

    def usage(self, name):
        path = self._paths(name)[1]
        return self.node("NodeGetVolumeStats", volume_id=name, volume_path=path).usage[0]


@contextmanager
def running_driver(folder, ports, count, connector=WITHOUT_NBD, address="127.0.0.1"):
    """Yield some hosts with one controller."""
    endpoints = ",".join(f"http://{address}:{port}" for port in ports)
    remote = (f"--endpoint={endpoints}", f"--token-file={folder}/token")
    controller = Process("/run/csi.sock", "controller", "--socket=/run/csi.sock", *remote)
    hosts = [Host(f"host{number}", controller, remote, connector) for number in range(count)]
    try:
        yield hosts
    finally:
        for process in (controller, *(p for host in hosts for p in (host.node, host.connector))):
            process.stop()
