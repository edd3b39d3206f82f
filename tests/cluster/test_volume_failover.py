"""A Linux guest outside the cluster writes to an encrypted volume while each node fails in turn."""

import json
import os
import re
import shlex
import signal
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from benchmarks.load import free_port
from tests.cloud.guest_kernel import run_in_guest
from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.volume_commands import ask, files_with, is_refused, volume
from tests.cluster import checked_writer
from tests.cluster.running_cluster import RunningNode

pytestmark = [pytest.mark.long, pytest.mark.guest]

PAGE = Path(__file__).parents[2] / "docs/how-to/libvirt.md"
PAUSE_S_MAX = 20
HEALTH_CHECKS_S = 3


@contextmanager
def load_balancer(folder, addresses):
    """Run HAProxy as the manual configures it; yield its port."""
    port, path = free_port(), folder / "haproxy.cfg"
    config = re.search(r"```haproxy\n(.*?)```", PAGE.read_text(), re.DOTALL)[1]
    head, *tails = re.split(r"192\.0\.2\.\d:10809", config.replace("0.0.1:10809", f"0.0.1:{port}"))
    path.write_text(head + "".join(map("".join, zip(addresses, tails, strict=True))))
    with subprocess.Popen(["haproxy", "-db", "-n", "100", "-f", path]) as haproxy:
        try:
            with socket.socket() as probe:
                wait_for(lambda: probe.connect_ex(("127.0.0.1", port)) == 0)
            yield port
        finally:
            haproxy.kill()


@contextmanager
def killed(cloud, node):
    """Kill a node, and keep the cluster's supervisor from restarting it."""
    pids, supervisor = node.pids(), cloud.supervisor_pid
    os.kill(supervisor, signal.SIGSTOP)
    try:
        node.signal_all(signal.SIGKILL, pids)
        yield
    finally:
        os.kill(supervisor, signal.SIGCONT)


@pytest.mark.parametrize("fate", ["killed", "silent"])
def test_nobody_types_a_command(tmp_path, fate):
    cloud, progress = RunningCloud(tmp_path / "data"), tmp_path / "progress"
    nodes = [RunningNode(cloud, index) for index in range(3)]

    def await_writes():
        goal = progress.stat().st_size + 3 * checked_writer.WRITERS
        wait_for(lambda: guest.result() if guest.done() else progress.stat().st_size > goal, 120)

    def addresses(node):
        return ask(node, lambda client: client.get("disk")).attachments[0].addresses

    def serves(node):
        return ask(node, lambda client: client.volumes())[0].clients

    with ExitStack() as stack:
        stack.callback(cloud.end)
        cloud.folder.root.mkdir()
        cloud.folder.config_file.write_text("[nodes]\ntls = true\n")
        cloud.start("--nodes", "3", "--devices", "1", "--workers", "1")
        volume(nodes[0], "create", "disk", "--size", "64M", "--encrypted")
        printed = nodes[1].atoll("volume", "attach", "disk", "--failover").stdout
        port = stack.enter_context(load_balancer(tmp_path, addresses(nodes[2])))
        options = re.sub(r"port=\d+", f"port={port}", re.search("-object .*", printed)[0])
        progress.touch()
        script = f"python3 -I {checked_writer.__file__}"
        pool = stack.enter_context(ThreadPoolExecutor())
        guest = pool.submit(run_in_guest, script, tmp_path, *shlex.split(options))
        stack.callback((tmp_path / "stop").touch)
        failed = []
        while len(set(failed)) < len(nodes):
            assert len(failed) < 8, "the load balancer never chooses one of the nodes"
            await_writes()
            failed.append(node := wait_for(lambda: next(filter(serves, nodes), None)))
            with killed(cloud, node) if fate == "killed" else node.paused():
                await_writes()
            wait_for(lambda: len(addresses(nodes[failed[-1].index - 1])) == len(nodes), 120)
            time.sleep(HEALTH_CHECKS_S)
        (tmp_path / "stop").touch()
        guest.result()
    assert float((tmp_path / "slowest").read_text()) <= PAUSE_S_MAX
    assert files_with(checked_writer.MARK, cloud.folder.root) == []
    assert cloud.surprises() == []


def test_a_fixed_port_and_a_take_over_under_the_same_name(tmp_path):
    cloud, port = RunningCloud(tmp_path / "data"), free_port()
    cloud.folder.root.mkdir()
    settings = f"volume_failover_port = {port}\nvolume_failover_names = ['localhost']"
    cloud.folder.config_file.write_text(f"[storage]\n{settings}\n")
    try:
        cloud.start()
        volume(cloud, "create", "disk", "--size", "8M", "--encrypted")
        old = volume(cloud, "attach", "disk", "--failover")["uri"]
        secrets = (path := cloud.folder.root / "cluster.json").read_text()
        path.write_text(json.dumps(json.loads(secrets) | {"encryption_secrets": ["0" * 64]}))
        assert cloud.atoll("volume", "attach", "disk", "--failover", "--take-over").returncode == 2
        path.write_text(secrets)
        assert not is_refused(re.sub(r"127\.0\.0\.1:\d+", f"localhost:{port}", old))
        assert not is_refused(volume(cloud, "attach", "disk", "--failover", "--take-over")["uri"])
        assert is_refused(old)
    finally:
        cloud.end()
