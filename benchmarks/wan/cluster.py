"""Atoll with one node on each host, set up with the commands that an operator uses."""

from __future__ import annotations

import shutil
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from atoll.world import real_world
from benchmarks.cloud import ATOLL, Cloud
from benchmarks.load import Host, RefusedRequestError, free_port
from benchmarks.peers.stores import serving
from storage.data_folder import StorageFolder
from storage.placement.rings import read_rings
from storage.placement.rings_file import Stage

REST_DEADLINE_S = 120.0
_FLAGS = ("--workers", "1")


@contextmanager
def run_atoll(
    folder: Path, hosts: Sequence[Host], policies: Sequence[str] = ("3",)
) -> Iterator[Cloud]:
    """Run a cluster, and yield its first node once all devices vote.

    Each node is a zone. As with the peers, the device of node N is in the subfolder N.
    """
    nodes = [folder / f"node{number}" for number in range(len(hosts))]

    def create(number: int, *command: str) -> None:
        host, data = hosts[number], nodes[number]
        address = f"--address={host.address}:{free_port()}"
        _atoll(host, data, *command, address, f"--name={data.name}", "--no-compute")
        disk, devices = folder / str(number), StorageFolder(data).devices
        disk.mkdir(exist_ok=True)
        devices.symlink_to(shutil.move(devices, disk))

    with ExitStack() as stack:
        create(0, "cluster", "init", *(f"--policy={policy}" for policy in policies))
        first = stack.enter_context(Cloud(nodes[0], _FLAGS))
        token = _atoll(hosts[0], nodes[0], "cluster", "token")
        for number, host in enumerate(hosts[1:], 1):
            create(number, "node", "join", token)
            flags = ("--services=storage", f"--listen={host.address}:{first.port}", *_FLAGS)
            command = (ATOLL, "up", "--data", nodes[number], *flags)
            stack.enter_context(serving(command, folder, first.port, host=host))
        _wait_until_all_vote(nodes)
        yield first


def _atoll(host: Host, data: Path, *words: str) -> str:
    command = [*host.enter, str(ATOLL), *words, "--data", str(data)]
    return subprocess.check_output(command, text=True).strip()


def _wait_until_all_vote(nodes: Sequence[Path]) -> None:
    def is_ready(node: Path) -> bool:
        rings = read_rings(real_world().disk, StorageFolder(node).rings)
        return rings.file.stage is Stage.REST and len(rings.devices) == len(nodes)

    deadline_s = time.monotonic() + REST_DEADLINE_S
    while not all(map(is_ready, nodes)):
        if time.monotonic() > deadline_s:
            raise RefusedRequestError(f"the rings did not settle within {REST_DEADLINE_S:g} s")
        time.sleep(0.3)
