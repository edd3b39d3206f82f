"""Networks on a host: throughput, rule updates, time to the first DHCP lease, and an idle agent.

The suite runs in a sandbox, which needs root.
"""

from __future__ import annotations

import http.client
import json
import os
import select
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from shutil import which
from typing import Any

import trio

from atoll.cluster import read_cluster
from atoll.world import real_world
from benchmarks import net_packets
from benchmarks.cloud import Cloud
from benchmarks.load import HOST, KIB, NotInstalledError, RefusedRequestError
from benchmarks.report import Row, value_row
from benchmarks.sandbox import sandboxed_rows
from net.agent.kernel.programs import batch
from net.agent.netns import inside, make_namespace
from net.agent.tuntap import open_tap
from net.protocol.taps import Tap, take_tap, taps_socket
from net.settings import NetSettings

SERVICES_PORT = 5000
NETWORKS, PORTS_EACH = 10, 100
CHECK_INTERVAL_S = NetSettings().check_interval_s
DEADLINE_S = 120


def run(quick: bool) -> list[Row]:
    """Measure in a sandbox. A quick run leaves out the idle agent, which takes a minute."""
    if not all(map(which, ("dnsmasq", "busybox"))):
        raise NotInstalledError("it needs dnsmasq and busybox")
    return sandboxed_rows(__name__, *(["--quick"] if quick else []))


class Client:
    """The administrator of a cloud."""

    def __init__(self, cloud: Cloud) -> None:
        self._taps = taps_socket(read_cluster(real_world().disk, cloud.data).cluster_id)
        self._token, told, domain = "", cloud.credentials, {"domain": {"id": "default"}}
        user = {"name": told["OS_USERNAME"], "password": told["OS_PASSWORD"], **domain}
        identity = {"methods": ["password"], "password": {"user": user}}
        scope = {"project": {"name": told["OS_PROJECT_NAME"], **domain}}
        token = self._ask(
            "POST", "/identity/v3/auth/tokens", auth={"identity": identity, "scope": scope}
        )
        self._ask("PUT", f"/network/v2.0/quotas/{token['project']['id']}", quota={"port": -1})

    def network(self, ports: int) -> Tap:
        """Make a network with a subnet and ports; return the tap of the last."""
        of = {"network_id": self._ask("POST", "/network/v2.0/networks", network={})["id"]}
        self._ask(
            "POST", "/network/v2.0/subnets", subnet={"cidr": "10.9.0.0/24", "ip_version": 4, **of}
        )
        last = self._ask("POST", "/network/v2.0/ports", ports=[of] * ports)[-1]
        return trio.run(lambda: take_tap(self._taps, last["id"], deadline_s=DEADLINE_S))

    def balancer_s(self) -> float:
        """Return how long it takes until a new load balancer with a listener is active."""
        path, listener = (
            "/load-balancer/v2/lbaas/loadbalancers",
            {"protocol": "HTTP", "protocol_port": 80},
        )
        network = self._ask("GET", "/network/v2.0/networks?name=private")[0]["id"]
        begin_s = time.monotonic()
        made = self._ask(
            "POST", path, loadbalancer={"vip_network_id": network, "listeners": [listener]}
        )
        while (
            status := self._ask("GET", f"{path}/{made['id']}")["provisioning_status"]
        ) != "ACTIVE":
            if time.monotonic() - begin_s > DEADLINE_S:
                raise RefusedRequestError(f"the load balancer stays {status}")
            time.sleep(0.02)
        took_s = time.monotonic() - begin_s
        self._ask("DELETE", f"{path}/{made['id']}?cascade=true")
        return took_s

    def _ask(self, method: str, path: str, **body: object) -> Any:
        with closing(http.client.HTTPConnection(HOST, SERVICES_PORT, timeout=DEADLINE_S)) as client:
            headers = {"X-Auth-Token": self._token, "Content-Type": "application/json"}
            client.request(method, path, json.dumps(body) if body else None, headers)
            answer = client.getresponse()
            if answer.status >= 300:
                raise RefusedRequestError(f"{method} {path}: {answer.status} {answer.read()!r}")
            self._token = answer.getheader("X-Subject-Token", self._token)
            return next(iter(json.loads(answer.read() or "{}").values()), None)


def _cloud_rows(quick: bool) -> Iterator[Row]:
    with tempfile.TemporaryDirectory(prefix="atoll-bench-") as folder:
        flags = (
            "--workers",
            "1",
            "--devices",
            "1",
            "--services",
            "storage,identity,network,load-balancer",
        )
        cloud = Cloud(Path(folder) / "data", flags)
        try:
            cloud.start()
            client = Client(cloud)
            times_s = [_first_lease_s(client, f"client{number}") for number in range(5)]
            name = "network, subnet and port until a client has its lease, s"
            yield value_row(name, statistics.median(times_s), at_most=1)
            yield value_row("the same, as the first on a host, s", times_s[0])
            active_s = statistics.median(client.balancer_s() for _ in range(3))
            yield value_row("load balancer until it is active, s", active_s, at_most=1)
            if not quick:
                for _ in range(NETWORKS):
                    os.close(client.network(PORTS_EACH).fd)
                yield from _idle_rows(cloud.pids["net"])
        finally:
            cloud.stop()


def _first_lease_s(client: Client, guest: str) -> float:
    make_namespace(guest)
    own, begin_s = inside(guest, lambda: open_tap("eth0")), time.monotonic()
    tap = client.network(1)
    inside(guest, lambda: batch("ip", [f"link set eth0 address {tap.mac} up"]))
    command = ("busybox", "udhcpc", "-f", "-n", "-q", "-T1", "-s", "/bin/true")
    asking = inside(guest, lambda: subprocess.Popen(command, stderr=subprocess.DEVNULL))
    other = {own: tap.fd, tap.fd: own}
    while asking.poll() is None:  # carries frames, as QEMU would
        for fd in select.select(list(other), [], [], 0.002)[0]:
            os.write(other[fd], os.read(fd, 65_536))
    if asking.returncode:
        raise RefusedRequestError("the client gets no lease")
    return time.monotonic() - begin_s


def _idle_rows(pid: int) -> Iterator[Row]:
    """Watch the agent for as long as it takes to check the whole host once."""

    def cpu_s() -> float:
        ticks = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:15]
        return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")  # with the programs that it ran

    time.sleep(CHECK_INTERVAL_S + 1)  # the first check after a change still belongs to it
    before_s = cpu_s()
    time.sleep(CHECK_INTERVAL_S)
    name = f"agent with {NETWORKS * PORTS_EACH:,} ports in {NETWORKS} networks"
    yield value_row(
        f"{name}, idle, % of a core", 100 * (cpu_s() - before_s) / CHECK_INTERVAL_S, at_most=1
    )
    kib = Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0]
    yield value_row(f"{name}, most MiB", int(kib) / KIB, at_most=150)


if __name__ == "__main__":
    is_quick = "--quick" in sys.argv
    print(json.dumps([*net_packets.rows(is_quick), *_cloud_rows(is_quick)]))
