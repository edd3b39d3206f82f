"""A client that writes through every worker without pause, and an owner who revokes that right.

The client is fast enough to get write grants and leases on the bucket's record. It deletes a name
that does not exist, which is authorized like any write but stores nothing.
"""

from __future__ import annotations

import json
from contextlib import suppress

import trio

from storage.simulation.activity import SEED_MIN, RunContext
from storage.simulation.checker import ViolationError
from storage.simulation.doors.exchange import ACCOUNT as GUEST
from storage.simulation.doors.exchange import Answer
from storage.simulation.machine import S3, Worker
from storage.simulation.procedure import FAILURES, Procedure
from storage.simulation.tenant import Tenant

OWNER, BUCKET = "AUTH_keys", "shared"
SHARE = 0.05
REQUEST_INTERVAL_S = 0.01
BEFORE_S, AFTER_S = 0.6, 0.1
_STATEMENT = {
    "Effect": "Allow",
    "Principal": "*",
    "Action": "s3:DeleteObject",
    "Resource": f"arn:aws:s3:::{BUCKET}/*",
}


class WriteRevocations(Procedure):
    """Deletes a bucket's policy. No request that starts after the acknowledgement may succeed."""

    @classmethod
    def is_wanted(cls, run: RunContext) -> bool:
        """Take part in a share of the runs."""
        return run.seed >= SEED_MIN and run.draws("write revocations", SHARE)

    async def set_up(self) -> None:
        """Create the bucket."""
        cluster, tenant = self._run.cluster, Tenant(self, self._run.random, OWNER)
        policy = json.dumps({"Statement": [_STATEMENT]}).encode()
        await tenant.configure(cluster, BUCKET, "", b"")
        await tenant.configure(cluster, BUCKET, "policy", policy)
        self._is_revoked = self._was_allowed_late = False

    async def perform(self) -> None:
        """Revoke the client's right."""
        while not self._is_revoked:
            await self.insist("revoke the right to write", self._revoke)
        if self._was_allowed_late:
            raise ViolationError("a write was allowed after the deletion of its policy")

    async def _revoke(self) -> None:
        cluster = self._run.cluster
        async with trio.open_nursery() as nursery:
            for worker in cluster.workers:
                nursery.start_soon(self._keep_writing, worker)
            await trio.sleep(BEFORE_S * (1 + self._run.random.random()))
            with suppress(*FAILURES):
                (await _delete(cluster.any_worker(), f"/{BUCKET}", "policy", OWNER)).check()
                self._is_revoked = True
                await trio.sleep(AFTER_S)
            nursery.cancel_scope.cancel()

    async def _keep_writing(self, worker: Worker) -> None:
        while True:
            is_late = self._is_revoked
            with suppress(*FAILURES):
                status = (await _delete(worker, f"/{BUCKET}/absent", "", GUEST)).status
                when = "after" if is_late else "before"
                self._run.outcomes[f"write {when} a revocation: {status}"] += 1
                self._was_allowed_late |= is_late and status == 204
            await trio.sleep(REQUEST_INTERVAL_S)


async def _delete(worker: Worker, path: str, query: str, account: str) -> Answer:
    response: Answer = await worker.call(
        lambda door: door.send("DELETE", path, query=query, account=account), S3
    )
    return response
