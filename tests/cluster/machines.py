"""A cluster of machines in a sandbox, set up by `cluster init` and `node join` with all roles.

Each machine has its own network and /run, and a cable to a switch on which the test is a client.
"""

import json
import os
import re
import signal
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import trio

from atoll.compiled import INTERPRETED
from atoll.data_folder import DataFolder
from atoll.status import failover_view
from atoll.supervisor.answer import ask
from atoll.world import real_world
from tests.cloud.running_cloud import ATOLL, wait_for
from tests.compute.real_cloud import namespaces_of, processes_in
from tests.pages import Shell

NAMES = ("one", "two", "three")
CLIENT = "198.18.0.100"
PATIENCE_S = 240
SETTINGS = """
[server]
workers = 1
[compute]
accelerator = "tcg"
[net]
lan = "eth0:198.18.0.192/28"
[supervisor]
ready_deadline_s = 300
silence_s_max = 300
"""
_BOOT = "mount -t tmpfs run /run && mkdir /run/netns && ip link set lo up && echo up && exec cat"


class Machine:
    """A machine that has nothing but its data folder when it boots."""

    def __init__(self, folder: Path, number: int, flags: tuple[str, ...]) -> None:
        self.name, self.address = NAMES[number - 1], f"198.18.0.{number}"
        self.folder = DataFolder(folder / self.name)
        self.program = ATOLL
        self._number, self._flags = number, flags
        self._cable = f"cable{number}"
        self._init: subprocess.Popen[bytes] | None = None
        self._frozen: list[int] = []
        self.folder.root.mkdir()
        self.folder.config_file.write_text(SETTINGS)

    @property
    def is_on(self) -> bool:
        return self._init is not None

    def atoll(self, *words: str, check: bool = True) -> str:
        """Run a command on the machine, and return all that it printed."""
        environment = {**os.environ, "ATOLL_DATA": str(self.folder.root), INTERPRETED: ""}
        done = subprocess.run(
            [*self.enter(), *self.program, *words],
            env=environment,
            capture_output=True,
            text=True,
            timeout=PATIENCE_S,
        )
        assert done.returncode == 0 or not check, (self.name, words[:2], done.stdout, done.stderr)
        return done.stdout + done.stderr

    def roles(self) -> list[dict[str, Any]]:
        """Return the supervisor's status of each process."""
        return trio.run(ask, real_world().network, self.folder.socket, "status")["roles"]

    def view(self) -> dict[str, Any]:
        """Return which node is active and which are standbys, as this one sees it."""
        with suppress(ConnectionError):
            if view := failover_view(self.roles()):
                return dict(view)
        return {"active": "", "standbys": [], "term": 0}

    def events(self) -> list[dict[str, Any]]:
        """Return its log over all boots."""
        lines = self.folder.log.read_text().splitlines()
        return [json.loads(line) for line in lines if line.startswith("{") and line.endswith("}")]

    def boot(self) -> None:
        """Switch the machine on, without starting Atoll."""
        command = ["unshare", "--net", "--mount", "sh", "-c", _BOOT]
        self._init = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self._init.stdout.readline() == b"up\n"
        there = " ".join(self.enter())
        _run(
            f"ip link add {self._cable} type veth peer name eth0 netns {self._init.pid}",
            f"ip link set {self._cable} master switch up",
            f"{there} ip address add {self.address}/24 dev eth0",
            f"{there} ip link set eth0 address 02:00:00:00:18:0{self._number} up",
        )

    def start(self) -> None:
        """Start Atoll, as its systemd unit would."""
        self.atoll("up", "--detach", *self._flags)

    def power_on(self) -> None:
        self.boot()
        self.start()

    def power_off(self) -> None:
        """Take the power away; no connection is closed properly."""
        if self._init is None:
            return

        _run(f"ip link set {self._cable} nomaster")
        self.freeze()  # or they would see each other die
        others = [pid for pid in self._frozen if pid != self._init.pid]
        while self._signal(signal.SIGKILL, others):
            time.sleep(0.05)
            others = [pid for pid in self.processes() if pid != self._init.pid]
        _run(f"ip link delete {self._cable}")
        self._init.kill()
        self._init.communicate()
        self._init = None

    def freeze(self) -> None:
        """Stop all processes, guests included. The kernel still accepts connections."""
        self._frozen = self._signal(signal.SIGSTOP, self.processes())

    def thaw(self) -> None:
        self._signal(signal.SIGCONT, self._frozen)

    def cut_off(self) -> None:
        _run(f"ip link set {self._cable} nomaster")

    def reconnect(self) -> None:
        _run(f"ip link set {self._cable} master switch")

    def processes(self) -> list[int]:
        """Return the machine's processes."""
        return processes_in(namespaces_of(self._init.pid))

    def _signal(self, number: int, pids: list[int]) -> list[int]:
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, number)
        return pids

    def enter(self) -> list[str]:
        """Return the words that run the rest of a command on the machine."""
        return ["nsenter", "--target", str(self._init.pid), "--net", "--mount", "--wd"]


class MachineShell(Shell):
    """A root shell on a machine, for `tests.pages`. A command after `poweroff` boots it again."""

    def __init__(self, machine: Machine) -> None:
        root = machine.folder.root
        super().__init__(root.with_suffix(".home"), ATOLL_DATA=root)
        self.prologue.append(f"hostname {machine.name}; cd")
        self.machine = machine
        machine.folder.config_file.write_text(re.sub(r"lan = .*\n", "", SETTINGS))

    def run(self, command):
        if command.startswith("poweroff"):
            self.machine.power_off()
            return 0, ""
        if not self.machine.is_on:
            self.machine.boot()
        return super().run(command, [*self.machine.enter(), "unshare", "--uts"])


def active_of(machines: list[Machine]) -> Machine:
    """Wait until all agree on the active machine and are its standbys; return it."""

    def agreed() -> Machine | None:
        views = [machine.view() for machine in machines]
        active = next((one for one in machines if one.name == views[0]["active"]), None)
        others = {one.name for one in machines if one is not active}
        is_agreed = active and all(view["active"] == active.name for view in views)
        return active if is_agreed and all(others == set(v["standbys"]) for v in views) else None

    return wait_for(agreed, PATIENCE_S)


@contextmanager
def booted_machines(folder: Path, *flags: str) -> Iterator[list[Machine]]:
    """Run three machines on which Atoll has not run yet; `flags` are for `atoll up`."""
    machines = [Machine(folder, number + 1, flags) for number in range(len(NAMES))]
    _run("ip link add switch type bridge", f"ip address add {CLIENT}/24 dev switch")
    _run("ip link set switch address 02:00:00:00:18:64 up")
    try:
        for machine in machines:
            machine.boot()
        yield machines
    finally:
        for machine in machines:
            machine.power_off()
        _run("ip link delete switch")


@contextmanager
def three_machines(folder: Path, *flags: str) -> Iterator[list[Machine]]:
    """Run a cluster whose store has a copy on each machine; `flags` are for `atoll up`."""
    with booted_machines(folder, *flags) as machines:
        first = machines[0]
        token = first.atoll("cluster", "init", "--address", first.address, "--name", first.name)
        first.start()
        for machine in machines[1:]:
            machine.atoll("node", "join", token.split()[-1], "--name", machine.name)
        with ThreadPoolExecutor() as threads:
            list(threads.map(Machine.start, machines[1:]))
        wait_for(lambda: _is_filled(first), PATIENCE_S)
        active_of(machines)
        yield machines


def _is_filled(machine: Machine) -> bool:
    fleet = json.loads(machine.atoll("status", "--json", check=False)).get("fleet")
    is_up = fleet and [device["state"] for device in fleet["devices"]] == ["up"] * len(NAMES)
    return bool(is_up and fleet["rings"]["stage"] == "rest")


def _run(*commands: str) -> None:
    for command in commands:
        subprocess.run(command.split(), check=True)
