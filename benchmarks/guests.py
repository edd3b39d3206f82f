"""Real guests under emulation (TCG): time to boot, migrate and recover, and memory overhead.

Recovery is timed from `kill -9` until the guest has written to its disk over SSH and has obeyed an
API request. RabbitMQ and PostgreSQL are restarted at once; the host stays off. The suite runs two
hosts in a sandbox, which needs root.
"""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from itertools import pairwise
from pathlib import Path
from threading import Event

from benchmarks.load import KIB, NotInstalledError
from benchmarks.report import Row, value_row
from benchmarks.sandbox import sandboxed_rows
from compute.defaults.names import first_image
from tests.atoll.bus.rabbitmq import IS_INSTALLED, RabbitMQ, rabbitmq
from tests.atoll.sql.postgresql import PROGRAMS, PostgreSQL, postgresql
from tests.cloud.running_cloud import RunningCloud
from tests.compute.real_cloud import FLAGS, end, process_of
from tests.compute.real_user import COUNT, NEUTRON, NOVA, RECOUNT, User, until
from tests.compute.two_hosts import TwoHosts, two_hosts

MANY = 10
LOOK_S = 0.02


def run(quick: bool) -> list[Row]:
    """Measure in a sandbox; a quick run is the same."""
    if not (first_image().exists() and PROGRAMS and IS_INSTALLED):
        raise NotInstalledError("it needs PostgreSQL, RabbitMQ and build/tiny.qcow2")
    return sandboxed_rows(__name__)


def _measure(folder: Path) -> Iterator[Row]:
    with two_hosts(folder) as hosts:
        user = User(hosts.one.folder.root)
        until(lambda: len(user.hosts_up()) == 2)
        yield from _starts_and_moves(hosts, user)
        yield from _deaths_on_hosts(hosts, user)
    yield from _deaths_of_bus_and_database(folder)


def _starts_and_moves(hosts: TwoHosts, user: User) -> Iterator[Row]:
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
    user.inside(COUNT)
    silence_s = max(_silence_s(user, web["id"], host) for host in ("two", "one"))
    yield value_row("live migration, longest silence, s", silence_s, at_most=1)
    yield value_row("live migration, lost writes", int(user.inside(RECOUNT)), at_most=0)
    _delete_all(user)

    before_mib = _beside_qemu_mib()
    network = {"uuid": user.named(f"{NEUTRON}/networks", "private")["id"]}
    many_s = _start(user, server | {"networks": [network], "min_count": MANY})
    yield value_row(f"{MANY} servers at once, POST to running, s", many_s, at_most=10)
    each_mib = (_beside_qemu_mib() - before_mib) / MANY
    yield value_row("memory beside QEMU, MiB a guest", each_mib, at_most=40)
    control_mib = _memory_mib(Path(f"/proc/{hosts.one.pid('control')}"), "Rss:")
    yield value_row("memory of the control process, MiB", control_mib, at_most=250)
    _delete_all(user)


def _deaths_on_hosts(hosts: TwoHosts, user: User) -> Iterator[Row]:
    server_id = user.create(availability_zone="nova:two")
    user.first_boot(server_id)
    deaths = {
        "the API and its own bus": partial(hosts.one.kill, "control"),
        "the agent": partial(hosts.two.kill, "compute"),
        "the volume front": partial(hosts.two.kill, "nbd"),
        "QEMU": lambda: os.kill(process_of(hosts.two, server_id), signal.SIGKILL),
        "the host": hosts.switch_off,
    }
    for victim, kill in deaths.items():
        yield _recovery(user, server_id, victim, kill)


def _deaths_of_bus_and_database(folder: Path) -> Iterator[Row]:
    def restart(server: RabbitMQ | PostgreSQL) -> None:
        server.kill()
        server.start()

    cloud = RunningCloud(folder / "alone")
    with rabbitmq(folder) as bus, postgresql() as database, ExitStack() as stack:
        stack.callback(end, cloud)
        cloud.start(
            *FLAGS, "--set", f"bus.url={bus.url}", "--set", f"database.url={database.url()}"
        )
        user = User(cloud.folder.root)
        server_id = user.create()
        user.first_boot(server_id)
        yield _recovery(user, server_id, "RabbitMQ", partial(restart, bus))
        yield _recovery(user, server_id, "PostgreSQL", partial(restart, database))


def _recovery(user: User, server_id: str, victim: str, kill: Callable[[], None]) -> Row:
    """Return how long it takes until all is as before a death."""

    def listens() -> bool:  # ssh would wait ever longer between its tries
        with suppress(OSError), socket.create_connection((address, 22), timeout=0.5):
            return True
        return False

    address = user.address()
    user.inside(f"echo {victim} >/root/note; sync")
    began_s = time.monotonic()
    kill()
    until(listens, pause_s=LOOK_S)
    assert user.inside("cat /root/note && rm /root/note && sync") == victim
    user.becomes(server_id)
    for action, status in (("pause", "PAUSED"), ("unpause", "ACTIVE")):
        user.act(server_id, action)
        user.becomes(server_id, status)
    return value_row(f"recovery from loss of {victim}, s", time.monotonic() - began_s, at_most=60)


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
    with tempfile.TemporaryDirectory() as folder:
        print(json.dumps(list(_measure(Path(folder)))))
