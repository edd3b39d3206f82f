"""Three hosts upgrade from df910c93 one by one, while guests run and a client writes."""

import json
import logging
import subprocess
from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from atoll.version import full_version
from net.defaults.names import FIRST_PORT
from tests.cloud.journal import Writer
from tests.cloud.running_cloud import ATOLL, RunningCloud
from tests.cloud.swift_client import SwiftClient, log_in
from tests.cluster.machines import NAMES, active_of, booted_machines
from tests.cluster.writing import Writing
from tests.compute.real_user import BOOT, COUNT, NOVA, RECOUNT, User, until
from tests.released.test_released_services import RELEASED

pytestmark = [pytest.mark.long, pytest.mark.guest, pytest.mark.sandbox(deadline_s=1800)]
log = logging.getLogger(__name__)

PATIENCE_S = 120
OLD = "0.2.0 or older"
SETTINGS = """
server.workers = 1
compute.accelerator = "tcg"
storage.write_deadline_s = 3
supervisor = {ready_deadline_s = 300, silence_s_max = 300}
"""


class Tenant(User):
    """Logs in to servers from the host that has the gateway of the floating IPs."""

    def __init__(self, machines):
        super().__init__(machines[0].folder.root)
        self._machines = machines

    def ssh(self, name=FIRST_PORT, user="root"):
        def gateways():
            route = ["ip", "route", "get", self.address(name)]
            return [
                one
                for one in self._machines
                if subprocess.run([*one.enter(), *route], capture_output=True).returncode == 0
            ]

        return [*until(gateways, PATIENCE_S)[0].enter(), *super().ssh(name, user)]

    def migrate_paused(self, server_id, host):
        """As the manual says for emulated guests on hosts of older releases."""
        self.act(server_id, "pause")
        self.becomes(server_id, "PAUSED")
        self.migrate_live(server_id, host, "PAUSED")
        self.act(server_id, "unpause")
        self.becomes(server_id)

    def set_host(self, name, status):
        action = f"{NOVA}/os-services/{status}"
        self.ask("PUT", action, {"host": name, "binary": "nova-compute"})


def build_released_cluster(machines):
    """Follow the documentation of df910c93."""
    first, *others = machines
    seed, bus = f"{first.address}:6201", f"{first.address}:6202"
    for machine in machines:
        machine.program = [str(RELEASED)]
        settings = f'{SETTINGS}server.listen = "{machine.address}:8080"\n'
        if machine is first:
            settings += f'bus = {{listen = "{bus}", host = "one"}}\n'
        machine.folder.config_file.write_text(settings)
    token = first.atoll("cluster", "init", "--address", seed).split()[-1]
    first.start()
    for machine in others:
        own = f"{machine.address}:6201"
        machine.atoll("node", "join", seed, "--token", token, "--address", own)
        services = f"http://{first.address}:5000"
        machine.atoll("node", "host", services, "--bus", bus, "--name", machine.name)
        machine.start()
    until(lambda: is_whole(first), PATIENCE_S, pause_s=2)


def fleet(machine):
    return json.loads(machine.atoll("status", "--json", check=False))["fleet"]


def is_whole(machine):
    status = fleet(machine)
    is_up = [device["state"] for device in status["devices"]] == ["up"] * len(NAMES)
    return is_up and status["rings"]["stage"] == "rest" and status["under_replicated"] == 0


def door(machine):
    """Return a machine's S3 and Swift address, as the Swift clients of the tests take it."""
    credentials = RunningCloud(machine.folder.root).credentials
    return SimpleNamespace(host=machine.address, port=8080, starts=0, credentials=credentials)


@contextmanager
def writing_through(machine, container):
    with SwiftClient(door(machine)) as client:
        assert client.put(f"/{container}").status == 201
    writer = Writer(door(machine), log_in(door(machine)), container, 0)
    writing = Writing([writer], (container, container))
    writer.start()
    try:
        writing.go_on()
        yield writing
        writing.go_on()
    finally:
        writer.stop()
    journal = writer.journal
    log.info("%d writes, the longest took %.1f s", journal.acknowledged, writer.longest_s)


def upgrade(machine, other, tenant):
    """Follow docs/how-to/upgrade.md, leaving the guests on the host; return what was written."""
    tenant.set_host(machine.name, "disable")
    with writing_through(other, machine.name) as writing:
        machine.atoll("down", "--keep-guests")
        writing.go_on()
        machine.program = ATOLL
        machine.start()
    until(lambda: tenant.hosts_up() == set(NAMES), PATIENCE_S)
    tenant.set_host(machine.name, "enable")
    until(lambda: is_whole(machine), PATIENCE_S, pause_s=2)
    log.info("%s is upgraded\n%s", machine.name, machine.atoll("status", check=False))
    return writing


@pytest.mark.skipif(not RELEASED.exists(), reason="`make test-long` builds df910c93")
def test_a_rolling_upgrade(tmp_path):
    with booted_machines(tmp_path) as machines:
        one, two, three = machines
        build_released_cluster(machines)
        tenant = Tenant(machines)
        until(lambda: tenant.hosts_up() == set(NAMES), PATIENCE_S)
        hosts = {"kept": "one", "moved": "two"}
        ids = {name: tenant.create(name, availability_zone=f"nova:{hosts[name]}") for name in hosts}
        assert {name: tenant.becomes(ids[name]) for name in ids} == hosts
        boots = {name: tenant.inside(f"{BOOT}; {COUNT}", name) for name in ids}

        written = [upgrade(one, two, tenant)]
        assert [node["version"] for node in fleet(one)["nodes"]] == [full_version(), OLD, OLD]
        ids["between"] = tenant.create("between", availability_zone="nova:three")
        assert tenant.becomes(ids["between"]) == "three"
        boots["between"] = tenant.inside(BOOT, "between")
        tenant.migrate_paused(ids["moved"], "one")  # from the old version to the new one

        written.append(upgrade(two, three, tenant))
        tenant.migrate_live(ids["moved"], "three")  # and back
        written.append(upgrade(three, one, tenant))
        tenant.migrate_live(ids["between"], "two")
        assert {node["version"] for node in fleet(two)["nodes"]} == {full_version()}
        assert not any(machine.folder.node_certificate.exists() for machine in machines)

        for machine in machines:
            one.atoll("node", "rename", f"{machine.address}:6201", machine.name)  # one host name
            machine.atoll("control", "standby", "on")
        assert active_of(machines) is one
        one.atoll("control", "move", "two")
        assert active_of(machines) is two
        tenant.migrate_live(ids["kept"], "two")

        assert {name: tenant.inside(BOOT, name) for name in ids} == boots
        assert [tenant.inside(RECOUNT, name) for name in hosts] == ["0", "0"]
        for writing in written:
            writing.check(door(three))
            assert writing.writers[0].journal.unknown <= 1  # in progress when the node stopped
