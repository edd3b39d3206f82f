"""A worker in memory whose requests are counted as served when a grant covers them."""

from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from unittest.mock import patch

import trio

from storage.placement.epochs import Epochs
from storage.proxy.agreement.lease_notice import LeaseNotice
from storage.s3.access.grant import GrantUse
from storage.s3.grants.granter import Granter
from storage.s3.grants.rules import GrantRules
from tests.storage.s3.s3_harness import s3_api

NOTICE = Path("/run/leases")


class Table:
    """A `GrantTable` that only keeps its grants."""

    def __init__(self, clock):
        self.clock, self.expiries, self.requests, self.installs = clock, {}, {}, 0

    def install(self, grant, expires_s):
        self.expiries[grant] = expires_s
        self.requests.setdefault(grant, 0)
        self.installs += 1
        return True

    def remove(self, grant):
        del self.expiries[grant], self.requests[grant]

    def use_of(self, grant):
        return GrantUse(self.requests[grant], 0)

    def find(self, access_key, bucket, name):
        """Return a valid grant for a request, or None."""
        for grant, expires_s in self.expiries.items():
            if (
                grant.credential.partition(b"/")[0].decode() == access_key
                and grant.container.name == bucket
                and name.startswith(grant.prefix)
                and self.clock.monotonic_s() < expires_s
            ):
                return grant
        return None


class Worker:
    """Serves reads under grants, and offers the others to its granter."""

    def __init__(self, s3):
        self.s3, self.used_keys, self.declines = s3, [], False
        store, world = s3.memory.store, s3.memory.world
        store.lease_terms.notice = LeaseNotice(world, NOTICE)
        self.table = Table(world.clock)
        conditions = [store.lease_terms.begin_grants]
        self.granter = Granter(world, Epochs(), conditions, self.used_keys.append)
        self.granter.reset(GrantRules(s3.app.services))
        s3.on_response = self._offer

    def _offer(self, request, answer):
        if answer.status < 400:
            self.granter.offer(request, len(answer.body))

    async def read(self, client, bucket="bucket", name="a/x", **options):
        """Read an object; return the grant that covered the request, or None."""
        grant = self.table.find(client.access_key, bucket, name)
        if grant is None or self.declines:
            await client.request("GET", f"/{bucket}/{name}", **options)
            return None
        self.table.requests[grant] += 1
        return grant

    async def read_often(self, client, *names, count=20, pause_s=0.02, **options):
        """Return the results of `read` for a series of requests."""
        grants = []
        for _ in range(count):
            grants.append(await self.read(client, *names, **options))
            await trio.sleep(pause_s)
        return grants


@contextmanager
def stalled_renewals():
    """Hold renewals back. Otherwise one notices a change, and ends its grants early."""
    read_basis, is_over = GrantRules.read_basis, trio.Event()

    async def read_late(rules, client):
        await is_over.wait()
        return await read_basis(rules, client)

    with patch.object(GrantRules, "read_basis", read_late):
        yield
    is_over.set()


@asynccontextmanager
async def open_worker(*settings, **store):
    """Open a worker with a bucket "bucket" that has the objects "a/x" and "b/x"."""
    async with s3_api(*settings, **store) as s3, trio.open_nursery() as nursery:
        worker, owner = Worker(s3), s3.clients["test:tester"]
        await owner.call("CreateBucket", Bucket="bucket")
        for name in ("a/x", "b/x"):
            await owner.call("PutObject", Bucket="bucket", Key=name, Body=name.encode())
        nursery.start_soon(worker.granter.run, worker.table)
        yield worker
        nursery.cancel_scope.cancel()
