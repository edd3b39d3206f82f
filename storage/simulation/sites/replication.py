"""An operator who replicates a bucket to the second cluster, while its tenant writes."""

from __future__ import annotations

from functools import partial

import trio

from storage.node.running import Running
from storage.s3.replication.targets import StoredTargets
from storage.s3.settings import S3Settings
from storage.simulation.activity import RunContext
from storage.simulation.doors.users import user_of
from storage.simulation.procedure import Procedure
from storage.simulation.sites.second import ADDRESS, WithSecondCluster
from storage.simulation.tenant import Tenant

ACCOUNT = "AUTH_replica"
ARN = "arn:aws:s3:::destination"
WRITES = 8
POLL_S = 3.0
_RULES = (
    "<ReplicationConfiguration><Role>simulated</Role><Rule><Status>Enabled</Status>"
    "<Priority>1</Priority><Filter/>"
    "<DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication>"
    "<ExistingObjectReplication><Status>Enabled</Status></ExistingObjectReplication>"
    f"<Destination><Bucket>{ARN}</Bucket></Destination></Rule></ReplicationConfiguration>"
).encode()


class BucketReplication(WithSecondCluster, Procedure):
    """Every acknowledged version must arrive, and the last write must be current there."""

    seed_classes = (12,)

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        tenant = self._tenant = Tenant(self, run.random, ACCOUNT)
        tenant.keys = [slot for slot in tenant.keys if slot.bucket == tenant.versioned]
        tenant.deletes_versions = False  # that is not replicated
        run.cluster.configure(S3Settings, notification_interval_s=1.0, replication_interval_s=5.0)

    async def set_up(self) -> None:
        """Configure replication for a bucket that already has an object."""
        self._start_second()
        for cluster in self._main, self._second:
            await self._tenant.create_buckets(cluster)
        await self._tenant.write(self._main, 1)
        await self.command("add the target", self._main, self._add_target)
        await self._tenant.configure(self._main, self._tenant.versioned, "replication", _RULES)
        await self._wait_for_replicas()  # an existing version is sent only while it is current

    async def perform(self) -> None:
        """Write, and wait for the replicas."""
        await self._tenant.write(self._main, WRITES)
        await self._wait_for_replicas()
        self._run.outcomes["replication: complete"] += 1

    async def check_at_rest(self) -> None:
        """Check that neither repeated deliveries nor their bookkeeping have changed anything."""
        await super().check_at_rest()
        if self._finished.is_set() and self._second.alive:
            for cluster in self._main, self._second:
                await self._in_time(partial(self._tenant.check, cluster, "after replication"))
            self._stop_second()

    async def _add_target(self, running: Running) -> None:
        user, node = user_of(ACCOUNT), running.node
        url = f"http://{user.access_key}:{user.secret_key}@{ADDRESS}/{self._tenant.versioned}"
        await StoredTargets(node.store, node.secret).write(ARN, url)

    async def _wait_for_replicas(self) -> None:
        while problem := self._tenant.find_problem(await self._tenant.read(self._second)):
            self.note(f"at the destination, {problem}")
            await trio.sleep(POLL_S)
