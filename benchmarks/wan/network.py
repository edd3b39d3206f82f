"""Network namespaces that a router connects. Only packets of impaired links leave the kernel."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from itertools import permutations

from benchmarks.load import Host
from benchmarks.wan import delay_line

MTU = 9000
_ROUTER = ("nsenter", "--net=/run/netns/router")
_TABLE = 100


class Network:
    """Creates hosts that last as long as the sandbox.

    Attributes:
        hosts: the first is the sandbox's own namespace, so clients reach it on the loopback.
    """

    def __init__(self, count: int) -> None:
        _ip((), "netns add router")
        settings = ("ip_forward=1", "conf.all.rp_filter=0", "conf.default.rp_filter=0")
        command = [*_ROUTER, "sysctl", "-q", *(f"net.ipv4.{setting}" for setting in settings)]
        subprocess.run(command, check=True)
        self.hosts = [_create_host(number) for number in range(count)]

    @contextmanager
    def impaired(
        self, numbers: Collection[int], *, round_trip_s: float = 0.0, loss: float = 0.0
    ) -> Iterator[None]:
        """Impair all links of these hosts; `loss` applies to each direction. It cannot nest."""
        rules = [
            f"iif host{source} to {self.hosts[target].address} table {_TABLE}"
            for source, target in permutations(range(len(self.hosts)), 2)
            if source in numbers or target in numbers
        ]
        arguments = (delay_line.__file__, "line", str(round_trip_s / 2), str(loss))
        command = [*_ROUTER, "nice", "-n-15", sys.executable, "-I", *arguments]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
            try:
                if process.stdout is None or not process.stdout.readline():
                    raise OSError("cannot create a tun device")
                _ip(
                    _ROUTER,
                    f"link set line mtu {MTU} qlen 10000 up",
                    f"route add default dev line table {_TABLE}",
                    *(f"rule add {rule}" for rule in rules),
                )
                yield
            finally:
                process.kill()
                _ip(_ROUTER, f"rule flush table {_TABLE}")


def _create_host(number: int) -> Host:
    name, gateway = f"host{number}", f"10.98.{number}.1"
    host = Host(f"10.98.{number}.2", ("nsenter", f"--net=/run/netns/{name}") if number else ())
    if number:
        _ip((), f"netns add {name}")
    _ip(
        host.enter,
        f"link add uplink mtu {MTU} type veth peer name {name} mtu {MTU} netns router",
        f"address add {host.address}/24 dev uplink",
        "link set lo up",
        "link set uplink up",
        f"route add 10.98.0.0/16 via {gateway}",
    )
    _ip(_ROUTER, f"address add {gateway}/24 dev {name}", f"link set {name} up")
    return host


def _ip(enter: tuple[str, ...], *commands: str) -> None:
    subprocess.run([*enter, "ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)
