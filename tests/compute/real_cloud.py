"""A cloud with networks and servers, in a sandbox, and those who use it."""

import json
import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

from compute.defaults.names import FIRST_FLAVOR, FIRST_IMAGE, FIRST_KEY_PAIR, ssh_config
from identity.roster.folder import IdentityFolder
from net.defaults.names import FIRST_PORT
from tests.cloud.running_cloud import RunningCloud, wait_for

PATIENCE_S = 240
FLAGS = (
    *("--registry", "atoll.registry", "--workers", "1"),  # all services
    *("--set", "compute.accelerator=tcg"),
    *("--set", "supervisor.ready_deadline_s=300", "--set", "supervisor.silence_s_max=120"),
)
CLIENTS = Path(__file__).parents[2] / ".venv-clients" / "openstack" / "bin"
OURS = ("atoll.cli", "atoll.role", "net.metadata", "agent.watchdog", "dnsmasq", "qemu-")
"""What the command lines of a cloud's processes have."""


class Client:
    """The command line, as the demo project's administrator has it."""

    def __init__(self, cloud: RunningCloud) -> None:
        self._data = cloud.folder.root
        clouds = IdentityFolder(self._data).clouds
        told = {"OS_CLOUD": "atoll", "OS_CLIENT_CONFIG_FILE": str(clouds)}
        self._environment = {**os.environ, **told}

    def run(self, *words: str) -> Any:
        """Return what a command tells, as JSON where it can."""
        done = subprocess.run(
            [CLIENTS / "openstack", *words],
            env=self._environment,
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode == 0, (words, done.stderr)
        return json.loads(done.stdout) if "json" in words else done.stdout

    def create(self) -> str:
        """Have the first server made, and return its id."""
        made_of = ("--image", FIRST_IMAGE, "--flavor", FIRST_FLAVOR, "--port", FIRST_PORT)
        asked = (*made_of, "--key-name", FIRST_KEY_PAIR, "-f", "json", FIRST_PORT)
        return str(self.run("server", "create", *asked)["id"])

    def becomes(self, server: str, status: str) -> None:
        """Wait until a server has a status."""

        def has_become() -> bool:
            shown = self.run("server", "show", server, "-f", "json")
            assert shown["status"] != "ERROR", shown["fault"]
            return bool(shown["status"] == status)

        wait_for(has_become, PATIENCE_S)

    def inside(self, command: str) -> str:
        """Return what a command prints in the first server, once one can log in."""
        words = ("ssh", "-F", str(ssh_config(self._data)), FIRST_PORT, command)
        done = subprocess.run(
            words, capture_output=True, text=True, timeout=PATIENCE_S, check=False
        )
        assert done.returncode == 0, (command, done.stderr)
        return done.stdout


def end(cloud: RunningCloud) -> None:
    """Leave no process behind, guests included, whatever happened."""
    cloud.end()
    for process in processes(*OURS):
        os.kill(process, signal.SIGKILL)


def process_of(cloud: RunningCloud, server_id: str) -> int:
    """Return the process that a server is."""
    path = cloud.folder.root / "compute" / "guests" / server_id / "pid"
    return int(wait_for(path.read_text))  # it is empty while QEMU starts


def is_over(process: int) -> bool:
    """Return whether a process has ended, though nobody has asked how."""
    try:
        return ") Z " in Path(f"/proc/{process}/stat").read_text()
    except FileNotFoundError:
        return True


def namespaces_of(process: int) -> set[str]:
    """Return the names of a process's mount and network namespaces."""
    return {os.readlink(f"/proc/{process}/ns/{kind}") for kind in ("mnt", "net")}


def processes_in(namespaces: set[str]) -> list[int]:
    """Return a machine's processes. Some have left its mounts, and others its network."""
    pids = []
    for pid in (int(path.name) for path in Path("/proc").glob("[0-9]*")):
        with suppress(OSError):
            if namespaces_of(pid) & namespaces and not is_over(pid):
                pids.append(pid)
    return pids


def processes(*words: str) -> Iterator[int]:
    """Walk the processes in this sandbox whose command lines have one of these words."""
    for path in Path("/proc").glob("[0-9]*"):
        try:
            command = (path / "cmdline").read_bytes().decode(errors="replace")
        except (FileNotFoundError, ProcessLookupError):
            continue
        if any(word in command for word in words):
            yield int(path.name)


def traces() -> list[str]:
    """Return what a cloud with servers leaves on a machine while it runs."""
    commands = (
        ("ip", "netns"),
        ("ip", "-brief", "link"),
        ("nft", "--stateless", "list", "ruleset"),
    )
    told = [subprocess.check_output(command, text=True) for command in commands]
    run = Path("/run/atoll")
    return [*told, *map(str, run.glob("*")), *map(str, processes(*OURS))]
