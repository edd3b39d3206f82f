"""Real guests on two hosts: they move, and are found again when a host is gone."""

import os
import signal
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from atoll.supervisor.lock import holder
from atoll.world import real_world
from compute.agent.lease import Lease
from compute.agent.paths import guests_folder, watchdog_lock
from compute.protocol.desired_state import FENCE_S
from tests.compute.real_cloud import is_over, process_of
from tests.compute.real_user import (
    BOOT,
    COUNT,
    GLANCE,
    NEUTRON,
    NOVA,
    PATIENCE_S,
    RECOUNT,
    User,
    until,
)
from tests.compute.two_hosts import TwoHosts, two_hosts

pytestmark = [pytest.mark.long, pytest.mark.sandbox]


@pytest.fixture
def hosts(tmp_path: Path, tiny_image: Path) -> Iterator[TwoHosts]:
    with two_hosts(tmp_path, "--set", 'net.physical_networks=["office:office"]') as hosts:
        yield hosts
    assert hosts.one.surprises() == hosts.two.surprises() == []


@pytest.fixture
def user(hosts: TwoHosts) -> User:
    user = User(hosts.one.folder.root)
    until(lambda: user.hosts_up() == {"one", "two"})
    return user


def test_a_guest_moves_there_and_back_and_loses_no_write(hosts: TwoHosts, user: User) -> None:
    server_id = user.create(availability_zone="nova:one")
    assert user.becomes(server_id) == "one"
    boot = user.inside(f"{COUNT} {BOOT}")
    user.migrate_live(server_id, "two")
    assert user.inside(BOOT) == boot
    assert "ready after" in user.act(server_id, "os-getConsoleOutput", {})["output"]
    left = hosts.two.atoll("node", "leave", patience_s=PATIENCE_S)
    assert left.returncode == 0, left.stderr
    assert user.becomes(server_id) == "one"
    hosts.switch_off()
    assert user.inside(f"{RECOUNT}; {BOOT}").split() == ["0", boot]


def test_copies_of_a_server_outlive_their_host(hosts: TwoHosts, user: User) -> None:
    first = user.create()
    user.first_boot(first)
    user.inside("echo original >/root/note; sync")
    user.act(first, "createImage", {"name": "copy"})
    image_id = user.named(f"{GLANCE}/images?status=active", "copy")["id"]
    user.ask("DELETE", f"{NOVA}/servers/{first}")
    copies = {name: user.create(name, imageRef=image_id) for name in ("a", "b", "c")}
    before = {name: user.becomes(id_) for name, id_ in copies.items()}
    assert set(before.values()) == {"one", "two"}
    boots = {name: user.inside(f"hostname >>/root/note; sync; {BOOT}", name) for name in copies}

    hosts.switch_off()
    until(lambda: {user.becomes(id_) for id_ in copies.values()} == {"one"})
    for name in copies:
        *note, boot = user.inside(f"cat /root/note; {BOOT}", name).split()
        assert note == ["original", name]
        assert (boot == boots[name]) == (before[name] == "one")

    hosts.switch_on()  # and starts none of them a second time
    until(lambda: not list(guests_folder(hosts.two.folder.root).iterdir()))
    assert {user.becomes(id_) for id_ in copies.values()} == {"one"}


def office_port(user: User) -> tuple[str, str]:
    """Return a port on a provider network, and its address."""
    flat = {"provider:network_type": "flat", "provider:physical_network": "office"}
    network = {"network": {**flat, "port_security_enabled": False}}
    within = {"network_id": user.ask("POST", f"{NEUTRON}/networks", network)["network"]["id"]}
    pools = [{"start": "198.19.0.10", "end": "198.19.0.20"}]
    subnet = {"cidr": "198.19.0.0/24", "ip_version": 4, "allocation_pools": pools, **within}
    user.ask("POST", f"{NEUTRON}/subnets", {"subnet": subnet})
    port = user.ask("POST", f"{NEUTRON}/ports", {"port": within})["port"]
    return port["id"], port["fixed_ips"][0]["ip_address"]


def test_a_guest_outlives_host_and_control_and_never_answers_twice(
    hosts: TwoHosts, user: User
) -> None:
    def answers() -> bool:
        ping = ("busybox", "ping", "-c1", "-W2", address)
        return subprocess.run(ping, capture_output=True).returncode == 0

    def inside(command: str) -> list[str]:
        ssh, *options = user.ssh()
        words = (ssh, "-o", f"HostName={address}", *options, command)
        return subprocess.check_output(words, text=True, timeout=PATIENCE_S).split()

    port_id, address = office_port(user)
    server_id = user.create(availability_zone="nova:two", networks=[{"port": port_id}])
    user.first_boot(server_id)
    inside("echo kept >/root/note; sync")
    hosts.switch_off()
    hosts.switch_on()
    assert inside("cat /root/note") == ["kept"]
    if user.becomes(server_id) == "one":  # the host took too long to boot
        user.migrate_live(server_id, "two")
    # Read-only, so that no write can block the guest. The root is busy until its boot scripts end.
    inside("until mount -o remount,ro /; do sleep 1; done")
    old, lease = process_of(hosts.two, server_id), Lease(hosts.two.folder.root, real_world())

    control = hosts.one.pid("control")
    os.kill(control, signal.SIGSTOP)
    until(lambda: not lease.is_valid())
    time.sleep(FENCE_S)  # in which the watchdog could do wrong
    until(answers, 30)
    os.kill(control, signal.SIGCONT)
    until(lease.is_valid)

    hosts.plug_cable(is_in=False)
    assert answers()
    until((guests_folder(hosts.one.folder.root) / server_id).exists, pause_s=0.1)
    assert not answers(), "the new guest has not booted yet"
    assert not is_over(old)
    assert user.becomes(server_id) == "one"
    assert inside("cat /root/note") == ["kept"]

    hosts.two.kill_supervisor()
    assert holder(watchdog_lock(hosts.two.folder.root))
    hosts.plug_cable(is_in=True)
    hosts.start_two()
    until(lambda: is_over(old))
