"""Two control processes share PostgreSQL and RabbitMQ, and each of the four fails amid operations.

Each round starts a boot, an attachment, a live migration and a stack update, and then injects one
fault. An operation may fail, but its status must be true, and nothing may leak or run twice.
"""

import os
import signal
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from threading import Event, Thread

import psycopg
import pytest

from tests.atoll.bus.rabbitmq import rabbitmq
from tests.atoll.sql.postgresql import postgresql
from tests.compute.real_cloud import end, process_of, processes
from tests.compute.real_user import BOOT, COUNT, NEUTRON, NOVA, RECOUNT, User, until
from tests.compute.two_hosts import ONE, TWO, TwoHosts

pytestmark = [pytest.mark.long, pytest.mark.sandbox, pytest.mark.server]

HOST = "OS-EXT-SRV-ATTR:host"
LONG_OUTAGE_S = 35
"""Enough for the leases of sagas to expire, and for every host to have been silent too long."""
BUSY = """
    SELECT name || ' of ' || server_id FROM compute.saga
    UNION ALL SELECT task_state FROM compute.server WHERE task_state != ''
    UNION ALL SELECT 'tombstone ' || id FROM compute.tombstone
    UNION ALL SELECT purpose FROM volume.disk_order
    UNION ALL SELECT 'stack ' || action FROM orchestration.stack WHERE status = 'IN_PROGRESS'
"""
ATTACHED = (
    "SELECT server_id, volume_id, host FROM compute.disk",
    "SELECT server_id, volume_id, host FROM volume.attachment",
)


class ActiveHosts(TwoHosts):
    """Both hosts run the services, as the manual describes."""

    def __init__(self, folder, stack):
        self._folder, self._stack = folder, stack
        super().__init__(folder, ())

    def start_one(self):
        self.broker = self._stack.enter_context(rabbitmq(self._folder, ONE))
        self.database = self._stack.enter_context(postgresql())
        url = self.broker.url.replace("127.0.0.1", ONE)
        self._flags += ("--set", f"bus.url={url}", "--set", f"database.url={self.database.url()}")
        self.one.start(*self._flags, *self._own("one", ONE))

    def become_host(self):
        pass

    def start_two(self):
        self.two.start(*self._flags, *self._own("two", TWO))

    def query(self, statement):
        with psycopg.connect(self.database.url()) as connection:
            return sorted(connection.execute(statement))

    @staticmethod
    def _own(name, address):
        return "--set", f"control.listen={address}:5000", "--set", f"bus.host={name}"


def guests():
    """Return the server's id of each QEMU process."""
    ids = {}
    for pid in processes("qemu-system"):
        with suppress(OSError, ValueError):
            words = Path(f"/proc/{pid}/cmdline").read_text().split("\0")
            ids[pid] = words[words.index("-uuid") + 1]
    return ids


class Workload:
    """The operations of each round, and the checks after it."""

    def __init__(self, hosts):
        self.hosts = hosts
        self.users = {name: User(getattr(hosts, name).folder.root) for name in ("one", "two")}
        user = self.user = self.users["one"]
        until(lambda: user.hosts_up() == {"one", "two"})
        self.mover = user.create(availability_zone="nova:one")
        self.holder = user.create("holder", availability_zone="nova:two")
        self.server = user.describe()
        self.network = user.named(f"{NEUTRON}/ports", "holder")["network_id"]
        self.ports = self.port_ids()
        self.stacks = user.cinder.replace("/volume/v3", "/orchestration/v1") + "/stacks"
        body = {"stack_name": "app", "template": self.template(0)}
        self.stack = f"{self.stacks}/app/{user.ask('POST', self.stacks, body)['stack']['id']}"
        self.boot = user.inside(f"{COUNT} {BOOT}")
        self.holder_boot = user.inside(BOOT, "holder")
        self.round = 0
        self.wait()

    def port_ids(self):
        return {port["id"] for port in self.user.ask("GET", f"{NEUTRON}/ports")["ports"]}

    def template(self, number):
        """Return a template in which each number replaces the server and the volume."""
        server = {"image": self.server["imageRef"], "flavor": self.server["flavorRef"]}
        server |= {"networks": [{"network": self.network}], "name": "member"}
        resources = {
            f"server{number}": {"type": "OS::Nova::Server", "properties": server},
            f"volume{number}": {"type": "OS::Cinder::Volume", "properties": {"size": 1}},
        }
        return {"heat_template_version": "2018-08-31", "resources": resources}

    def start(self, name):
        """Send a round's requests to one control process."""
        user = self.users[name]
        self.round += 1
        volumes = f"{user.cinder}/volumes"
        self.volume = user.ask("POST", volumes, {"volume": {"size": 1}})["volume"]["id"]
        self.wait()
        self.target = {"one": "two", "two": "one"}[user.becomes(self.mover)]
        user.ask("PUT", self.stack, {"template": self.template(self.round)})
        new = self.server | {"name": "new", "networks": [{"uuid": self.network}]}
        self.new = user.ask("POST", f"{NOVA}/servers", {"server": new})["server"]["id"]
        move = {"host": self.target, "block_migration": False, "disk_over_commit": False}
        user.act(self.mover, "os-migrateLive", move)
        body = {"volumeAttachment": {"volumeId": self.volume}}
        user.ask("POST", f"{NOVA}/servers/{self.holder}/os-volume_attachments", body)

    def wait(self):
        """Wait until no operation is in progress."""
        with suppress(AssertionError):
            until(lambda: not self.hosts.query(BUSY), 200, 0.25)
            return
        assert self.hosts.query(BUSY) == []

    def check(self):
        """Compare the APIs' view with the hosts, and the services' tables with each other."""
        user, query = self.user, self.hosts.query
        self.wait()
        servers = {one["id"]: one for one in user.ask("GET", f"{NOVA}/servers/detail")["servers"]}
        active = {id_: one for id_, one in servers.items() if one["status"] == "ACTIVE"}
        nodes = {id_: getattr(self.hosts, one[HOST]) for id_, one in active.items()}
        assert guests() == {process_of(node, id_): id_ for id_, node in nodes.items()}
        assert query(ATTACHED[0]) == query(ATTACHED[1])
        bound = query("SELECT device_id, host FROM net.port WHERE device_owner LIKE 'compute:%'")
        assert bound == sorted((id_, one[HOST]) for id_, one in active.items())
        assert user.ask("GET", f"{NOVA}/os-drift")["drift"] == []
        volumes = user.ask("GET", f"{user.cinder}/volumes/detail")["volumes"]
        status = next(one["status"] for one in volumes if one["id"] == self.volume)
        disks = user.inside("ls -d /sys/block/vd?", "holder").split()
        assert (status, len(disks)) in (("in-use", 2), ("available", 1))
        stack = user.ask("GET", self.stack)["stack"]
        if stack["stack_status"] == "UPDATE_COMPLETE":
            assert [one["status"] for one in servers.values() if one["name"] == "member"] == [
                "ACTIVE"
            ]
            assert len(volumes) == 2
        assert servers[self.new]["status"] == "ACTIVE" or servers[self.new]["fault"]["message"]
        assert (user.inside(BOOT), user.inside(BOOT, "holder")) == (self.boot, self.holder_boot)
        return {
            "boot": servers[self.new]["status"] == "ACTIVE",
            "attachment": status == "in-use",
            "migration": active[self.mover][HOST] == self.target,
            "stack": stack["stack_status"] == "UPDATE_COMPLETE",
        }

    def undo(self):
        """Delete the server and the volume of the last round."""
        user = self.user
        user.ask("DELETE", f"{NOVA}/servers/{self.new}")
        if user.ask("GET", f"{user.cinder}/volumes/{self.volume}")["volume"]["attachments"]:
            user.ask("DELETE", f"{NOVA}/servers/{self.holder}/os-volume_attachments/{self.volume}")
        self.wait()
        user.ask("DELETE", f"{user.cinder}/volumes/{self.volume}")

    def finish(self):
        """Delete everything, and check that nothing is left."""
        user, query = self.user, self.hosts.query
        assert user.inside(RECOUNT) == "0"
        user.ask("DELETE", self.stack)
        for server_id in (self.mover, self.holder):
            user.ask("DELETE", f"{NOVA}/servers/{server_id}")
        self.wait()
        assert user.ask("GET", self.stacks)["stacks"] == []
        assert (guests(), self.port_ids()) == ({}, self.ports)
        for table in ("volume.volume", "volume.attachment", "compute.allocation", "compute.disk"):
            assert query(f"SELECT * FROM {table}") == [], table  # noqa: S608
        disks = user.ask(
            "GET", f"{user.cinder}/manageable_volumes/detail?host=one@store", None, "3.8"
        )
        assert [one for one in disks["manageable-volumes"] if one["safe_to_manage"]] == []


@contextmanager
def no_guest_twice(except_for):
    """Fail if a server other than the migrating one ever has two QEMU processes for a second."""
    is_done, doubles = Event(), []

    def watch():
        previous = set()
        while not is_done.wait(1):  # QEMU forks once when it starts
            counts = Counter(guests().values())
            current = {id_ for id_, count in counts.items() if count > 1 + (id_ == except_for)}
            doubles.extend(current & previous)
            previous = current

    thread = Thread(target=watch)
    thread.start()
    try:
        yield
    finally:
        is_done.set()
        thread.join()
    assert doubles == []


@pytest.fixture
def workload(tmp_path: Path, tiny_image: Path) -> Iterator[Workload]:
    with ExitStack() as stack:
        hosts = ActiveHosts(tmp_path, stack)
        try:
            hosts.found(0)
            workload = Workload(hosts)
            with no_guest_twice(workload.mover):
                yield workload
        finally:
            hosts.switch_off()
            end(hosts.one)
            hosts.remove_switches()
    raised = [one for node in (hosts.one, hosts.two) for one in node.events() if "exception" in one]
    expected = ("DatabaseError", "BusyError")  # a frozen process may hold a table's lock
    assert [one for one in raised if not any(name in one["exception"] for name in expected)] == []


def restart_control(workload, name):
    node = getattr(workload.hosts, name)
    node.kill("control")
    node.wait_until_running()


def lose_control(workload, name, sign):
    """Keep a control process dead or frozen until the other one has finished its operations."""
    node = getattr(workload.hosts, name)
    pid = node.pid("control")
    node.signal(signal.SIGSTOP)  # or the supervisor would replace it
    os.kill(pid, sign)
    workload.wait()
    with suppress(ProcessLookupError):
        os.kill(pid, signal.SIGCONT)
    node.signal(signal.SIGCONT)
    time.sleep(3)  # in which a stale step could do harm
    node.wait_until_running()


def restart_server(workload, name, outage_s=0):
    server = getattr(workload.hosts, name)
    server.kill()
    time.sleep(outage_s)
    server.start()
    until(lambda: workload.user.hosts_up() == {"one", "two"})


SHORT = (
    ("one", 0.0, restart_control, "one"),
    ("two", 1.5, restart_control, "two"),
    ("one", 0.5, restart_server, "database"),
    ("two", 0.5, restart_server, "broker"),
)
TAKEOVER = (
    ("one", 0.5, lose_control, "one", signal.SIGKILL),
    ("two", 0.0, lose_control, "two", signal.SIGSTOP),
)
LONG = (
    ("two", 0.0, restart_server, "database", LONG_OUTAGE_S),
    ("one", 0.0, restart_server, "broker", LONG_OUTAGE_S),
)
"""Rounds: the process that gets the requests, the delay in seconds, and the fault."""


def test_operations_end_in_a_true_state(workload: Workload) -> None:
    outcomes = {}
    for entry in (*SHORT, *TAKEOVER, *LONG):
        name, delay_s, fault, *arguments = entry
        workload.start(name)
        time.sleep(delay_s)
        busy, started_s = workload.hosts.query(BUSY), time.monotonic()
        assert busy, "the fault must interrupt operations"
        fault(workload, *arguments)
        outcomes[entry] = workload.check()
        took_s = time.monotonic() - started_s
        print(fault.__name__, arguments, busy, outcomes[entry], f"{took_s:.0f} s", flush=True)  # noqa: T201
        workload.undo()
    workload.finish()
    assert all(all(outcomes[entry].values()) for entry in (*SHORT, *TAKEOVER)), outcomes
