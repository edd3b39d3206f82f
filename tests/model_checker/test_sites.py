"""A site is cut off, catches up and is destroyed; its standby takes over, and hands back."""

import json
import re
import shutil
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from itertools import count

import pytest

from atoll.times import parse_time
from storage.data_folder import StorageFolder
from storage.model.mutation import UpdateChangeLog
from tests.cloud.running_cloud import ATOLL
from tests.model_checker import verification
from tests.model_checker.client import Client, retry
from tests.model_checker.cluster import Cluster
from tests.model_checker.faults import (
    change_rings,
    kill_node,
    move_bucket,
    no_fault,
    rotate_master_key,
)
from tests.model_checker.model import Unavailable, Violation, expect
from tests.model_checker.run import Run
from tests.released.test_released_upgrade import IS_BUILT, PROGRAMS

pytestmark = [pytest.mark.process, pytest.mark.long]

QUEUE_S = 2
SETTINGS = {
    "storage.write_deadline_s": 30,
    "storage.request_deadline_s": 3600,
    "s3.notification_age_s_max": QUEUE_S,
    "storage.reclaim_age_s": 60,
}


def atoll(cluster, *arguments):
    done = cluster.running()[0].atoll(*arguments, patience_s=180)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def follow(standby, primary):
    node, token = primary.nodes[0], standby.site.folder.root / "token"
    token.write_text(atoll(primary, "site", "token"))
    atoll(standby, "site", "follow", f"http://{node.host}:{node.port}", "--token-file", str(token))


def catch_up(standby):
    def check(now_ms):
        status = json.loads(atoll(standby, "site", "status", "--json"))
        expect(f"the standby has caught up: {status}", status["complete_ms"] > now_ms, True)

    retry(partial(check, 1000 * time.time() + 1000), Violation)


def crash(cluster):
    for node in cluster.running():
        node.crash()


async def lose_logs(store):
    voters = store.records.context.voters
    for number in voters.replicas:
        assert (await voters.write({number: [UpdateChangeLog((), b"")]}, [number])).accepted_by()


def write_until_failure(client):
    acknowledged_s = {}
    for number in count():
        try:
            client.s3("PUT", f"last/{number}", body=b"data")
        except Unavailable:
            break
        acknowledged_s[number] = time.time()
        time.sleep(0.05)
    return acknowledged_s


@pytest.mark.parametrize(("seed", "loses_logs"), [(1, True), (2, False)])
def test_only_writes_after_the_stated_time_are_lost(tmp_path, seed, loses_logs):
    for name in "a", "b", "rebuilt":
        (tmp_path / name).mkdir()
    with Cluster(tmp_path / "a") as a, Cluster(tmp_path / "b") as b:
        a.start(3, SETTINGS)
        b.start(3, SETTINGS)
        run, keys = Run(a, seed, batch=14), a.site.credentials()

        def client(nodes):
            return a.enter_context(closing(Client(lambda: nodes, keys)))

        def continue_at(cluster):
            for bucket in run.buckets:
                bucket.client = client(cluster.nodes)
                if cluster is b:
                    bucket.uploads.clear()  # only a planned switch copies them
                verification.check_contents(bucket)
            run.work_during(no_fault)

        run.work_during(no_fault)
        follow(b, a)
        run.work_during(partial(kill_node, 1))
        catch_up(b)
        crash(b)
        run.work_during(Cluster.start_nodes)
        run.work_during(lambda _: time.sleep(2 * QUEUE_S))
        if loses_logs:
            a.with_store(lose_logs)
        b.start_nodes()
        client(a.nodes).s3("PUT", "last")
        with ThreadPoolExecutor(1) as pool:
            writer = pool.submit(write_until_failure, client(a.nodes[-1:]))
            try:
                catch_up(b)
            finally:
                crash(a)
        verification.check_logs(a)
        shutil.rmtree(a.site.folder.root)
        stated = re.search(r"complete up to (\S+)\.", atoll(b, "site", "promote", "--force"))
        due = [number for number, at_s in writer.result().items() if at_s < parse_time(stated[1])]
        assert due
        continue_at(b)
        with Cluster(tmp_path / "rebuilt") as rebuilt:
            rebuilt.start(3, SETTINGS)
            follow(rebuilt, b)
            catch_up(rebuilt)
            run.work_during(no_fault)
            atoll(rebuilt, "site", "promote")
            client(b.nodes).s3("PUT", "last/refused", statuses=[403])
            crash(b)
            continue_at(rebuilt)
            for number in due:
                assert run.buckets[0].client.s3("GET", f"last/{number}").body == b"data"
            for cluster in b, rebuilt:
                verification.check_logs(cluster)


def test_a_switch_after_maintenance_at_both_sites(tmp_path):
    for name in "ab":
        (tmp_path / name).mkdir()
    with Cluster(tmp_path / "a") as a, Cluster(tmp_path / "b") as b:
        a.start(3, SETTINGS)
        b.start(3, SETTINGS | {"storage.object_encryption": True})
        run = Run(a, 3, batch=8)
        follow(b, a)
        run.work_during(no_fault)
        catch_up(b)
        run.work_during(lambda _: rotate_master_key(b))
        run.work_during(partial(move_bucket, run.buckets[0].name, "coded"))
        run.work_during(partial(change_rings, 0, ("add",)))
        run.work_during(lambda _: change_rings(0, ("add",), b))
        catch_up(b)
        run.work_during(no_fault)
        atoll(b, "site", "promote")
        crash(a)
        assert not atoll(b, "site", "recovered")
        for bucket in run.buckets:
            bucket.client = a.enter_context(closing(Client(lambda: b.nodes, a.site.credentials())))
            verification.check_contents(bucket)
        run.work_during(no_fault)
        for cluster in a, b:
            verification.check_logs(cluster)


def test_a_restored_standby_takes_over(tmp_path):
    for name in "ab":
        (tmp_path / name).mkdir()
    with Cluster(tmp_path / "a") as a, Cluster(tmp_path / "b") as b:
        a.start(3, SETTINGS)
        b.start(3, SETTINGS)
        run, root, copy = Run(a, 4, batch=8), b.site.folder.root, tmp_path / "copy"
        follow(b, a)
        run.work_during(no_fault)
        catch_up(b)
        crash(b)
        subprocess.run(["cp", "-a", root, copy], check=True)
        b.start_nodes()
        run.work_during(no_fault)
        catch_up(b)
        crash(b)
        shutil.rmtree(root)
        copy.rename(root)
        for node in b.nodes:
            StorageFolder(node.folder.root).past.unlink(missing_ok=True)
        run.work_during(lambda _: b.start_nodes())
        catch_up(b)
        atoll(b, "site", "promote")
        crash(a)
        assert not atoll(b, "site", "recovered")
        for bucket in run.buckets:
            bucket.client = a.enter_context(closing(Client(lambda: b.nodes, a.site.credentials())))
            verification.check_contents(bucket)
        for cluster in a, b:
            verification.check_logs(cluster)


@pytest.mark.skipif(not IS_BUILT, reason="`make test-long` builds the releases")
def test_a_cluster_with_older_nodes_takes_no_role(tmp_path_factory):
    folder = tmp_path_factory.mktemp("old")  # short, for its Unix sockets
    with Cluster(folder, is_forked=False) as cluster:
        cluster.start(3, program=PROGRAMS["0.3.0"])
        node, other = cluster.nodes[0], cluster.remote
        node.is_up = False
        assert node.stop() == 0
        node.program = ATOLL
        cluster.start_nodes()
        url, keys = f"http://{other.host}:{other.port}", other.credentials()
        (folder / "token").write_text(other.atoll("site", "token").stdout)
        (folder / "secret").write_text(keys["AWS_SECRET_ACCESS_KEY"])
        cluster.remote_client().s3("PUT", "copies")
        key = f"--user {keys['AWS_ACCESS_KEY_ID']} --secret-file {folder}/secret"
        for command in (
            "site token",
            f"site follow {url} --token-file {folder}/token",
            f"site follow {url} --token-file {folder}/token --plan",
            f"replication add-target arn:aws:s3:::copies {url}/copies {key}",
        ):
            done = node.atoll(*command.split())
            assert done.returncode == 2, command + done.stderr
            assert "0.4.0 on every node" in done.stderr
        for site in node, other:
            assert site.atoll("site", "status").stdout == "Role: alone\n"
        cluster.client().s3("PUT", "writable")
