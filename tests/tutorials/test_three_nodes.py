"""Follows the tutorial "Three nodes, and one fails" on three machines in a sandbox."""

import logging
import re
import subprocess
import time

import pytest

from tests.cluster.machines import booted_machines
from tests.cluster.switch_watch import connections_between
from tests.tutorials.test_tutorials import BLOCK, PATH, TUTORIALS, matches

pytestmark = [pytest.mark.long, pytest.mark.guest, pytest.mark.sandbox(deadline_s=1800)]
log = logging.getLogger(__name__)

STEP = re.compile(r"^(\w+)\$ (.*)\n((?:(?!\w+\$ ).*\n)*)", re.MULTILINE)
PATIENCE_S, PAUSE_S = 150, 4
SETTINGS = """
server.workers = 1
compute.accelerator = "tcg"
supervisor = {ready_deadline_s = 300, silence_s_max = 300}
"""


class Shell:
    """A root shell on one machine, which remembers its variables."""

    def __init__(self, machine):
        self.machine, self._is_off = machine, False
        self._prologue = [f"hostname {machine.name}"]
        self._home = machine.folder.root.with_suffix(".home")
        self._home.mkdir()
        machine.folder.config_file.write_text(SETTINGS)

    def run(self, command):
        """Return the exit status and the output of a command."""
        if command.startswith("poweroff"):
            self.machine.power_off()
            self._is_off = True
            return 0, ""
        if self._is_off:
            self.machine.boot()
            self._is_off = False
        script = "\n".join((*self._prologue, command))
        done = subprocess.run(
            [*self.machine.enter(), "unshare", "--uts", "bash", "-c", script],
            env={"PATH": PATH, "HOME": self._home, "ATOLL_DATA": self.machine.folder.root},
            cwd=self._home,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=300,
        )
        if re.match(r"\. |\w+=", command):
            self._prologue.append(command)
        return done.returncode, done.stdout


def test_three_nodes(tmp_path):
    page = (TUTORIALS / "three-nodes.md").read_text().replace("192.168.1.", "198.18.0.")
    steps = [step for block in BLOCK.findall(page) for step in STEP.findall(block)]
    mismatches, token = [], ""
    with (
        booted_machines(tmp_path) as machines,
        connections_between([machine.address for machine in machines]) as connections,
    ):
        shells = {machine.name: Shell(machine) for machine in machines}
        for name, command, expected in steps:
            started_s, repeats = time.monotonic(), "# repeat until" in command
            while True:
                status, output = shells[name].run(command.replace("TOKEN", token))
                if not repeats or matches(expected, output):
                    break
                assert time.monotonic() - started_s < PATIENCE_S, (name, command, output)
                time.sleep(PAUSE_S)
            log.info("%s$ %s (%.0f s)\n%s", name, command, time.monotonic() - started_s, output)
            assert status == 0 or command == "atoll status", (name, command, output)
            mismatches += [] if matches(expected, output) else [(name, command, output)]
            token = token or output.split()[-1]
    log.info("connections: %s", sorted(connections))
    assert mismatches == []
    assert connections >= {(6201, True), (6202, True)}
    assert [port for port, is_tls in connections if not is_tls] == []
