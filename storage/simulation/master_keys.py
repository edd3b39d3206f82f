"""An operator who rotates the master key and erases the old one, as `atoll encryption` does."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial

import trio

from atoll.crypto.master_secrets import REREAD_S
from atoll.errors import OperatorError
from storage.administration.rotation import Rotation
from storage.node.running import Running
from storage.simulation.activity import SEED_MIN, RunContext
from storage.simulation.faults import PACK_KINDS, TRANSIENT_KINDS
from storage.simulation.procedure import Procedure
from storage.simulation.tenant import Tenant

ACCOUNT = "AUTH_keys"
WRITES = 8
CALM_SHARE = 0.4
"""The share of these runs without crashes and outages, so that the erasure happens by day."""
CALM_DAY_S_MAX = 35.0
"""A refusal, a rewrap and a retirement each wait for older requests."""


class MasterKeys(Procedure):
    """The tenant writes encrypted objects meanwhile, and all must be readable afterwards."""

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self._tenant = Tenant(self, run.random, ACCOUNT)
        self._tenant.encrypted_share = 1.0
        if run.seed >= SEED_MIN and run.draws("calm master keys", CALM_SHARE):
            run.cluster.faults.kinds -= {*TRANSIENT_KINDS, *PACK_KINDS}
            self._day_s_max = CALM_DAY_S_MAX

    @classmethod
    def is_wanted(cls, run: RunContext) -> bool:
        """Take part in a share of all runs."""
        return run.draws("master keys", 0.08)

    async def set_up(self) -> None:
        """Write under the first version."""
        await self._tenant.create_buckets(self._run.cluster)
        await self._tenant.write(self._run.cluster, WRITES, 0)
        # Most old objects must stay, because an overwrite would hide their loss.
        self._tenant.keys = [slot for slot in self._tenant.keys if slot.key == "a"]

    async def perform(self) -> None:
        """Replace the current version."""
        async with self._tenant.busy(self._run.cluster):
            await self._step("rotate", _add_version)
            await self._step("retire", self._retire)
        await trio.sleep(REREAD_S)  # until no process has the erased key
        await self._tenant.check(self._run.cluster, "after a rotation of the master key")

    async def finish(self) -> None:
        """Read again, because repairs and returning devices may have brought old records back."""
        await self._in_time(partial(self._tenant.check, self._run.cluster, "long after a rotation"))

    async def _retire(self, rotation: Rotation) -> None:
        """Rewrap only after a refusal, so that the refusal is tested too."""
        try:
            await rotation.retire(preview=False)
        except OperatorError:
            await rotation.rewrap()
            await rotation.retire(preview=False)
        self._run.outcomes["master key: retired"] += 1

    async def _step(self, name: str, step: Callable[[Rotation], Awaitable[None]]) -> None:
        cluster = self._run.cluster

        async def command(running: Running) -> None:
            # Each step needs all nodes and devices, so it could never succeed.
            if not (cluster.faults.is_quiet and cluster.lost):
                await step(await Rotation.open(running, lambda _: None))

        await self.command(name, cluster, command)


async def _add_version(rotation: Rotation) -> None:
    await rotation.add_version(await rotation.next_version())
