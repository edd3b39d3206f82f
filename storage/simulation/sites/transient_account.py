"""A client that keeps deleting and creating an account and its bucket, which a standby follows.

A deletion of unknown outcome may take effect at any time. So a version that the standby lacks is a
violation only if the primary still has it afterwards.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial

import trio

from storage.model.container import VERSIONING
from storage.model.errors import AccountMissingError, ContainerMissingError, VersionMissingError
from storage.model.object import ObjectRecord
from storage.model.version_rows import VersionQuery
from storage.proxy.engine import Attributes, BytesBody, Versioning
from storage.proxy.store import Store
from storage.s3.attributes.versions import versioning_of
from storage.simulation.activity import RunContext
from storage.simulation.cluster import Cluster
from storage.simulation.inspection import expect
from storage.simulation.procedure import FAILURES

ACCOUNT, BUCKET = "AUTH_followed", "transient"
PAUSES_S_MAX = (0.1, 2.0, 5.0)
"""The standby misses a state, or sees it; in the longest pause, the reaper empties the account."""


class TransientAccount:
    """The client, and the checks of the standby's copy."""

    def __init__(self, run: RunContext) -> None:
        self._run = run
        self._random = run.random
        self._acknowledged: list[tuple[int, ObjectRecord]] = []
        self._is_deleting_account = False

    async def run(self) -> None:
        """Work until cancelled."""
        while True:
            with suppress(*FAILURES):
                if self._random.random() < 0.7:
                    await self._call(self._delete_bucket)
                if self._random.random() < 0.5:
                    await self._call(self._delete_account)
            with suppress(*FAILURES):
                await self._pause()
                await self.fill()
            await self._pause()

    async def fill(self) -> None:
        """Create what is missing, and write an object; raises one of `FAILURES`."""
        if self._is_deleting_account:  # or that deletion could still apply to the new object
            await self._call(self._delete_account)
        await self._call(self._put)

    async def check(self, standby: Store, complete_ms: int) -> None:
        """Check a standby that has stated this time."""
        problem = await self._find_loss(standby, complete_ms)
        expect(not problem, f"the standby is complete up to {complete_ms}, but {problem}")

    async def compare(self, standby: Cluster) -> str:
        """Describe what the standby has yet to copy or delete; empty if nothing."""
        ours, theirs = [await at.any_worker().call(_list) for at in (standby, self._run.cluster)]
        if ours - theirs:
            return f"only it has {sorted(ours - theirs)}"
        find_loss = partial(self._find_loss, complete_ms=standby.true_time_ms)
        return await standby.any_worker().call(find_loss)

    async def _find_loss(self, standby: Store, complete_ms: int) -> str:
        for time_ms, record in list(self._acknowledged):
            if time_ms >= complete_ms or await _has(record, standby):
                continue
            is_at_primary = await self._run.cluster.any_worker().call(partial(_has, record))
            if (time_ms, record) in self._acknowledged:
                if is_at_primary:
                    return f"it lacks {ACCOUNT}/{BUCKET}/{record.name} of {time_ms}"
                self._acknowledged.remove((time_ms, record))
        return ""

    async def _pause(self) -> None:
        pause_s_max = PAUSES_S_MAX[self._random.randrange(len(PAUSES_S_MAX))]
        await trio.sleep(self._random.random() * pause_s_max)

    async def _call(self, step: Callable[[Store], Awaitable[None]]) -> None:
        name = step.__name__[1:]
        self._run.note(ACCOUNT, f"{name} starts")
        await self._run.cluster.any_worker().request(step)
        self._run.note(ACCOUNT, f"{name} is done")
        self._run.outcomes[f"standby: {name}"] += 1

    async def _put(self, store: Store) -> None:
        values = {VERSIONING: Versioning.ENABLED.value} if self._random.random() < 0.4 else {}
        await store.create_container(ACCOUNT, BUCKET, values)
        if (bucket := await store.container(ACCOUNT, BUCKET)) is None:
            raise ContainerMissingError(BUCKET)
        key, body = "ab"[self._random.randrange(2)], BytesBody(self._random.randbytes(16))
        record = await store.put_object(
            bucket, key, Attributes("text/plain", {}, {}), body, versioned=versioning_of(bucket)
        )
        self._acknowledged.append((self._run.cluster.true_time_ms, record))

    async def _delete_bucket(self, store: Store) -> None:
        if bucket := await store.container(ACCOUNT, BUCKET):
            for entry in await store.list_versions(bucket, VersionQuery()):
                with suppress(VersionMissingError):
                    await store.delete_version(bucket, entry.name, entry.version)
        await store.delete_container(ACCOUNT, BUCKET)

    async def _delete_account(self, store: Store) -> None:
        self._is_deleting_account = True
        self._acknowledged.clear()  # nothing is promised for objects that escape the reaper
        with suppress(AccountMissingError):
            await store.delete_account(ACCOUNT)
        self._is_deleting_account = False


async def _has(record: ObjectRecord, store: Store) -> bool:
    bucket = await store.container(ACCOUNT, BUCKET)
    if bucket is None or await store.account_record(ACCOUNT) is None:
        return False
    stored = await store.object(bucket, record.name, record.version_id)
    return stored is not None and stored.etag == record.etag


async def _list(store: Store) -> set[str]:
    """Describe the bucket and its versions."""
    if (bucket := await store.container(ACCOUNT, BUCKET)) is None:
        return set()
    entries = await store.list_versions(bucket, VersionQuery())
    records = [await store.object(bucket, entry.name, entry.version) for entry in entries]
    return {BUCKET} | {f"{BUCKET}/{record.name} {record.etag}" for record in records if record}
