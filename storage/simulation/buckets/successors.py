"""Workloads that use a name again while the store still cleans up after its deletion."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from math import inf
from typing import Any

import trio

from storage.simulation.activity import SEED_MIN, RunContext
from storage.simulation.buckets.client import POLICY
from storage.simulation.buckets.history import Write
from storage.simulation.buckets.session import NO_BUCKET, GaveUpError, Request
from storage.simulation.buckets.workload import Workload
from storage.simulation.faults import CREATION_STALLS, DELETION_STALLS
from storage.simulation.machine import S3, SWIFT

POLL_INTERVALS_S = (0.01, 0.05, 0.2, 0.5)
REAPER_S_MAX = 5.0
BODY_DELAYS_S = (0.9, 2.0, 3.0, 4.0)
"""The first ends while the next bucket's creation still waits for such uploads."""


class _Successors(Workload):
    async def prepare(self) -> None:
        await self._fill()

    async def _fill(self, key: str = "") -> None:
        client = self.client
        await client.create_bucket()
        await self.race(
            partial(self.write, key or client.new_key(), client.draw_headers()), client.put_policy
        )


class RecreatedBuckets(_Successors):
    """One client deletes a bucket, and another creates it again as soon as it is gone."""

    plain_share = 0.1

    async def run_round(self) -> None:
        """Empty and delete the bucket, and usually fill a new one."""
        client = self.client
        await self._empty()
        if client.chance(0.1):
            await client.delete_bucket()
        else:
            await self.race(client.delete_bucket, self._succeed)

    async def _empty(self) -> None:
        for (key, _), history in list(self.bucket.objects.items()):
            if any(history.possible()):
                await self.client.delete(key)

    async def _succeed(self) -> None:
        for interval_s in POLL_INTERVALS_S if self.client.chance(0.8) else ():
            await trio.sleep(interval_s)
            if not await self.client.exists():
                break
        await self._fill()


class LateUploads(RecreatedBuckets):
    """Uploads outlast their bucket, and the next bucket gets objects with the same keys."""

    plain_share = 0.7

    async def run_round(self) -> None:
        """Replace the bucket while uploads wait for their bodies."""
        client = self.client
        await self._empty()
        delays_s = {client.new_key(): delay_s for delay_s in BODY_DELAYS_S}
        uploads = [partial(client.put, key, {}, delay_s) for key, delay_s in delays_s.items()]
        await self.race(*uploads, partial(self._replace, list(delays_s)))
        for key in delays_s:
            await client.get(key)

    async def _replace(self, keys: list[str]) -> None:
        client = self.client
        await trio.sleep(0.25)  # so that the uploads have found the old bucket
        with suppress(GaveUpError):
            await client.delete_bucket()
        await client.create_bucket()
        await self.race(*(partial(self.write, key, client.draw_headers()) for key in keys))


class RacingCreators(RecreatedBuckets):
    """Two clients create the bucket, and one uses it while the other's request still runs."""

    rounds = 4

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        run.cluster.faults.kinds.add(CREATION_STALLS)

    async def _fill(self, key: str = "") -> None:
        await self.race(partial(self.client.create_bucket, (S3,)), partial(super()._fill, key))


class RecreatedAccounts(_Successors):
    """An account is deleted with its contents, and created again before or while it is reaped."""

    account = "AUTH_transient"
    plain_share = 0.7

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        run.cluster.faults.kinds.add(DELETION_STALLS)  # only a stalled reaper can be overtaken
        self._reapings: list[Write[Any]] = []

    async def run_round(self) -> None:
        """Delete the account, and usually write to it again, also under an earlier key."""
        client, bucket = self.client, self.bucket
        for history in bucket.objects.values():
            history.release()
        # A reaper that has seen the deletion may take the bucket whenever it is empty.
        for register in (bucket.existence, bucket.documents[POLICY]):
            self._reapings.append(register.start(None, client.now()))
        request = Request("DeleteAccount", "DELETE", api=SWIFT, is_for_account=True)
        await client.send(request, refusals=[NO_BUCKET])
        if client.chance(0.8):
            await client.pause(REAPER_S_MAX)
            keys = [key for key, _ in bucket.objects]  # a stalled reaper has listed these
            await self._refill(client.choose(*keys) if keys and client.chance(0.85) else "")
            await client.pause(REAPER_S_MAX)  # the next deletion would excuse a loss
        elif client.run.seed >= SEED_MIN:  # without a write that would list the bucket again
            await client.send(Request("UpdateAccount", "POST", api=SWIFT, is_for_account=True))

    async def _refill(self, key: str) -> None:
        """Fill the bucket. A new object proves that no reaper has taken it since, and none can."""
        bucket, started = self.bucket, self.client.now()
        await self._fill(key)
        # A late creation could have replaced the bucket between its policy and its object.
        if any(write.value and write.acknowledged == inf for write in bucket.existence.writes):
            return
        if any(history.certain() for history in bucket.objects.values()):
            while self._reapings:
                self._reapings.pop().expire(started)
