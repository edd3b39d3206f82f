"""PostgreSQL on a mounted volume, on nearly full disks, while parts of the cluster are killed."""

import os
import re
import shutil
import subprocess
import tempfile
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path

import psycopg
import pytest

from atoll.disk_file.programs import daemon_command, fuse_command
from tests.atoll.sql.postgresql import PROGRAMS, PostgreSQL
from tests.cloud.running_cloud import wait_for
from tests.cloud.volume_commands import ask, options, qemu_io, run
from tests.cluster.faulty_disk import FaultyDisk
from tests.cluster.small_disks import nodes_on_disks

pytestmark = [pytest.mark.long, pytest.mark.sandbox]

MIB = 2**20
DISK_MIB, VOLUME_MIB = 2048, 512
FULL = 0.8
BALANCES = {
    "accounts": "abalance",
    "tellers": "tbalance",
    "branches": "bbalance",
    "history": "delta",
}


@pytest.fixture
def nodes(tmp_path):
    with nodes_on_disks(tmp_path, DISK_MIB * MIB) as nodes:
        yield nodes


def fullness(nodes):
    usages = [shutil.disk_usage(node.storage.device(node.index)) for node in nodes]
    return min(usage.used / usage.total for usage in usages)


def fill(nodes):
    """Write the whole volume, and then objects until each disk is 80 % full without its log."""
    owner, s3 = nodes[0], nodes[0].s3()
    ask(owner, lambda client: client.create("disk", VOLUME_MIB * MIB))
    qemu_io(ask(owner, lambda client: client.attach("disk", "fill")).uri, f"write 0 {VOLUME_MIB}M")
    ask(owner, lambda client: client.detach("disk", "fill"))
    wait_for(lambda: not any(owner.storage.devices.glob("*/open/*")), 120)
    s3.create_bucket(Bucket="filling")
    body = os.urandom(16 * MIB)
    for number in count():
        spare = sum(path.stat().st_size for path in owner.storage.devices.glob("*/spare/*"))
        if fullness(nodes) - spare / (DISK_MIB * MIB) >= FULL:
            return
        s3.put_object(Bucket="filling", Key=str(number), Body=body)


@contextmanager
def exported(node, file):
    """Attach the volume, and make it the content of a file."""
    uri = ask(node, lambda client: client.attach("disk", "host")).uri
    file.touch()
    socket, pid_file = file.with_suffix(".nbd"), file.with_suffix(".pid")
    socket.unlink(missing_ok=True)
    daemon = daemon_command("volume", str(socket), is_read_only=False)
    daemon[1:1] = "--blockdev", f"{options(uri)},node-name=volume"
    with ExitStack() as stack:
        stack.callback(stack.enter_context(subprocess.Popen(daemon)).kill)
        wait_for(socket.exists)
        fuse = subprocess.Popen(fuse_command(file, str(socket), pid_file))
        stack.callback(stack.enter_context(fuse).kill)
        wait_for(lambda: file.stat().st_size)
        stack.callback(run, "umount", "--lazy", str(file))
        yield file
    ask(node, lambda client: client.detach("disk", "host"))


@contextmanager
def database(file):
    """Run PostgreSQL on a file system. In the end both crash, and lose what they did not sync."""
    with tempfile.TemporaryDirectory() as scratch, ExitStack() as stack:
        disk = FaultyDisk(file, Path(scratch))
        run("mount", "-o", "loop", str(file), scratch)
        stack.callback(disk.unmount)
        server = PostgreSQL(disk.folder)
        if not (disk.folder / "data").exists():
            server.initialize("--data-checksums")
        server.start(fsync="on", max_wal_size="64MB")
        stack.callback(disk.break_down)
        stack.callback(server.kill)
        yield server.url()


def query(url, text):
    with psycopg.connect(url) as connection:
        return connection.execute(text).fetchone()[0]


def transactions(url):
    return query(url, "SELECT count(*) FROM pgbench_history")


def pgbench_during(url, fault):
    """Return how many transactions were committed; some are before the fault, and some after."""
    before = transactions(url)
    command = [PROGRAMS / "pgbench", "--no-vacuum", "--client=4", "--transactions=1500", url]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as pgbench:
        wait_for(lambda: transactions(url) > before + 500, 120)
        fault()
        assert pgbench.poll() is None
        report = pgbench.communicate(timeout=600)[0]
    assert pgbench.returncode == 0, report
    return int(re.search(r"actually processed: (\d+)", report)[1])


def test_no_committed_transaction_is_lost(nodes, tmp_path):
    owner, second, third = nodes
    fill(nodes)
    faults = (
        second.kill_node,
        lambda: owner.kill("nbd"),
        lambda: (third.kill_node(), owner.kill("nbd")),
    )
    with exported(owner, tmp_path / "first") as file:
        run("mkfs.ext4", "-q", "-E", "nodiscard", str(file))
        with database(file) as url:
            run(PROGRAMS / "pgbench", "--initialize", "--scale=8", url, patience_s=600)
            committed = sum(pgbench_during(url, fault) for fault in faults)
            assert fullness(nodes) > FULL - 0.05  # blocks of zeroes take no space
    with exported(second, tmp_path / "second") as file, database(file) as url:
        assert transactions(url) == committed
        sums = (f"SELECT sum({column}) FROM pgbench_{table}" for table, column in BALANCES.items())  # noqa: S608
        assert len({query(url, text) for text in sums}) == 1
        checks = ("--install-missing", "--heapallindexed", "--parent-check")
        assert run(PROGRAMS / "pg_amcheck", *checks, url, patience_s=600) == ""
