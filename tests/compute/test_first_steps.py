"""With OpenStack's client: a new cloud, a server, a shell in it.

Then what happens to a server: it gets a volume, dies and comes back, and is deleted. Its cloud ends
without leaving a trace.
"""

import os
import re
import shlex
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from compute.defaults.names import ssh_config
from tests.cloud.running_cloud import RunningCloud
from tests.compute.real_cloud import CLIENTS, FLAGS, end, processes, traces

pytestmark = [pytest.mark.slow, pytest.mark.sandbox]


@pytest.fixture
def cloud(tmp_path: Path, tiny_image: Path) -> Iterator[RunningCloud]:
    cloud = RunningCloud(tmp_path / "a cloud")
    yield cloud
    end(cloud)
    assert cloud.surprises() == []


class Shell:
    """A shell of a user who has the credentials of the start screen."""

    def __init__(self, screen: str, data: Path, home: Path) -> None:
        (self.log_in,) = re.findall(r"^Keys +(.*)$", screen, re.MULTILINE)
        options = "--image tiny --flavor m1.nano --key-name atoll --port web"
        self.create = f"openstack server create {options} web"
        self.enter = f"ssh -F {shlex.quote(str(ssh_config(data)))} web"
        path = os.pathsep.join((str(CLIENTS), os.environ["PATH"]))
        self._environment = {"PATH": path, "HOME": str(home), "LANG": "C.UTF-8"}

    def run(self, *lines: str) -> str:
        """Return what pasted lines print."""
        done = subprocess.run(
            ["bash", "-eu"],
            input="\n".join((self.log_in, *lines)),
            env=self._environment,
            capture_output=True,
            text=True,
            timeout=200,
            check=False,
        )
        assert done.returncode == 0, (lines, done.stdout, done.stderr)
        return done.stdout

    def inside(self, command: str) -> str:
        """Return what a command in the server prints."""
        return self.run(f"{self.enter} '{command}'")


def have_rules_of_docker() -> None:
    """Have what Docker makes of a machine's firewall."""
    subprocess.run(["iptables", "-w", "-F"], check=True)  # the tests of this file share a sandbox
    subprocess.run(["iptables", "-w", "-X"], check=True)
    for rule in ("-N DOCKER-USER", "-A FORWARD -j DOCKER-USER", "-P FORWARD DROP"):
        subprocess.run(["iptables", "-w", *rule.split()], check=True)


@pytest.mark.long
@pytest.mark.timing  # agents warn if the control process takes more than 10 s to start
def test_a_new_cloud_starts_without_a_warning(cloud: RunningCloud) -> None:
    have_rules_of_docker()
    cloud.start(*FLAGS)
    assert cloud.atoll("up", "--detach").returncode == 0
    assert cloud.atoll("logs", "--level", "warning").stdout == ""
    assert cloud.atoll("down").stdout == "stopped\n"
    cloud.wait()


def test_first_steps(cloud: RunningCloud, tmp_path: Path) -> None:
    have_rules_of_docker()
    before = traces()
    cloud.start(*FLAGS)
    shell = Shell(cloud.atoll("up", "--detach").stdout, cloud.folder.root, tmp_path)
    shell.run(shell.create)
    assert shell.inside("hostname") == "web\n"
    address = shell.inside("wget -qO- http://169.254.169.254/latest/meta-data/public-ipv4")
    assert f"HostName {address}\n" in ssh_config(cloud.folder.root).read_text()

    shell.run("openstack volume create --size 1 data", "openstack server add volume web data")
    shell.inside("until [ -b /dev/vdb ]; do sleep 0.1; done; mkfs -t ext4 /dev/vdb")
    shell.inside("mount /dev/vdb /mnt && echo kept | tee /mnt/a >/root/here; umount /mnt; sync")
    (process,) = processes("qemu-system")
    os.kill(process, signal.SIGKILL)
    assert shell.inside("mount /dev/vdb /mnt; cat /mnt/a /root/here") == "kept\nkept\n"

    shell.run("openstack server delete --wait web")
    assert shell.run("openstack volume show data -f value -c status") == "available\n"
    assert not list(processes("qemu-system"))
    assert cloud.atoll("down").stdout == "stopped\n"
    cloud.wait()
    assert traces() == before
