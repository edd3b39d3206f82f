"""A cloud of two hosts within a sandbox: `one` has services and store, and `two` has joined it.

The second machine has a network and a /run of its own, and a cable to the sandbox's network.
"""

import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.cloud.running_cloud import ATOLL, RunningCloud, wait_for
from tests.compute.real_cloud import FLAGS, end, namespaces_of, processes_in

ONE, TWO = "198.18.0.1", "198.18.0.2"
OFFICE = "198.19.0.1"
"""The first machine in a second network; both have an interface `office` there."""
SERVICES, BUS = f"http://{ONE}:5000", f"{ONE}:6202"
_BOOT = "mount -t tmpfs run /run && mkdir /run/netns && ip link set lo up && echo up && exec cat"


class TwoHosts:
    """Both hosts. `two.prefix` runs a command on the second machine."""

    def __init__(self, folder: Path, flags: tuple[str, ...]) -> None:
        self.one, self.two = RunningCloud(folder / "one"), RunningCloud(folder / "two")
        self.one.host, self.two.host = ONE, TWO
        self._flags = (*FLAGS, *flags)
        self._machine: subprocess.Popen[bytes] | None = None

    def found(self, devices_of_two: int) -> None:
        """Do what an operator does with two new machines."""
        _run("ip link add switch type bridge", f"ip address add {ONE}/24 dev switch")
        _run("ip link add office type bridge", f"ip address add {OFFICE}/24 dev office")
        _run("ip link set office address 02:00:00:00:19:01 up")
        _run("ip link set switch address 02:00:00:00:18:01 up")
        told = _atoll(self.one, "cluster", "init", "--address", f"{ONE}:6201")
        self.start_one()
        joining = ("--token", told.split()[-1], "--address", f"{TWO}:6201")
        _atoll(self.two, "node", "join", f"{ONE}:6201", *joining, "--devices", str(devices_of_two))
        self.become_host()
        self.switch_on()

    def become_host(self) -> None:
        """Point the second machine to the first one's services."""
        _atoll(self.two, "node", "host", SERVICES, "--bus", BUS, "--name", "two")

    def remove_switches(self) -> None:
        """Delete the networks between the machines."""
        _run("ip link delete switch", "ip link delete office")

    def start_one(self) -> None:
        """Start the cloud's processes on the first machine."""
        own = (f"control.listen={ONE}:5000", f"bus.listen={BUS}", "bus.host=one")
        self.one.start(*self._flags, *(word for one in own for word in ("--set", one)))

    def switch_on(self) -> None:
        """Boot the second machine, which has nothing but its data folder."""
        command = ["unshare", "--net", "--mount", "sh", "-c", _BOOT]
        self._machine = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self._machine.stdout.readline() == b"up\n"
        there = f"nsenter --target {self._machine.pid} --net --mount --wd"
        _run(
            f"ip link add cable type veth peer name eth0 netns {self._machine.pid}",
            "ip link set cable master switch up",
            f"{there} ip address add {TWO}/24 dev eth0",
            f"{there} ip link set eth0 address 02:00:00:00:18:02 up",
            f"ip link add patch type veth peer name office netns {self._machine.pid}",
            "ip link set patch master office up",
            f"{there} ip link set office up",
        )
        self.two.prefix = tuple(there.split())
        self.start_two()

    def start_two(self) -> None:
        """Start the cloud's processes on the second machine."""
        self.two.start(*self._flags)

    def plug_cable(self, *, is_in: bool) -> None:
        """Cut the second machine off from all but `OFFICE`, or connect it again."""
        _run(f"ip link set cable {'master switch' if is_in else 'nomaster'}")

    def switch_off(self) -> None:
        """Take the second machine's power; it says no goodbye."""
        if self._machine is None:
            return
        _run("ip link delete cable", "ip link delete patch")
        namespaces = namespaces_of(self._machine.pid)

        def is_dark() -> bool:
            left = processes_in(namespaces)
            for pid in left:
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            return not left

        files = Path(f"/proc/{self._machine.pid}/ns")
        with (files / "mnt").open(), (files / "net").open():  # so that nothing gets their numbers
            wait_for(is_dark)
        self._machine.communicate()
        self._machine = None
        self.two.end()


@contextmanager
def two_hosts(
    folder: Path, *flags: str, devices_of_two: int = 0, program: list[str] = ATOLL
) -> Iterator[TwoHosts]:
    """Have both hosts running, with further flags of `atoll up`."""
    hosts = TwoHosts(folder, flags)
    hosts.one.program = hosts.two.program = program
    try:
        hosts.found(devices_of_two)
        yield hosts
    finally:
        hosts.switch_off()
        end(hosts.one)
        hosts.remove_switches()


def _atoll(cloud: RunningCloud, *words: str) -> str:
    done = cloud.atoll(*words, patience_s=240)
    assert done.returncode == 0, done.stderr
    return done.stdout


def _run(*commands: str) -> None:
    for command in commands:
        subprocess.run(command.split(), check=True)
