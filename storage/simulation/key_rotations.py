"""Replaces the cluster's secret again and again, which clients and repairs must not notice.

Each step is written to the machines' disks, because its delivery uses the system's randomness.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial

import trio

from atoll.cluster import SECRET_SIZE_BYTES, require_cluster, update_cluster
from atoll.world import DiskFullError, Random
from storage.fleet.key_rotation import SETTLE_S
from storage.node.rotation_steps import describe_step, next_step, take_step
from storage.simulation.activity import Activity, RunContext
from storage.simulation.cluster import Cluster
from storage.simulation.faults import DATA

ROTATIONS_EVERY = 11
"""One of so many seeds replaces the secret."""
DELAY_S_MAX = 0.5
ROTATIONS_MAX = 5
ROTATED = "keys are rotated"


class KeyRotations(Activity):
    """The rotations of a run."""

    @classmethod
    def is_wanted(cls, run: RunContext) -> bool:
        """Leave out runs with a standby, because a rotation would revoke it."""
        return run.seed % ROTATIONS_EVERY == ROTATIONS_EVERY - 1 and not run.cluster.shape.is_paired

    async def background(self) -> None:
        """Rotate by day and by night, because a day may be shorter than one rotation."""
        await _rotate(self._run.cluster, self._run.random)


async def _rotate(cluster: Cluster, random: Random) -> None:
    keys = require_cluster(cluster.machines[0].disk, DATA.root)
    while cluster.faults.counts[ROTATED] < ROTATIONS_MAX:
        keys = next_step(keys, random.randbytes(SECRET_SIZE_BYTES).hex())
        edit, waiting = partial(take_step, step=describe_step(keys)), list(cluster.machines)
        while waiting:
            await trio.sleep(random.random() * DELAY_S_MAX)
            machine = waiting[random.randrange(len(waiting))]
            with suppress(DiskFullError):
                update_cluster(machine.disk, DATA.root, edit)
                waiting.remove(machine)
        if not keys.is_rotating:
            cluster.faults.counts[ROTATED] += 1
        await trio.sleep(SETTLE_S)
