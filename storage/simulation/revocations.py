"""Clients that hold grants at every worker, and an operator who takes their rights away.

The native front cannot run here, so its tables only keep their grants. Once a revocation is
acknowledged, no table may have a grant that is still valid.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from contextlib import suppress

import trio

from atoll.aws.sigv4 import Credential
from atoll.world import Clock
from storage.auth.access_keys import AccessKeys
from storage.node.running import Running
from storage.s3.access.grant import Grant, GrantUse
from storage.s3.grants.rules import Client
from storage.simulation.activity import RunContext
from storage.simulation.checker import ViolationError
from storage.simulation.doors.exchange import HOST
from storage.simulation.doors.users import USERS, user_of
from storage.simulation.machine import S3, Worker
from storage.simulation.procedure import FAILURES, Procedure
from storage.simulation.tenant import Tenant

ACCOUNT, BUCKET = "AUTH_keys", "granted"
REQUEST_INTERVAL_S = 0.03
READING_S = 0.3
_PUBLIC = {
    "Effect": "Allow",
    "Principal": "*",
    "Action": "s3:GetObject",
    "Resource": f"arn:aws:s3:::{BUCKET}/*",
}


class _Table:
    """The `GrantTable` of a client that sends a request between any two rounds of renewals."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._expiries: dict[Grant, float] = {}
        self._requests = 0

    def install(self, grant: Grant, expires_s: float) -> bool:
        self._expiries[grant] = expires_s
        return True

    def remove(self, grant: Grant) -> None:
        del self._expiries[grant]

    def use_of(self, grant: Grant) -> GrantUse:
        self._requests += 1
        return GrantUse(self._requests, 0)

    def has_valid_grant(self) -> bool:
        return any(self._clock.monotonic_s() < one for one in self._expiries.values())


class Revocations(Procedure):
    """Deletes an access key, and then a bucket's public policy."""

    @classmethod
    def is_wanted(cls, run: RunContext) -> bool:
        """Take part in a share of all runs."""
        return run.draws("revocations", 0.1)

    async def set_up(self) -> None:
        """Create the bucket and the key."""
        cluster, tenant = self._run.cluster, Tenant(self, self._run.random, ACCOUNT)
        policy = json.dumps({"Statement": [_PUBLIC]}).encode()
        await tenant.configure(cluster, BUCKET, "", b"")
        await tenant.configure(cluster, BUCKET, "policy", policy)
        user = user_of(ACCOUNT).name
        key = await self.command("create a key", cluster, lambda node: _keys(node).create(user))
        self._access_key = key.access_key

    async def perform(self) -> None:
        """Revoke the rights of both clients."""
        credential = Credential(self._access_key, b"", b"", "", "s3")
        await self._revoke("key", credential, self._delete_key)
        await self._revoke("policy", None, self._delete_policy)

    async def _revoke(
        self, name: str, credential: Credential | None, revoke: Callable[[], Awaitable[None]]
    ) -> None:
        client = Client(credential, "", HOST.encode(), False, ACCOUNT, BUCKET)
        tables: list[_Table] = []

        async def attempt() -> None:
            async with trio.open_nursery() as nursery:
                for worker in self._run.cluster.workers:
                    nursery.start_soon(_hold_grants, worker, client, tables)
                await trio.sleep(READING_S * (1 + self._run.random.random()))
                if any(table.has_valid_grant() for table in tables):
                    self._run.outcomes[f"revocation: {name} had grants"] += 1
                with suppress(*FAILURES):
                    await revoke()
                    outcomes.append(any(table.has_valid_grant() for table in tables))
                nursery.cancel_scope.cancel()

        outcomes: list[bool] = []
        while not outcomes:
            await self.insist(f"revoke the {name}", attempt)
        if outcomes[0]:
            raise ViolationError(f"a grant is valid after the deletion of its {name}")

    async def _delete_key(self) -> None:
        worker = self._run.cluster.any_worker()
        await worker.command(lambda node: _keys(node).delete(self._access_key))

    async def _delete_policy(self) -> None:
        response = await self._run.cluster.any_worker().call(
            lambda door: door.send("DELETE", f"/{BUCKET}", query="policy", account=ACCOUNT), S3
        )
        response.check()


def _keys(running: Running) -> AccessKeys:
    return AccessKeys(running.node.store, USERS, running.node.secret, running.world)


async def _hold_grants(worker: Worker, client: Client, tables: list[_Table]) -> None:
    """Keep a worker's granter busy until cancelled, or until the worker dies."""

    async def hold(running: Running) -> None:
        table, granter = _Table(running.world.clock), worker.doors.grants
        tables.append(table)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(granter.run, table)
            while True:
                await trio.sleep(REQUEST_INTERVAL_S)
                granter.note_read(client, "object", 0)

    with suppress(*FAILURES):
        await worker.command(hold)
