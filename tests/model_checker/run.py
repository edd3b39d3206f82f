"""One run: a client for each bucket does a batch of operations during each fault.

The seed determines operations and faults, but not how real processes interleave.
"""

import random
import time
from collections import Counter
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from storage.fleet.move_orders import open_orders
from tests.model_checker import devices, imports, reads, verification, writes
from tests.model_checker.buckets import FEATURES, SEGMENTS, SLOW_FEATURES, Bucket
from tests.model_checker.client import RETRY_S, retry
from tests.model_checker.cluster import Cluster
from tests.model_checker.faults import Fault, no_fault
from tests.model_checker.model import Unavailable, Violation, expect
from tests.model_checker.quotas import QuotaClient

OPERATIONS = reads.WEIGHTS | writes.WEIGHTS
STEPS_MAX = 100


class Run:
    """Clients on a running cluster.

    Args:
        batch: operations of each client during one fault.
        is_long: whether `SLOW_FEATURES` are on too.
        has_quotas: whether a `QuotaClient` runs too, which needs a finished upgrade.
        is_native: whether clients read often enough to hold grants. Buckets then neither encrypt
            nor log accesses, because either leaves all their reads to Python.
    """

    def __init__(
        self,
        cluster: Cluster,
        seed: int,
        batch: int,
        *,
        is_long: bool = False,
        has_quotas: bool = False,
        is_native: bool = False,
    ) -> None:
        self._cluster = cluster
        self._batch = batch
        self._is_long = is_long
        self._native_reads = verification.NativeReads(cluster) if is_native else None
        self._remote = cluster.remote_client()
        self._client = cluster.client()
        self._quotas = QuotaClient(cluster.client(), random.Random(seed)) if has_quotas else None
        self.buckets = [
            Bucket(name, set(features), cluster.client(), random.Random(f"{seed} {name}"))
            for name, features in FEATURES.items()
        ]
        Bucket(SEGMENTS, set(), self._client, random.Random(seed)).create(self._remote)
        for bucket in self.buckets:
            if is_long:
                bucket.features |= SLOW_FEATURES[bucket.name]
            if is_native:
                bucket.features = bucket.features - {"encryption", "logging"} | {"bursts"}
            if "import" in bucket.features:
                imports.start(cluster, bucket, self._remote)
                verification.check_services(bucket, cluster)
            bucket.create(self._remote)

    def check(self, faults: Iterable[Fault]) -> None:
        """Raise Violation unless the cluster behaves like the model."""
        try:
            for fault in faults:
                report(fault)
                self.work_during(fault)
            self._work_until_settled()
            self.verify()
        finally:
            verification.check_logs(self._cluster)  # a traceback explains most other failures

    def work_during(self, fault: Fault, count: int | None = None) -> None:
        """Let each client do some operations, by default a batch."""
        count = self._batch if count is None else count
        with ThreadPoolExecutor(len(self.buckets) + 1) as pool:
            clients = [pool.submit(operate, bucket, count) for bucket in self.buckets]
            if self._quotas:
                clients.append(pool.submit(self._quotas.operate, count // 2))
            fault(self._cluster)
            for client in clients:
                client.result()
        if self._native_reads:
            self._native_reads.count()  # before the next fault can reset a node's counter

    def _work_until_settled(self) -> None:
        """Do a few operations at each remaining step of the ring change and the policy moves."""
        cluster = self._cluster
        for _ in range(STEPS_MAX):
            epoch = cluster.epoch()
            report(f"epoch {epoch}, {cluster.rings().file.stage.name}")
            self.work_during(no_fault, self._batch // 6)
            if retry(partial(self._is_last_step, epoch)):
                return
        raise Violation(f"the rings still change after {STEPS_MAX} steps")

    def _is_last_step(self, epoch: int) -> bool:
        """Raise Unavailable while the step of this epoch lasts."""
        cluster = self._cluster
        if cluster.epoch() != epoch:
            return False
        rings = cluster.rings()
        if rings.file.is_busy or rings.is_unfinished:
            raise Unavailable(f"the ring change is at {rings.file.stage.name}")
        for name, policy in cluster.moves.items():
            if self._client.swift("HEAD", name).headers["x-storage-policy"] != policy:
                raise Unavailable(f"{name} has not moved to the policy {policy}")
        if cluster.moves and (orders := cluster.with_store(_open_orders)):
            raise Unavailable(f"moves are unfinished: {orders}")
        return True

    def verify(self) -> None:
        """Check all buckets and their features. No client may work meanwhile."""
        counts = sum((bucket.counts for bucket in self.buckets), Counter())
        report(dict(counts))
        expect("most operations succeed", 2 * counts["unavailable"] < counts.total(), True)
        for bucket in self.buckets:
            report(f"verifying {bucket.name}")
            if "import" in bucket.features:
                imports.finish(self._cluster, bucket)
            verification.check_contents(bucket)
            if self._is_long:
                verification.check_services(bucket, self._cluster)
            if "notifications" in bucket.features:
                verification.check_notifications(bucket, self._cluster)
            for feature, check in verification.FEATURE_CHECKS.items():
                if feature in bucket.features:
                    check(bucket, self._remote)
        if self._quotas:
            self._quotas.verify()
        if self._native_reads:
            report(f"{retry(self._native_reads.verify)} native reads")
        if self._is_long:
            devices.check(self._cluster)


def operate(bucket: Bucket, count: int, weights: dict = OPERATIONS) -> None:
    for operation in bucket.random.choices(list(weights), list(weights.values()), k=count):
        name, key = operation.__name__, bucket.random.choice(list(bucket.model.histories))
        bucket.trace[key].append(f"{time.strftime('%M:%S')} {name}")
        try:
            operation(bucket, key)
            if "bursts" in bucket.features:
                reads.burst(bucket, key)
            bucket.counts[name] += 1
        except Unavailable as error:
            report(f"{name}: {error}")
            bucket.counts["unavailable"] += 1
            time.sleep(RETRY_S)  # or a short outage would consume the whole batch
        except Violation as error:
            error.add_note(f"operations on {bucket.name}/{key}: {bucket.trace[key]}")
            raise


async def _open_orders(store) -> list:
    return [order async for order in open_orders(store)]


def report(event: object) -> None:
    """Add a line to the timeline that pytest shows after a failure."""
    print(time.strftime("%X"), event)  # noqa: T201
