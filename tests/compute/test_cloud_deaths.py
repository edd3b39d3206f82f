"""Whichever process of a cloud is killed, its server goes on, or is brought back as it was."""

import os
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

sys.path.append(str(Path(__file__).parents[1] / "cloud"))  # for running_cloud

from real_cloud import FLAGS, OURS, Client, end, is_over, processes
from running_cloud import RunningCloud, wait_for

pytestmark = [pytest.mark.long, pytest.mark.sandbox]

PATIENCE_S = 120
BOOT = "cat /proc/sys/kernel/random/boot_id"
DEATHS = {
    "disk-0": "goes on",
    "worker-0": "goes on",
    "keeper": "goes on",
    "control": "goes on",
    "net": "goes on",
    "volume": "goes on",
    "compute": "goes on",
    "supervisor": "goes on",
    "net.metadata": "goes on",
    "dnsmasq": "goes on",
    "nbd": "goes on",
    "qemu-system-x86_64": "is brought back",
    "all": "is brought back",
}
"""Who is killed → what the server does."""


@pytest.fixture
def cloud(tmp_path: Path, tiny_image: Path) -> Iterator[RunningCloud]:
    cloud = RunningCloud(tmp_path / "data")
    cloud.start(*FLAGS, "--set", "net.check_interval_s=1")
    yield cloud
    end(cloud)
    assert cloud.surprises() == []


def kill(cloud: RunningCloud, victim: str) -> None:
    """Kill a process without warning, and wait until there is another one."""
    if victim == "supervisor":
        cloud.kill_supervisor()
        cloud.start(*FLAGS, "--set", "net.check_interval_s=1")
    elif victim == "all":
        victims = list(processes(*OURS))
        for process in victims:
            os.kill(process, signal.SIGKILL)
        wait_for(lambda: all(map(is_over, victims)))
        cloud.wait()
        cloud.start(*FLAGS, "--set", "net.check_interval_s=1")
    elif victim in {role["name"] for role in cloud.status()["roles"]}:
        cloud.kill(victim)
        cloud.wait_until_running()
    else:
        (process,) = wait_for(lambda: list(processes(victim)), PATIENCE_S)
        os.kill(process, signal.SIGKILL)
        wait_for(lambda: any(one != process for one in processes(victim)), PATIENCE_S)


def test_a_server_outlives_them_all(cloud: RunningCloud) -> None:
    client = Client(cloud)
    client.create()
    addresses = client.inside("ip -4 -o addr show eth0")
    boot, happened = client.inside(BOOT), {}
    for number, victim in enumerate(DEATHS):
        client.inside(f"echo {number} >/root/kept && sync")
        kill(cloud, victim)
        kept, now = client.inside(f"cat /root/kept; {BOOT}").splitlines(keepends=True)
        assert kept == f"{number}\n", victim
        assert client.inside("ip -4 -o addr show eth0") == addresses, victim
        happened[victim] = "goes on" if now == boot else "is brought back"
        boot = now
    assert happened == DEATHS
    client.becomes("web", "ACTIVE")
