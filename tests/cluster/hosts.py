"""Nodes as on machines of their own: each in a network namespace, on a wire that can be cut.

The nodes' folders are made as `atoll up --nodes` makes them, but for the addresses; each is then
run by a command of its own. One of the hosts may have a clock that is off.
"""

import os
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from atoll.config import Config
from atoll.data_folder import DataFolder
from atoll.supervisor.node_list import NodeAddresses, write_nodes
from atoll.world import real_world
from storage.processes.local_cluster import prepare
from tests.cloud.running_cloud import RunningCloud

HOSTS = 4
RPC_PORT = 7000
POLICIES = ["3", "cold=ec:2+2"]
FLAGS = (
    *("--workers", "1"),
    *("--set", "storage.write_deadline_s=3"),
    *("--set", "storage.replication_interval_s=0.5"),
    *("--set", "supervisor.ready_deadline_s=300"),
    *("--set", "supervisor.silence_s_max=120"),
)
SCRAPED = ("--set", 'metrics.allowed_networks=["10.77.0.254"]')
"""Lets the test itself scrape the hosts."""
_CLOCK = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <time.h>
int clock_gettime(clockid_t clock, struct timespec *now) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real) real = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
    int failed = real(clock, now);
    if (!failed && clock == CLOCK_REALTIME) now->tv_sec += OFFSET_S;
    return failed;
}
"""


class Host(RunningCloud):
    """A node in a network namespace of its own.

    Args:
        data: its folder.
        number: of the host, from 1.
    """

    def __init__(self, data: Path, number: int) -> None:
        super().__init__(data)
        self.host = address(number)
        self._space = f"atoll-{os.getpid()}-{number}"
        self.prefix = ("ip", "netns", "exec", self._space)

    def plug_in(self, bridge: str, number: int) -> None:
        """Make the namespace, and a wire from it to a bridge."""
        wire = f"{bridge}-{number}"
        _run("ip", "netns", "add", self._space)
        _run(
            "ip", "link", "add", wire, "type", "veth", "peer", "name", "eth0", "netns", self._space
        )
        _run("ip", "link", "set", wire, "master", bridge, "up")
        _run(*self.prefix, "ip", "address", "add", f"{self.host}/24", "dev", "eth0")
        for device in ("lo", "eth0"):
            _run(*self.prefix, "ip", "link", "set", device, "up")
        _run(*self.prefix, "nft", "add", "table", "inet", "cut")

    def unplug(self) -> None:
        """Remove namespace and wire."""
        _run("ip", "netns", "delete", self._space, check=False)

    def destroy(self) -> None:
        """Lose the machine for good: it closes no connection, and its disks are gone."""
        _run(*self.prefix, "ip", "link", "set", "eth0", "down")
        self.end()
        shutil.rmtree(self.folder.root)

    @contextmanager
    def cut_off(self, *hooks: str) -> Iterator[None]:
        """Drop what comes from other hosts ("input"), or goes to them ("output"), or both."""
        side = {"input": "saddr", "output": "daddr"}
        for hook in hooks:
            rules = f"{{ type filter hook {hook} priority 0; }}"
            _run(*self.prefix, "nft", "add", "chain", "inet", "cut", hook, rules)
            others = f"{address(1)}-{address(253)}"
            rule = f"oifname != lo ip {side[hook]} {others} drop"
            rule = rule.replace("oifname", "iifname") if hook == "input" else rule
            _run(*self.prefix, "nft", "add", "rule", "inet", "cut", hook, rule)
        try:
            yield
        finally:
            _run(*self.prefix, "nft", "flush", "table", "inet", "cut")

    def set_clock(self, offset_s: int) -> None:
        """Have its processes see another time, from the next start on."""
        library = self.folder.root.with_name(f"clock-{offset_s}.so")
        command = ["cc", "-shared", "-fPIC", f"-DOFFSET_S={offset_s}", "-xc", "-", "-o", library]
        subprocess.run([*command, "-ldl"], input=_CLOCK, text=True, check=True)
        self._environment["LD_PRELOAD"] = str(library)


def address(number: int) -> str:
    """Return the address of a host; the test itself is number 254."""
    return f"10.77.0.{number}"


@contextmanager
def hosts(
    data: Path, count: int = HOSTS, policies: Sequence[str] = POLICIES
) -> Iterator[list[Host]]:
    """Make the hosts of a cluster; they are started by whoever asks for them."""
    world, bridge = real_world(), f"atoll{os.getpid() % 10**6}"
    data.mkdir()
    nodes = [NodeAddresses("", f"{address(number + 1)}:{RPC_PORT}") for number in range(count)]
    write_nodes(world.disk, DataFolder(data).nodes, nodes)
    config = Config({"server": {"nodes": count, "listen": "127.0.0.1:0"}})
    prepare(config.replace("the test", {"placement.policies": list(policies)}), data, world)
    made = [Host(DataFolder(data).node(number).root, number + 1) for number in range(count)]
    try:
        _run("ip", "link", "add", bridge, "type", "bridge")
        _run("ip", "address", "add", f"{address(254)}/24", "dev", bridge)
        _run("ip", "link", "set", bridge, "up")
        for number, host in enumerate(made):
            host.plug_in(bridge, number)
        yield made
    finally:
        for host in made:
            host.end()
            host.unplug()
        _run("ip", "link", "delete", bridge, check=False)


def start(made: list[Host], *flags: str) -> None:
    """Start hosts side by side."""
    for host in made:
        host.launch(*FLAGS, *flags)
    for host in made:
        assert host.comes_up(), host.errors[-4000:]


def _run(*command: str, check: bool = True) -> None:
    subprocess.run(command, check=check, capture_output=True, timeout=60)
