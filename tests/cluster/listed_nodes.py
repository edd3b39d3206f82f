"""Nodes that run MinIO's command line, each with a host name, an address and volumes of its own."""

import json
import os
import shutil
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress

import requests

from tests.cloud.running_cloud import wait_for

USER, PASSWORD = "operator", "correct-horse"
PATIENCE_S = 240
_ENTER = 'hostname "$1"; mount --bind hosts /etc/hosts; mount --bind "$1" mnt; shift; exec "$@"'


def ip(text):
    subprocess.run(["ip", *text.split()], check=True, timeout=60)


class ListedNode:
    """Like a container: clients keep their address for it, while that behind its name changes."""

    port = 9000

    def __init__(self, root, number):
        self.root, self.name, self.host = root, f"node{number}", f"10.78.0.{number}"
        self.process = self.address = None
        for disk in ("data1", "data2"):
            (root / self.name / disk).mkdir(parents=True)
        ip(f"netns add {self.name}")
        ip(f"link add {self.name} type veth peer name eth0 netns {self.name}")
        ip(f"link set {self.name} master listed up")
        for text in (f"address add {self.host}/24 dev eth0", "link set lo up", "link set eth0 up"):
            ip(f"-n {self.name} {text}")

    def set_address(self, number):
        if self.address:
            ip(f"-n {self.name} address delete {self.address}/24 dev eth0")
        self.address = f"10.79.0.{number}"
        ip(f"-n {self.name} address add {self.address}/24 dev eth0")
        with (self.root / "hosts").open("r+") as file:  # in place, because it is mounted
            lines = [line for line in file if line.split()[1] != self.name]
            file.seek(0)
            file.writelines([*lines, f"{self.address:15} {self.name}\n"])

    def start(self, nodes="node{1...4}", disks="data{1...2}", **variables):
        if not self.address:  # as with Docker, a name is unknown until its container starts
            self.set_address(self.name.removeprefix("node"))
        command = [
            *("ip", "netns", "exec", self.name, "unshare", "--uts", "--pid", "--mount-proc"),
            *("--fork", "--kill-child", "sh", "-ec", _ENTER, "-", self.name, sys.executable),
            *("-m", "storage.minio.command", "server", "--console-address", ":9001"),
            f"{nodes and 'http://'}{nodes}{self.root}/mnt/{disks}",
        ]
        key = {"MINIO_ROOT_USER": USER, "MINIO_ROOT_PASSWORD": PASSWORD}
        with (self.root / f"{self.name}.log").open("ab") as log:
            self._log_start = log.tell()
            self.process = subprocess.Popen(
                command, cwd=self.root, env=os.environ | key | variables, stdout=log, stderr=log
            )

    @property
    def pid(self):
        return int(subprocess.check_output(["ps", "-o", "pid=", "--ppid", str(self.process.pid)]))

    @property
    def output(self):
        """What it has printed since its last start."""
        return (self.root / f"{self.name}.log").read_bytes()[self._log_start :].decode()

    def wait_for_output(self, text):
        def has_printed():
            assert self.process.poll() is None, self.output[-3000:]
            return text in self.output

        wait_for(has_printed, PATIENCE_S)

    def kill(self):
        if self.process and self.process.poll() is None:
            os.kill(self.pid, signal.SIGKILL)
            self.process.wait(60)

    def empty(self, *disks):
        for disk in disks:
            shutil.rmtree(self.root / self.name / disk / ".atoll")

    def atoll(self, *arguments):
        command = ["nsenter", "--all", f"--target={self.pid}", sys.executable, "-m", "atoll"]
        (file,) = (self.root / self.name).glob("*/.atoll/cluster.json")
        variables = os.environ | {"ATOLL_DATA": f"{self.root}/mnt/{file.parts[-3]}/.atoll"}
        return subprocess.run(
            [*command, *arguments], env=variables, capture_output=True, text=True, timeout=600
        )

    def devices(self):
        files = (self.root / self.name).glob("*/.atoll/devices/*/device.json")
        return [json.loads(file.read_text()) for file in files]

    def answers(self, port, path):
        with suppress(requests.RequestException):
            return requests.get(f"http://{self.host}:{port}{path}", timeout=20).ok
        return False

    def credentials(self):
        key = {"AWS_ACCESS_KEY_ID": USER, "AWS_SECRET_ACCESS_KEY": PASSWORD}
        return key | {"AWS_REGION": "us-east-1"}


def wait_until_whole(nodes):
    """Wait until all nodes serve one cluster, and all copies exist."""
    for node in nodes:
        node.wait_for_output("The cluster has")
    wait_for(lambda: all(one["is_filled"] for node in nodes for one in node.devices()), PATIENCE_S)
    assert len({one["cluster_id"] for node in nodes for one in node.devices()}) == 1
    wait_for(lambda: all(node.answers(9000, "/minio/health/cluster") for node in nodes), PATIENCE_S)
    wait_for(lambda: nodes[0].atoll("durability").returncode == 0, PATIENCE_S)


@contextmanager
def listed_nodes(root, count):
    """Yield nodes that have not started; needs the sandbox."""
    (root / "mnt").mkdir()
    (root / "hosts").write_text("127.0.0.1 localhost\n")
    ip("link add listed up type bridge")
    ip("address add 10.78.0.254/24 dev listed")
    nodes = [ListedNode(root, number) for number in range(1, count + 1)]
    try:
        yield nodes
    finally:
        for node in nodes:
            node.kill()
            ip(f"link delete {node.name}")
            ip(f"netns delete {node.name}")
        ip("link delete listed")
