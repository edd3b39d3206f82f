"""Whichever process of a cloud is killed, its server goes on, or is brought back as it was."""

import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest

from tests.atoll.bus.rabbitmq import rabbitmq
from tests.atoll.sql.postgresql import postgresql
from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.compute.real_cloud import FLAGS, OURS, Client, end, is_over, processes
from tests.compute.real_user import User, until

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


def test_a_server_outlives_broker_and_database_and_shuts_down_with_its_cloud(
    tmp_path: Path, tiny_image: Path
) -> None:
    def obeys(action: str, status: str) -> None:
        user.act(server_id, action)
        user.becomes(server_id, status)

    cloud = RunningCloud(tmp_path / "data")
    with rabbitmq(tmp_path) as broker, postgresql() as database, ExitStack() as stack:
        stack.callback(end, cloud)
        flags = ("--set", f"bus.url={broker.url}", "--set", f"database.url={database.url()}")
        cloud.start(*FLAGS, *flags)
        user = User(cloud.folder.root)
        server_id = user.create()
        user.first_boot(server_id)
        ask_boot = partial(subprocess.check_output, [*user.ssh(), f"date >/root/x; sync; {BOOT}"])
        boot = ask_boot()

        broker.kill()
        assert ask_boot() == boot
        user.act(server_id, "pause")  # which waits for the broker
        broker.start()
        user.becomes(server_id, "PAUSED")
        obeys("unpause", "ACTIVE")

        database.kill()
        assert ask_boot() == boot
        until(lambda: "DatabaseError" in cloud.errors)
        database.start()
        obeys("pause", "PAUSED")
        obeys("unpause", "ACTIVE")
        assert ask_boot() == boot
        assert cloud.role("control")["deaths"] == 0

        user.inside("echo 0 >/proc/sys/vm/dirty_writeback_centisecs; echo unsynced >/root/note")
        assert cloud.atoll("down", patience_s=PATIENCE_S).returncode == 0
        cloud.wait()
        cloud.start(*FLAGS, *flags)
        assert User(cloud.folder.root).inside("cat /root/note") == "unsynced"
    raised = [one["exception"] for one in cloud.events() if "exception" in one]
    assert [one for one in raised if "DatabaseError" not in one] == []
