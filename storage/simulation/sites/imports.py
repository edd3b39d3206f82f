"""An operator who imports buckets from the second cluster, while their tenant already writes here.

Then the source changes, and the import is repeated with `--delete`.
"""

from __future__ import annotations

import math
from functools import partial

from storage.auth.chain import SeveralKeys
from storage.importer.catalog import Catalog, ImportState
from storage.importer.operations import Operations
from storage.importer.source import SourceAddress
from storage.node.running import Running
from storage.simulation.activity import RunContext
from storage.simulation.doors.users import user_of
from storage.simulation.procedure import PendingError, Procedure
from storage.simulation.sites.second import URL, WithSecondCluster
from storage.simulation.tenant import Tenant, Write

ACCOUNT = "AUTH_import"
NAME = "simulated"
SOURCE_WRITES, LOCAL_WRITES = 8, 2


class Imports(WithSecondCluster, Procedure):
    """The main cluster must end up with the source's objects, and its own writes on top."""

    seed_classes = (1,)

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self._tenant = Tenant(self, run.random, ACCOUNT)
        self._at_source: list[Write] = []
        self._is_first_run_early = run.draws("an early import", 0.5)

    async def set_up(self) -> None:
        """Fill the source. A day is too short for two runs, so the first may come before it."""
        self._start_second()
        await self._tenant.create_buckets(self._second)
        if self._is_first_run_early:
            await self._write_at_source()
            await self._import(deletes=False)
        await self._write_at_source()

    async def perform(self) -> None:
        """Import, and switch the source off."""
        if not self._is_first_run_early:
            await self._import(deletes=False)
            await self._write_at_source()
        await self._import(deletes=True)
        await self.command("finish", self._main, _finish)
        self._stop_second()

    async def finish(self) -> None:
        """Read everything without the source."""
        await self._in_time(partial(self._tenant.check, self._main, "long after an import"))

    async def _write_at_source(self) -> None:
        tenant = self._tenant
        local, tenant.writes = tenant.writes[len(self._at_source) :], self._at_source
        # The deletion of a key that neither side has does not keep a later object away.
        deleted = {write.slots[0] for write in local if not write.payload}
        tenant.keys = [
            slot for slot in tenant.keys if slot not in deleted or slot.bucket == tenant.versioned
        ]
        await tenant.write(self._second, SOURCE_WRITES, 0)
        tenant.writes = self._at_source + local

    async def _import(self, *, deletes: bool) -> None:
        start = partial(self.command, "start", self._main, partial(self._start, deletes=deletes))
        await start()
        if not deletes and self._run.draws("reads through an import", 0.3):
            await self._tenant.check(self._main, "during an import")
        await self._tenant.write(self._main, LOCAL_WRITES)
        async with self._tenant.busy(self._main):
            while await self.command("wait", self._main, _outcome) is not ImportState.COMPLETE:
                await start()
        self._allow_for_deletions()
        await self._tenant.check(self._main, "after an import")
        self._run.outcomes["import: complete"] += 1

    async def _start(self, running: Running, *, deletes: bool) -> None:
        operations, user = _operations(running), user_of(ACCOUNT)
        address = SourceAddress(kind="s3", url=URL, user=user.access_key)
        job = await operations.define(NAME, address, user.secret_key, ACCOUNT)
        await operations.start(job, None, owner=user.name, deletes=deletes)

    def _allow_for_deletions(self) -> None:
        """A deletion is logged first, so even one that then fails excludes a key from imports."""
        local = self._tenant.writes[len(self._at_source) :]
        slots = {write.slots[0] for write in local if not (write.payload or write.is_certain)}
        for write in self._at_source:
            if write.slots[0] in slots:
                write.acknowledged_ms = math.inf


def _operations(running: Running) -> Operations:
    return Operations(running.node.store, running.node.secret, SeveralKeys([]))


async def _outcome(running: Running) -> ImportState:
    job = await _operations(running).existing(NAME)
    if job.state is ImportState.RUNNING:
        raise PendingError(str(job.progress))
    return job.state


async def _finish(running: Running) -> None:
    if job := await Catalog(running.node.store).find(NAME):
        await _operations(running).finish(job, force=False)
