"""An ordinary user's cloud has servers too, once root runs the one part that needs root."""

import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.cloud.running_cloud import ATOLL, RunningCloud, wait_for
from tests.compute.real_cloud import (
    FLAGS,
    OURS,
    Client,
    end,
    is_over,
    process_of,
    processes,
    traces,
)

pytestmark = [pytest.mark.long, pytest.mark.slow, pytest.mark.sandbox]

USER, LENT = 65534, 300_000
AS_USER = ("setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups")


@pytest.fixture
def cloud(tmp_path: Path, tiny_image: Path) -> Iterator[RunningCloud]:
    """A cloud that has not been started, of a user to whom the system lent ids for guests."""
    for name in ("subuid", "subgid"):
        ranges = tmp_path / name
        ranges.write_text(f"{USER}:{LENT}:1000\n")
        subprocess.run(["mount", "--bind", ranges, f"/etc/{name}"], check=True)
    home = Path("/run/user")  # others may enter no folder of pytest's
    home.mkdir()
    os.chown(home, USER, USER)
    cloud = RunningCloud(home / "data")
    cloud.prefix = AS_USER
    yield cloud
    end(cloud)
    assert cloud.surprises() == []


@contextmanager
def agent(cloud: RunningCloud) -> Iterator[None]:
    """Have root make the cloud's networks."""
    command = [*ATOLL, "net", "run", "--data", str(cloud.folder.root)]
    with (cloud.folder.root.parent / "agent.log").open("ab") as log:
        process = subprocess.Popen(command, stderr=log)
    try:
        wait_for(lambda: list(Path("/run/atoll").glob("*/taps")))
        yield
    finally:
        process.send_signal(signal.SIGTERM)
        assert process.wait(timeout=30) == 0


def test_only_the_agent_of_networks_is_root(cloud: RunningCloud) -> None:
    before = traces()
    cloud.start(*FLAGS)
    assert cloud.stop() == 0
    assert "networks need an agent that is root: sudo" in cloud.screen
    with agent(cloud):
        cloud.start(*FLAGS)
        client = Client(cloud)
        server_id = client.create()
        assert client.inside("hostname") == "web\n"
        process = process_of(cloud, server_id)
        folders = [Path(f"/proc/{one}") for one in processes(*OURS)]
        roots = [(one / "cmdline").read_bytes() for one in folders if not one.stat().st_uid]
        assert [b"\0net\0run\0" in command for command in roots] == [True]
    (server,) = processes("dnsmasq")
    with agent(cloud):
        assert client.inside("hostname") == "web\n"
        assert (list(processes("dnsmasq")), is_over(process)) == ([server], False)
        command = [*AS_USER, *ATOLL, "down", "--data", str(cloud.folder.root)]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert (done.stdout, done.stderr) == ("stopped\n", "")
        cloud.wait()
        left = traces()
    assert left[:3] == before[:3]
    assert is_over(process)
