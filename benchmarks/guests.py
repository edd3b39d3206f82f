"""Real guests under TCG: how fast they start and move, and what they cost beside QEMU.

It uses the tests' two hosts, in a network, processes and /run of its own, which needs root.
"""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from pathlib import Path
from threading import Event

from benchmarks.load import KIB, NotInstalledError
from benchmarks.report import Row, value_row
from compute.names import first_image

sys.path += [str(Path(__file__).parents[1] / "tests" / name) for name in ("compute", "sandbox")]

from real_user import NEUTRON, NOVA, User, until
from sandbox import ENTER
from two_hosts import TwoHosts, two_hosts

MANY = 10
LOOK_S = 0.02


def run(quick: bool) -> list[Row]:
    """Measure in a sandbox; a quick run is the same."""
    if os.geteuid() or not first_image().exists():
        raise NotInstalledError("it needs root and build/tiny.qcow2")
    rows: list[Row] = json.loads(subprocess.check_output([*ENTER, sys.executable, "-m", __name__]))
    return rows


def _measure(hosts: TwoHosts) -> Iterator[Row]:
    user = User(hosts.one.folder.root)
    until(lambda: len(user.hosts_up()) == 2)
    server, login = user.describe(), [*user.ssh(), "true"]
    yield value_row("first server of its image, POST to running, s", _start(user, server))
    _delete_all(user)
    began_s = time.monotonic()
    running_s = _start(user, server | {"availability_zone": "nova:one"})
    subprocess.run(login, check=True)
    yield value_row("one server, POST to running, s", running_s, at_most=1.5)
    yield value_row("one server, POST to ssh, s", time.monotonic() - began_s, at_most=12)

    (web,) = _servers(user)
    user.first_boot(web["id"])
    silence_s = max(_silence_s(user, web["id"], host) for host in ("two", "one"))
    yield value_row("live migration, longest silence, s", silence_s, at_most=1)
    _delete_all(user)

    before_mib = _beside_qemu_mib()
    network = {"uuid": user.named(f"{NEUTRON}/networks", "private")["id"]}
    many_s = _start(user, server | {"networks": [network], "min_count": MANY})
    yield value_row(f"{MANY} servers at once, POST to running, s", many_s, at_most=10)
    each_mib = (_beside_qemu_mib() - before_mib) / MANY
    yield value_row("memory beside QEMU, MiB a guest", each_mib, at_most=40)
    control_mib = _memory_mib(Path(f"/proc/{hosts.one.pid('control')}"), "Rss:")
    yield value_row("memory of the control process, MiB", control_mib, at_most=250)


def _servers(user: User, query: str = "") -> list[dict[str, str]]:
    return user.ask("GET", f"{NOVA}/servers{query}")["servers"]


def _start(user: User, server: dict[str, object]) -> float:
    """Return how long it takes until the servers of a request are active."""
    began_s, count = time.monotonic(), server.get("min_count", 1)
    user.ask("POST", f"{NOVA}/servers", {"server": server})
    until(lambda: len(_servers(user, "?status=ACTIVE")) == count, pause_s=LOOK_S * count)
    return time.monotonic() - began_s


def _delete_all(user: User) -> None:
    for server in _servers(user):
        user.ask("DELETE", f"{NOVA}/servers/{server['id']}")
    until(lambda: not _servers(user))


def _silence_s(user: User, server_id: str, host: str) -> float:
    """Move a server; return the longest time in which its floating IP answered no ping."""
    has_moved = Event()
    with ThreadPoolExecutor() as threads:
        heard = threads.submit(_ping, user.address(), has_moved)
        try:
            time.sleep(0.5)
            user.migrate_live(server_id, host)
            user.inside("true")
        finally:
            has_moved.set()
    return max(after - before for before, after in pairwise(heard.result()))


def _ping(address: str, is_over: Event) -> list[float]:
    """Return when it began, when echoes came, and when it ended."""
    times_s = [time.monotonic()]
    with socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP) as icmp:
        icmp.settimeout(LOOK_S)
        while not is_over.wait(LOOK_S):
            icmp.sendto(b"\x08\x00\xf7\xfd\x00\x01\x00\x01", (address, 0))
            try:
                while True:
                    packet, (sender, _) = icmp.recvfrom(100)
                    if sender == address and packet[20] == 0:  # an echo behind IP's header
                        times_s.append(time.monotonic())
            except TimeoutError:
                continue
    return [*times_s, time.monotonic()]


def _beside_qemu_mib() -> float:
    return sum(_memory_mib(process, "Pss:") for process in Path("/proc").glob("[0-9]*"))


def _memory_mib(process: Path, kind: str) -> float:
    """Return the memory of a process; none for a guest, and for one that has ended."""
    try:
        if (process / "comm").read_text().startswith("qemu-system"):
            return 0
        words = (process / "smaps_rollup").read_text().split()
    except (FileNotFoundError, ProcessLookupError):
        return 0
    return int(words[words.index(kind) + 1]) / KIB


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder, two_hosts(Path(folder)) as both:
        print(json.dumps(list(_measure(both))))
