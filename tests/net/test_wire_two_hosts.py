"""A real cloud of two hosts: two projects with the same addresses, while agents and a host die."""

import os
import signal
import subprocess
import time
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest
import trio

from atoll.cluster import read_cluster
from atoll.failures import UnavailableError
from atoll.world import real_world
from net.protocol.taps import Tap, inspect, take_tap, taps_socket
from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.compute.real_user import User
from tests.compute.two_hosts import ONE, TwoHosts, two_hosts
from tests.net.guest import Guest
from tests.net.traffic import caller, carries, connection, flood, is_stopped

pytestmark = [pytest.mark.long, pytest.mark.sandbox]

PATIENCE_S = 120
TAKE_OVER_S_MAX = 10
API = "/network/v2.0"
ADDRESSES = {"one": "10.5.0.11", "two": "10.5.0.12"}


class Project:
    """A network behind a router on the second host, with a guest on each host."""

    def __init__(self, hosts: TwoHosts, stack: ExitStack, name: str) -> None:
        self._hosts, self._stack, self._name = hosts, stack, name
        self.user = user = User(hosts.one.folder.root)
        self.id = user.ask("POST", "/v3/projects", {"project": {"name": name}})["project"]["id"]
        self.public = user.ask("GET", f"{API}/networks?name=public")["networks"][0]["id"]
        of = {"network_id": self.make("network")["id"]}
        self.subnet = self.make("subnet", cidr="10.5.0.0/24", ip_version=4, **of)["id"]
        modes = {"ipv6_ra_mode": "slaac", "ipv6_address_mode": "slaac"}
        second = self.make("subnet", cidr="fd05::/64", ip_version=6, **modes, **of)["id"]
        self.router = self.make("router", external_gateway_info={"network_id": self.public})["id"]
        for subnet in (self.subnet, second):
            user.ask(
                "PUT", f"{API}/routers/{self.router}/add_router_interface", {"subnet_id": subnet}
            )
        (agent,) = wait_for(lambda: user.ask("GET", f"{API}/agents?host=two")["agents"], PATIENCE_S)
        user.ask("POST", f"{API}/agents/{agent['id']}/l3-routers", {"router_id": self.router})
        hosts.two.kill("net")
        self.ports = {
            host: self.make(
                "port", fixed_ips=[{"ip_address": at}], **{"binding:host_id": host}, **of
            )
            for host, at in ADDRESSES.items()
        }
        hosts.one.kill("net")
        web = {
            "direction": "ingress",
            "protocol": "tcp",
            "port_range_min": 80,
            "port_range_max": 80,
        }
        self.make(
            "security_group_rule", security_group_id=self.ports["one"]["security_groups"][0], **web
        )
        self.floating = self.expose(self.ports["one"]["id"])
        self.one, self.two = self.switch_on("one"), self.switch_on("two")

    def make(self, kind: str, **attributes: object) -> Any:
        body = {kind: {"project_id": self.id, **attributes}}
        api = "/load-balancer/v2/lbaas" if kind == "loadbalancer" else API
        return self.user.ask("POST", f"{api}/{kind.replace('_', '-')}s", body)[kind]

    def expose(self, port: str) -> str:
        return self.make("floatingip", floating_network_id=self.public, port_id=port)[
            "floating_ip_address"
        ]

    def router_host(self) -> str:
        return self.user.ask("GET", f"{API}/routers/{self.router}/l3-agents")["agents"][0]["host"]

    def switch_on(self, host: str, life: int = 1) -> str:
        """Return the namespace of a guest that has its address."""
        path = socket_of(getattr(self._hosts, host))

        def tap() -> Tap | None:
            try:
                return trio.run(lambda: take_tap(path, self.ports[host]["id"], deadline_s=10))
            except UnavailableError:  # the agent is starting
                return None

        taken = wait_for(tap, PATIENCE_S)
        guest = Guest(f"{self._name}-{host}-{life}", taken.fd, taken.mac)
        self._stack.enter_context(closing(guest))
        wait_for(lambda: "obtained" in guest.lease(), PATIENCE_S)
        return guest.name

    def check(self, other: "Project") -> None:
        """See that its guests reach what they should, and nothing else."""
        wait_for(lambda: not is_stopped(self.two, other.one, other.floating), PATIENCE_S)
        for fixed in self.ports["two"]["fixed_ips"]:
            address = fixed["ip_address"]
            wait_for(lambda at=address: not is_stopped(self.one, self.two, at, 22), PATIENCE_S)
        assert caller(self.one, other.one, other.floating) == self.floating
        assert is_stopped(self.one, other.one, other.floating, 22)
        assert is_stopped(self.two, "", ONE, 8088)
        with pytest.raises(ConnectionRefusedError):  # by its own guest of that address
            caller(self.one, other.two, ADDRESSES["two"])


def test_guests_on_every_host_reach_the_cloud(tmp_path: Path) -> None:
    def status(guest: str, path: str) -> str:
        curl = ["ip", "netns", "exec", guest, "curl", "-s", "--noproxy", "*", "-m", "20"]
        curl += ["-o", "/dev/null", "-w", "%{http_code}", f"http://169.254.169.254:{path}"]
        return subprocess.run(curl, capture_output=True, text=True, check=False).stdout

    with two_hosts(tmp_path) as hosts, ExitStack() as stack:
        red = Project(hosts, stack, "red")
        for guest in (red.one, red.two):
            for path in ("5000/identity/v3", "8080/minio/health/live"):
                wait_for(lambda guest=guest, path=path: status(guest, path) == "200", PATIENCE_S)
            assert status(guest, "8080/-/metrics") in ("401", "403", "404")


def test_projects_stay_apart_and_reachable_while_agents_and_a_host_die(tmp_path: Path) -> None:
    with two_hosts(tmp_path) as hosts, ExitStack() as stack:
        red, blue = (Project(hosts, stack, name) for name in ("red", "blue"))
        pool = {"protocol": "TCP", "lb_algorithm": "ROUND_ROBIN"}
        pool["members"] = [{"address": ADDRESSES["one"], "protocol_port": 80}]
        listener = {"protocol": "TCP", "protocol_port": 81, "default_pool": pool}
        balancer = red.make("loadbalancer", vip_subnet_id=red.subnet, listeners=[listener])
        balanced = red.expose(balancer["vip_port_id"])
        red.check(blue)
        blue.check(red)
        with connection(red.two, blue.one, blue.floating) as kept:
            for cloud in (hosts.one, hosts.two):
                cloud.kill("net")
                end_s = time.monotonic() + PATIENCE_S
                while not has_settled(cloud):
                    assert time.monotonic() < end_s
                    assert flood(red.one, red.two, ADDRESSES["two"], 100)[0] == 100
                assert carries(*kept)

            os.kill(hosts.two.pid("net"), signal.SIGSTOP)
            end_s = time.monotonic() + TAKE_OVER_S_MAX
            while time.monotonic() < end_s:
                blue.check(red)
            assert red.router_host() == "two", "a silent agent's routers go on"
            assert carries(*kept)

        begin_s = time.monotonic()
        hosts.switch_off()
        wait_for(lambda: not is_stopped("", red.one, red.floating), PATIENCE_S)
        print(f"taken over in {time.monotonic() - begin_s:.1f} s")  # noqa: T201
        assert time.monotonic() - begin_s < 3 * TAKE_OVER_S_MAX  # the machine may be busy
        wait_for(lambda: has_settled(hosts.one))
        assert caller("", red.one, balanced, 81, at=80) == "10.5.0.1"

        hosts.switch_on()
        red.two, blue.two = red.switch_on("two", 2), blue.switch_on("two", 2)
        red.check(blue)
        assert hosts.one.atoll("net", "routers", red.router).stdout.endswith(" ok\n")
        assert hosts.one.atoll("net", "drift").stdout == "no drift\n"


def socket_of(cloud: RunningCloud) -> Path:
    """Return the socket of a host's agent; each host has a /run of its own."""
    socket = taps_socket(read_cluster(real_world().disk, cloud.folder.root).cluster_id)
    return Path(f"/proc/{cloud.supervisor_pid}/root{socket}")


def has_settled(cloud: RunningCloud) -> bool:
    """Return whether a host's agent knows its networks again."""
    try:
        return bool(trio.run(inspect, socket_of(cloud), "networks"))
    except UnavailableError:
        return False
