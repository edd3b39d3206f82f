"""The condition of each shipped alert is caused, and a real Prometheus fires the alert."""

import os
import re
import signal
import subprocess
import sys
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from types import SimpleNamespace
from urllib.error import HTTPError

import pytest

from benchmarks.disks.loop_devices import mounted, set_limits, throttle
from benchmarks.wan.cluster import run_atoll
from benchmarks.wan.network import Network
from storage.sites.lag import LATE_S
from tests.atoll.metrics.test_monitoring_files import RULES, TARGETS
from tests.atoll.test_certificate_expiry import authority
from tests.atoll.transit_server import transit_server
from tests.cloud.prometheus import needs_prometheus, watching
from tests.cloud.running_cloud import wait_for
from tests.cloud.swift_client import SwiftClient
from tests.cloud.test_cloud_monitoring import fail_device
from tests.cloud.test_cloud_payload_damage import flip_at
from tests.cloud.test_cloud_s3 import s3_client
from tests.cloud.volume_commands import qemu_io, volume
from tests.cluster.hosts import SCRAPED, hosts, start
from tests.cluster.test_cluster_joining import PATIENCE_S, free_address, nodes
from tests.volume.volume_cloud import FLAGS, VolumeCloud

__all__ = ["nodes"]

THREE_COPIES = ("--workers", "1", "--devices", "3", "--replicas", "3")
OF_THIS_MACHINE = {"AtollDeviceNearlyFull"}
"""The disk that the tests run on may be nearly full."""


def test_each_alert_is_caused_here():
    calls = re.findall(r"wait_until_firing\(([^)]*)", Path(__file__).read_text())
    assert set(re.findall(r"Atoll\w+", " ".join(calls))) == RULES.keys()


def set_size(folder, size):
    subprocess.run(["mount", "-o", f"remount,size={size}", folder], check=True)


@needs_prometheus
@pytest.mark.long
@pytest.mark.process
def test_the_alert_of_a_restore_survives_a_crash(cloud, tmp_path):
    cloud.start("--workers", "1")
    with SwiftClient(cloud) as client:
        client.put("/c")
        client.put("/c/o", b"data")
        program = Path(__file__).with_name("trash_object.py")
        subprocess.run([sys.executable, "-P", program, cloud.folder.root], check=True)
        assert client.get("/c/o").body == b"data"
    cloud.kill("disk-0")
    with watching([cloud], tmp_path / "prometheus") as prometheus:
        prometheus.wait_until_firing("AtollRestoredFromTrash")


@needs_prometheus
@pytest.mark.long
@pytest.mark.process
def test_the_alert_of_a_certificate_ends_with_its_renewal(cloud, tmp_path):
    (path := tmp_path / "ca.pem").write_bytes(authority(9).public_pem)
    url = f"postgresql://127.0.0.1/unused?sslrootcert={path}"
    cloud.start("--workers", "1", "--services", "storage", "--set", f"database.url={url}")
    with watching([cloud], tmp_path / "prometheus") as prometheus:
        prometheus.wait_until_firing("AtollCertificateExpiring")
        path.write_bytes(authority(90).public_pem)
        prometheus.wait_until_clear("AtollCertificateExpiring")


@needs_prometheus
@pytest.mark.long
@pytest.mark.sandbox
def test_alerts_of_one_node(cloud, tmp_path):
    small = cloud.storage.device(2)
    small.mkdir(parents=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2g", "tmpfs", small], check=True)
    cloud.start(*THREE_COPIES, "--set", "storage.volume_rehearsal_interval_s=2")
    volume(cloud, "create", "disk", "--size", "8M")
    qemu_io(uri := volume(cloud, "attach", "disk")["uri"], "write -P 3 0 1M")
    volume(cloud, "backup", "disk", "monday")

    with SwiftClient(cloud) as client, watching([cloud], tmp_path / "prometheus") as prometheus:
        for target in TARGETS:  # the dashboard's queries are valid
            query = target["expr"].replace("$instance", ".+")
            prometheus.query(query.replace("$__rate_interval", "1m"))
        assert prometheus.firing() <= OF_THIS_MACHINE

        client.put("/c")
        before = set(cloud.storage.devices.glob("*/payload/??/*"))
        assert client.put("/c/o", os.urandom(2**21)).status == 201
        copies = sorted(set(cloud.storage.devices.glob("*/payload/??/*")) - before)
        flip_at(0)(copies[0])
        cloud.atoll("fsck")
        (chunk,) = client.listing("/volume-backups", prefix="chunks/")
        assert client.delete(f"/volume-backups/{chunk['name']}").status == 204
        cloud.atoll("keeper", "pause", "auditor")
        prometheus.wait_until_firing(
            "AtollDeviceCorruption", "AtollBackupFailed", "AtollKeeperPaused"
        )

        cloud.atoll("keeper", "resume")
        disk = os.statvfs(small)
        set_size(small, (disk.f_blocks - disk.f_bfree) * disk.f_bsize + 2**20)
        prometheus.wait_until_firing("AtollDeviceNearlyFull", "AtollDeviceFull")
        set_size(small, "2g")
        for _ in range(3):
            cloud.kill("nbd")
            cloud.wait_until_running()
        prometheus.wait_until_firing("AtollProcessCrashing")
        prometheus.wait_until_clear("AtollKeeperPaused", "AtollDeviceFull")

        qemu_io(uri, "write -P 4 1M 4k")
        fail_device(cloud, 1)
        prometheus.wait_until_firing("AtollCopiesMissing", "AtollVolumeCopiesMissing")
        prometheus.wait_until_firing("AtollDeviceDown", "AtollProcessDown", "AtollRepairHeld")
        assert prometheus.firing().isdisjoint(("AtollLastCopy", "AtollStoreErrors"))
        fail_device(cloud, 2)
        prometheus.wait_until_firing(
            "AtollLastCopy", "AtollStoreErrors", provoke=lambda: client.get("/c/o")
        )
        fail_device(cloud, 0)
        prometheus.wait_until_firing("AtollDataLost")
        cloud.stop()
        prometheus.wait_until_firing("AtollScrapeFailing")


@needs_prometheus
@pytest.mark.long
@pytest.mark.sandbox
def test_alerts_of_a_cluster(tmp_path):
    with hosts(tmp_path / "data", 3, ["3"]) as cluster:
        first, _, last = cluster
        last.set_clock(3600)
        start(cluster, *SCRAPED)
        with watching(cluster, tmp_path / "prometheus") as prometheus:
            prometheus.wait_until_firing("AtollClockOff")
            assert prometheus.firing() <= {"AtollClockOff", *OF_THIS_MACHINE}
            first.atoll("keeper", "pause", "replicator")
            first.atoll("device", "add", "--timeout", "5")
            prometheus.wait_until_firing("AtollRingChangeStuck")
            with last.cut_off("input", "output"):
                prometheus.wait_until_firing("AtollNodeSilent")
            prometheus.wait_until_clear("AtollNodeSilent")


@needs_prometheus
@pytest.mark.long
def test_alerts_of_failover(nodes, tmp_path):
    """The second node is no standby, and the first one stops."""
    first, second, _ = nodes
    flags = ("--workers", "1", "--services", "identity")
    token = first.atoll("cluster", "init", "--address", free_address()).stdout.split()[-1]
    first.start(*flags)
    own = ("--address", free_address(), "--no-standby", "--no-compute")
    joined = second.atoll("node", "join", token, *own, patience_s=PATIENCE_S)
    assert joined.returncode == 0, joined.stderr
    second.start(*flags)
    with watching([first, second], tmp_path / "prometheus") as prometheus:
        prometheus.wait_until_firing("AtollNoStandby")
        assert "AtollServicesDown" not in prometheus.firing()
        first.stop()
        prometheus.wait_until_firing("AtollServicesDown")


@needs_prometheus
@pytest.mark.long
@pytest.mark.sandbox
def test_alerts_of_services(tmp_path, request):
    """The volume agent hangs, and the services lose the store."""
    cloud = VolumeCloud(tmp_path / "data")
    request.addfinalizer(cloud.end)
    services = ("--services", "identity,image,volume", "--set", "database.copy_interval_s=1")
    cloud.start(*FLAGS, *THREE_COPIES, *services)
    cloud.log_in()
    project = cloud.do("POST", "projects", {"project": {"name": "doomed"}}, "identity")

    def upload():
        with suppress(HTTPError):
            cloud.image(b"content")

    with watching([cloud], tmp_path / "prometheus") as prometheus:
        assert prometheus.firing() <= OF_THIS_MACHINE
        os.kill(cloud.pid("volume"), signal.SIGSTOP)
        fail_device(cloud, 1)
        fail_device(cloud, 2)
        prometheus.wait_until_firing("AtollServiceErrors", provoke=upload)
        with pytest.raises(HTTPError, match="503"):  # in effect, but not in the store
            cloud.do("DELETE", f"projects/{project['id']}", kind="identity")
        prometheus.wait_until_firing("AtollAgentDown", "AtollDutyFailing", "AtollSagaStuck")


@needs_prometheus
@pytest.mark.long
@pytest.mark.sandbox
def test_the_alert_of_over_provisioning(tmp_path, request):
    """The pool of the driver `files` has 2 GiB, and a volume of 3 GiB."""
    cloud, pool = VolumeCloud(tmp_path / "data"), tmp_path / "pool"
    request.addfinalizer(cloud.end)
    pool.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2g", "tmpfs", pool], check=True)
    files = ("--set", 'volume.drivers=["files"]', "--set", f"volume.folder={pool}")
    cloud.start(*FLAGS, "--services", "identity,image,volume", *files)
    cloud.log_in()
    cloud.do("POST", "volumes", {"volume": {"size": 3}})
    with watching([cloud], tmp_path / "prometheus") as prometheus:
        assert prometheus.firing() <= OF_THIS_MACHINE
        (pool / "other data").write_bytes(bytes(9 * 2**20))
        set_size(pool, "10m")
        prometheus.wait_until_firing("AtollVolumesOverProvisioned")


@needs_prometheus
@pytest.mark.long
def test_the_alert_of_offsite_backups(cloud, tmp_path):
    """The target is a bucket of the cloud itself, which is then deleted."""
    cloud.start("--workers", "1")
    keys, secret = cloud.credentials(), tmp_path / "secret"
    secret.write_text(keys["AWS_SECRET_ACCESS_KEY"])
    s3 = s3_client(cloud, keys)
    s3.create_bucket(Bucket="far")
    volume(cloud, "create", "disk", "--size", "8M")
    target = (
        *("far", f"{keys['AWS_ENDPOINT_URL']}/far", "--region", keys["AWS_REGION"]),
        *("--access-key", keys["AWS_ACCESS_KEY_ID"], "--secret-file", str(secret)),
        *("--new-key-file", str(tmp_path / "key")),
    )
    added = cloud.atoll("volume", "offsite", "add-target", *target)
    assert added.returncode == 0, added.stderr
    for one in s3.list_objects_v2(Bucket="far").get("Contents", ()):
        s3.delete_object(Bucket="far", Key=one["Key"])
    s3.delete_bucket(Bucket="far")
    with watching([cloud], tmp_path / "prometheus") as prometheus:
        assert prometheus.firing() <= OF_THIS_MACHINE
        cloud.atoll("volume", "offsite", "schedule", "disk", "far", "--last", "1")
        prometheus.wait_until_firing("AtollOffsiteBackupMissing")


@needs_prometheus
@pytest.mark.long
@pytest.mark.sandbox
def test_alert_of_an_overdue_audit(cloud, tmp_path):
    cloud.start("--workers", "1", "--set", "storage.audit_interval_s=3")
    with watching([cloud], tmp_path / "prometheus") as prometheus:
        cloud.atoll("keeper", "pause", "auditor")
        prometheus.wait_until_firing("AtollAuditOverdue")
        assert "whose audit is overdue: 0" in cloud.atoll("health").stdout
        cloud.atoll("keeper", "resume")
        prometheus.wait_until_clear("AtollAuditOverdue")


@needs_prometheus
@pytest.mark.long
@pytest.mark.sandbox
def test_alert_of_a_refused_vault_token(cloud, tmp_path):
    (token := tmp_path / "token").write_text("revoked")
    with transit_server() as vault:
        settings = f"--set=transit.url={vault.url}", f"--set=transit.token_file={token}"
        cloud.start("--workers", "1", *settings)
        with watching([cloud], tmp_path / "prometheus") as prometheus:
            prometheus.wait_until_firing("AtollMasterKeyAtRisk")
            assert f"write a new token to {token}" in cloud.atoll("health").stdout
            token.write_text("good")
            wait_for(lambda: "key_warning" not in cloud.status(), 120)
            prometheus.wait_until_clear("AtollMasterKeyAtRisk")


@needs_prometheus
@pytest.mark.long
@pytest.mark.sandbox
def test_alert_of_a_slow_device(cloud, tmp_path):
    slow = cloud.storage.device(2)
    with mounted(tmp_path / "image", slow, 2**31), throttle([slow]) as group, ExitStack() as stack:
        cloud.start(*THREE_COPIES)
        stack.callback(cloud.stop)
        client = stack.enter_context(SwiftClient(cloud))
        prometheus = stack.enter_context(watching([cloud], tmp_path / "prometheus"))
        client.put("/c")
        (group / "cgroup.procs").write_text(str(cloud.pid("disk-2")))
        set_limits(group, slow, iops=4)
        stack.callback(set_limits, group, slow)
        prometheus.wait_until_firing("AtollDeviceSlow", provoke=lambda: client.put("/c/o", b"x"))
        named = prometheus.query("atoll_device_slow == 1")
        assert {series["metric"]["device"] for series in named} == {"2"}


@needs_prometheus
@pytest.mark.long
@pytest.mark.sandbox
def test_alert_of_a_slow_link(tmp_path):
    network = Network(3)
    with run_atoll(tmp_path, network.hosts, flags=["--workers=1"]) as leader:
        target = SimpleNamespace(host="127.0.0.1", port=leader.port)
        with watching([target], tmp_path / "prometheus") as prometheus:
            assert "AtollLinkSlow" not in prometheus.firing()
            with network.impaired([2], round_trip_s=0.2):
                prometheus.wait_until_firing("AtollLinkSlow")
            prometheus.wait_until_clear("AtollLinkSlow")


@needs_prometheus
@pytest.mark.long
def test_alert_of_a_standby_that_lost_its_primary(nodes, tmp_path):
    primary, standby, _ = nodes
    for site in (primary, standby):
        site.start("--workers", "1")
    (token := tmp_path / "token").write_text(primary.atoll("site", "token").stdout)
    url = f"http://{primary.host}:{primary.port}"
    followed = standby.atoll("site", "follow", url, "--token-file", str(token))
    assert followed.returncode == 0, followed.stderr
    wait_for(lambda: "complete up to" in standby.atoll("site", "status").stdout)
    with watching([standby], tmp_path / "prometheus") as prometheus:
        assert prometheus.firing() <= OF_THIS_MACHINE
        primary.stop()
        time.sleep(LATE_S)
        prometheus.wait_until_firing("AtollReplicationLate")
