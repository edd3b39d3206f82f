"""Removing a cloud's networks restores the host's IP forwarding."""

import subprocess
from pathlib import Path

import pytest

from net.agent import plan
from net.agent.kernel.apply import execute
from net.agent.kernel.state import read
from net.agent.removal import remove_networks
from net.agent.shape import Shape
from net.agent.shapes.host import host_place
from net.agent.shapes.network import SETTINGS
from net.protocol.host_names import RUN, uplink
from tests.net.documents import CLOUD

pytestmark = [pytest.mark.slow, pytest.mark.sandbox]
FORWARDING = Path("/proc/sys/net/ipv4/ip_forward")


def turn_on(initial):
    FORWARDING.write_text(initial)
    execute(host_place(CLOUD), [plan.SetSysctl("ipv4/ip_forward", "1")])


def after_removal():
    remove_networks(CLOUD)
    return FORWARDING.read_text().strip()


@pytest.mark.parametrize("initial", ["0", "1"])
def test_it_returns_to_its_earlier_value(initial):
    turn_on(initial)
    assert after_removal() == initial
    assert not list(RUN.glob("forwarding*"))


def test_an_interface_that_forwarded_before_still_does():
    own = Path("/proc/sys/net/ipv4/conf/lo/forwarding")
    FORWARDING.write_text("0")
    own.write_text("1")
    turn_on("0")
    assert (after_removal(), own.read_text()) == ("0", "1\n")


@pytest.mark.parametrize(
    ("name", "kind"), [(uplink("fffff", "fffff"), "veth"), ("docker0", "bridge")]
)
def test_it_stays_on_while_others_need_it(name, kind):
    turn_on("0")
    subprocess.run(["ip", "link", "add", name, "type", kind], check=True)
    assert after_removal() == "1"
    subprocess.run(["ip", "link", "delete", name], check=True)
    assert after_removal() == "0"


def test_a_network_gets_its_settings_in_one_pass_on_a_host_that_forwards():
    FORWARDING.write_text("0")
    FORWARDING.write_text("1")  # new namespaces inherit that
    place = host_place(CLOUD)
    desired = Shape(settings={path: SETTINGS[path] for path in SETTINGS if "ipv4/" in path})
    execute(place, plan.plan(desired, Shape(settings=read(place, desired.settings).settings)))
    assert read(place, desired.settings).settings == desired.settings
