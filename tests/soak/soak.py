"""The sites and clients of a run: their start, the upgrade, and the checks between events."""

import json
import random
import time
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from functools import partial
from pathlib import Path

from tests.cloud.running_cloud import ATOLL
from tests.model_checker import devices, verification
from tests.model_checker.buckets import SEGMENTS, SLOW_FEATURES, Bucket
from tests.model_checker.client import DEADLINE_S, Client, retry
from tests.model_checker.cluster import Node
from tests.model_checker.model import Unavailable, Violation, expect
from tests.model_checker.run import OPERATIONS, Run, operate, report
from tests.model_checker.test_sites import catch_up, follow
from tests.soak import health
from tests.soak.ballast import Ballast, Blob, list_objects
from tests.soak.monitor import Monitor
from tests.soak.pruning import prune_unreferenced, prune_versions
from tests.soak.sites import DAY_S, PATIENCE_S, Primary, Standby, command
from tests.soak.tasks import Tasks
from tests.soak.volumes import VOLUME_SIZE, Guest

PERCENT_FULL_MIN, PERCENT_FULL_MAX = 70, 85
HEALTH_DEADLINE_S = 240
LATENCY_SAMPLES = 200
OFFSITE = "offsite"


class Soak:
    """Call `start`, `upgrade` and `add_features` in this order.

    Attributes:
        random: makes the choices of the schedule.
        survivor: is never killed, so that its processes grow old.
    """

    def __init__(
        self, cluster: Primary, tasks: Tasks, monitor: Monitor, folder: Path, seed: int
    ) -> None:
        self.cluster, self.tasks, self.monitor = cluster, tasks, monitor
        self.random = random.Random(seed)
        self.standby = Standby(folder / "standby")
        self.guests: list[Guest] = []
        self._folder, self._seed = folder, seed
        self._has_compacted = self._has_fallen_behind = False
        self._timed_steps: list[Callable[[], None]] = []

    def start(self) -> None:
        """Fill a cluster of the previous release, and start the clients."""
        cluster = self.cluster
        cluster.start_previous_release()
        self.survivor = self.random.choice(cluster.nodes)
        self.tasks.start("monitor", self.observe, 2)
        self._client = cluster.client()
        self._ballast = Ballast(cluster.client(), random.Random(f"{self._seed} ballast"))
        self._fill(PERCENT_FULL_MIN - 10)  # this is much faster without the other clients
        self._run = Run(cluster, self._seed, batch=0)
        for bucket in self._run.buckets:
            self.tasks.start(f"client bucket {bucket.name}", partial(self._operate, bucket), 0.5)
        self._add_guest(self.survivor, "plain")
        self._fill(PERCENT_FULL_MIN + 1)
        self._ballast_per_disk_bytes = self._ballast.size_bytes // len(cluster.disks)
        self.tasks.start("client ballast", self._ballast.step, 1)
        retry(partial(self._client.s3, "PUT", "probe", statuses=(200, 409)))
        probe = partial(self._probe, cluster.client(), Blob("probe/object", 20_000))
        self._start_timed_client("probe", probe, 1)

    def upgrade(self) -> None:
        """Restart node after node, without waiting for repair: majorities must suffice."""
        for node in self.random.sample(self.cluster.nodes, len(self.cluster.nodes)):
            report(f"upgrading {node.folder.root.name}")
            node.is_up = False
            expect("the exit status of the previous release", node.stop(), 0)
            with self.tasks.paused("monitor"):
                self.monitor.read_log(node)
                node.program = ATOLL
            self.cluster.start_nodes()
        self.expect_health(health.UPGRADING)
        retry(partial(command, self.survivor, "upgrade", "finish"), Violation)

    def add_features(self) -> None:
        """Start the standby, an encrypted volume with off-site backups, and periodic reports."""
        cluster, remote = self.cluster, self.cluster.remote_client()
        cluster.callback(self.standby.end)
        self.standby.start(*Standby.FLAGS)
        follow(self.standby, cluster)
        with self.tasks.paused("client bucket"):
            for bucket in self._run.buckets:
                bucket.features |= SLOW_FEATURES[bucket.name] - {"import"}
                bucket.create(remote)
        self._add_guest(self.victim(), "encrypted", "--encrypted")
        remote.s3("PUT", OFFSITE)
        keys, secret = cluster.remote.credentials(), self._folder / "secret"
        secret.write_text(keys["AWS_SECRET_ACCESS_KEY"])
        url = f"http://{cluster.remote.host}:{cluster.remote.port}/{OFFSITE}"
        access = "--access-key", keys["AWS_ACCESS_KEY_ID"], "--secret-file", secret
        offsite = partial(command, self.survivor, "volume", "offsite")
        offsite("add-target", OFFSITE, url, *access, "--new-key-file", self._folder / "key")
        offsite("schedule", "encrypted", OFFSITE, "--every", f"{DAY_S}s", "--last", 7)

    def extend_ballast(self) -> None:
        """Add a fixed amount for each new disk: filling to a level would hide leaked space."""
        self.expect_health(health.HEALTHY)  # first, because the pause lets repairs catch up
        with self.tasks.paused("client"):  # beside them, this takes longer than the change
            while self._ballast.size_bytes < self._ballast_per_disk_bytes * len(self.cluster.disks):
                self._ballast.add()

    def _start_timed_client(self, name: str, step: Callable[[], None], pause_s: float) -> None:
        self._timed_steps.append(step)
        self.tasks.start(f"client {name}", step, pause_s)

    def _measure_latency(self) -> None:
        """Send the paused clients' timed requests one at a time.

        Beside other clients, or the background work that they left, a request mostly waits for
        the CPU that all nodes share. That wait depends on the preceding event.
        """
        with self.monitor.judging_latency():
            for _ in range(LATENCY_SAMPLES):
                time.sleep(0.15)  # so that one burst of background work cannot delay all samples
                for step in self._timed_steps:
                    step()

    def victim(self) -> Node:
        node = self.random.choice([one for one in self.cluster.nodes if one is not self.survivor])
        report(f"chose {node.folder.root.name}, with devices {self.cluster.devices_of(node)}")
        return node

    def observe(self) -> None:
        self.monitor.measure_speed()
        self.monitor.measure_disks(self.cluster)
        for node in (*self.cluster.nodes, self.cluster.remote, self.standby):
            if node.starts:
                self.monitor.read_log(node)
                if node is not self.cluster.remote:  # that one keeps every version
                    self.monitor.measure_processes(node)

    def expect_health(self, state: health.State) -> None:
        """Wait until `atoll health` reports this state, and nothing else."""
        was_only_late = False

        def poll() -> None:
            nonlocal was_only_late
            done = self.survivor.atoll("health", "--json", patience_s=DEADLINE_S)
            expect("errors of atoll health", done.stderr, "")
            result = json.loads(done.stdout)
            self.monitor.record("health", "verdict", done.returncode)
            report(f"health: {result['verdict']} {[one['message'] for one in result['reasons']]}")
            actual = state.allowing(*health.LATE) if self._has_fallen_behind else state
            if self.cluster.tight_devices():
                actual = actual.allowing("device_nearly_full", "weights")
            if "replication_lag" in done.stdout and self.standby.is_in_first_copy():
                actual = actual.allowing("replication_lag")
            if problems := health.contradictions(actual, result):
                time.sleep(2)  # the command competes with the repair for the CPU
                was_only_late |= not health.contradictions(actual.allowing(*health.LATE), result)
                raise Unavailable("; ".join(problems))

        try:
            retry(poll, deadline_s=HEALTH_DEADLINE_S)
        except Violation as error:
            if not (was_only_late and isinstance(error.__cause__, Unavailable)):
                raise
            # The run has failed, but on a slow machine it can still make its other checks.
            self.monitor.add_overrun(str(error))
            self._has_fallen_behind = True

    def verify(self, is_round_complete: bool = True) -> None:
        """Pause the clients, read everything at both sites, and time the settled cluster."""
        with self.tasks.paused("client"):
            self._run.verify()
            report("verifying the ballast, the volumes and all copies")
            self._ballast.check(self._client)
            for guest in self.guests:
                guest.check()
            retry(partial(devices.check_fsck, self.cluster))
            self._verify_standby()
            if is_round_complete:
                self._check_coverage()
            self._measure_latency()
            prune_unreferenced(self._client, self._run.buckets)

    def _verify_standby(self) -> None:
        report("verifying the standby")
        retry(partial(catch_up, self.standby), Violation, PATIENCE_S)
        retry(partial(command, self.standby, "site", "verify"), Violation)
        with closing(Client(self.standby.running, self.cluster.site.credentials())) as client:
            for bucket in self._run.buckets:
                verification.check_contents(replace(bucket, client=client))
            self._ballast.check(client)

    def _check_coverage(self) -> None:
        """The run must not pass because a feature was idle."""
        statuses = devices.disk_statuses(self.cluster)
        self._has_compacted |= any(
            one["compacted_bytes"] + one["packs_deleted"] for one in statuses
        )
        expect("a pack was compacted", self._has_compacted, True)
        expect("a listing was split", self.monitor.logged["shards replaced"] > 0, True)
        classes = list_objects(self._client, SEGMENTS).values()
        expect("an object was transitioned", "GLACIER" in classes, True)
        if not PERCENT_FULL_MIN <= (percent := self.cluster.percent_full()) <= PERCENT_FULL_MAX:
            raise Violation(f"the disks are {percent:.1f} % full")

    def _fill(self, percent: float) -> None:
        while self.cluster.percent_full() < percent:
            self._ballast.add()

    def _add_guest(self, node: Node, name: str, *flags: str) -> None:
        command(node, "volume", "create", name, "--size", VOLUME_SIZE, *flags)
        guest = self.cluster.enter_context(closing(Guest(node, name)))
        self.guests.append(guest)
        chance = random.Random(f"{self._seed} volume {name}")
        step = partial(self.monitor.timed, f"{name} volume", guest.step, chance)
        self._start_timed_client(f"volume {name}", step, 0.25)

    def _operate(self, bucket: Bucket) -> None:
        operate(bucket, 1, OPERATIONS)
        prune_versions(bucket)

    def _probe(self, client: Client, blob: Blob) -> None:
        self.monitor.timed("PUT", blob.write, client)
        self.monitor.timed("GET", blob.check, client)
        self.monitor.timed("listing", client.s3, "GET", SEGMENTS, {"max-keys": "5"})
