"""Follows the tutorial "Three nodes, and one fails" on three machines in a sandbox."""

import logging

import pytest

from tests.cluster.machines import MachineShell, booted_machines
from tests.cluster.switch_watch import connections_between
from tests.pages import Reader
from tests.tutorials.test_tutorials import TUTORIALS

pytestmark = [pytest.mark.long, pytest.mark.guest, pytest.mark.sandbox(deadline_s=1800)]
log = logging.getLogger(__name__)


def test_three_nodes(tmp_path):
    with (
        booted_machines(tmp_path) as machines,
        connections_between([machine.address for machine in machines]) as connections,
    ):
        shells = {machine.name: MachineShell(machine) for machine in machines}
        Reader(TUTORIALS / "three-nodes.md", shells, {"192.168.1.": "198.18.0."}).follow()
    log.info("connections: %s", sorted(connections))
    assert connections >= {(6201, True), (6202, True)}
    assert [port for port, is_tls in connections if not is_tls] == []
