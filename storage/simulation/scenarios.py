"""Clusters, workloads, faults and delays that provoke planted bugs.

None of these patches is a bug: the real code must keep its promises under them.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from string import ascii_lowercase
from typing import Any

import trio

import storage.simulation.activity
import storage.simulation.run
from atoll.world import Random
from storage.device.checkpoints import Checkpoints
from storage.node.peers import Peers
from storage.proxy.erasure.repair import Repairs
from storage.proxy.garbage import OrphanCollector
from storage.proxy.registers.late_rows import LateRows
from storage.simulation.adoptions import Adoptions
from storage.simulation.cluster import DELAYS_S_MAX, Shape
from storage.simulation.deaths import DEVICE_DIES, RETURNS
from storage.simulation.faults import FaultInjector
from storage.simulation.health_watch import HealthWatch
from storage.simulation.network import Internet
from storage.simulation.patches import Patch, Real
from storage.simulation.priorities import Priorities
from storage.simulation.workload import PAUSES_S_MAX, Mixture
from storage.simulation.write_shortcuts import WriteShortcuts
from storage.writer.service import DiskService


def _drawn(is_wanted: Callable[[Mixture, Shape], bool]) -> Patch:
    """Return a patch that limits clients to workloads that reveal a bug; others need many runs."""

    def draw(real: Real, random: Random, shape: Shape) -> Mixture:
        mixture: Mixture = real(random, shape)
        return mixture if is_wanted(mixture, shape) else draw(real, random, shape)

    return Patch(storage.simulation.run, "draw_mixture", draw)


def suffering(*kinds: str, rate: float = 1.0) -> Patch:
    """Return a patch with which some faults happen at this rate, and no others."""

    def create(real: Real, faults: Any, *arguments: Any) -> None:
        real(faults, *arguments)
        happens, faults.kinds = faults.happens, set(kinds)
        faults.happens = lambda kind, _: happens(kind, rate)

    return Patch(FaultInjector, "__init__", create)


def shaped(shape: Shape) -> Patch:
    """Return a patch that gives all runs this cluster."""
    return Patch(storage.simulation.run, "draw_shape", lambda *_: shape)


def delayed(owner: Any, name: str, before_s: float = 0.0, after_s: float = 0.0) -> Patch:
    """Return a patch that slows an async function down, so that others overlap with it."""

    async def call(real: Real, *arguments: Any, **options: Any) -> Any:
        await trio.sleep(before_s)
        result = await real(*arguments, **options)
        await trio.sleep(after_s)
        return result

    return Patch(owner, name, call)


def _workload(
    operations: tuple[str, ...],
    keys: Sequence[str],
    sizes: tuple[int, ...] = (16,),
    pause_s_max: float = max(PAUSES_S_MAX),
    period_s: float = 0.0,
) -> Patch:
    """Return a patch that gives all runs this `Mixture`, erasure coded if the cluster can be."""

    def draw(real: Real, random: Random, shape: Shape) -> Mixture:
        names = tuple((max(shape.containers), key) for key in keys)
        return Mixture(operations, names, False, sizes, pause_s_max, period_s)

    return Patch(storage.simulation.run, "draw_mixture", draw)


def _without_procedures(real: Real, run: Any) -> Any:
    return [kind for kind in real(run) if not getattr(kind, "seed_classes", ())]


WITHOUT_EXTRAS = (
    Patch(storage.simulation.activity, "_fraction", lambda *_: 1.0),
    Patch(storage.simulation.run, "draw_activities", _without_procedures),
)
"""Leaves out the bucket workloads, moves and procedures that only some seeds have."""
CHURN = _workload(
    ("put", "put", "get", "delete"), [str(key) for key in range(12)], (900, 3000, 20_000, 150_000)
)
"""A workload that keeps compaction busy."""
BURSTS = _workload(("put",), "abcow", (3000, 20_000), pause_s_max=0.01, period_s=4.0)
"""Pauses let a node restart; otherwise, clients would use up their operations while it is down."""
OVERWRITES = _workload(("put", "get"), "ab")
AMENDMENTS = _workload(("amend", *["get"] * 19), "a", (20_000,), pause_s_max=0.01)
CODED_WRITES = _workload(("put", "get"), "abcow", (20_000,))
RACES = _workload(("create", "create", "delete"), "a", (0,), pause_s_max=0.01, period_s=1.0)
LISTED_RACES = _workload(("create", "create", "delete", "list"), "a", pause_s_max=0.1)
LISTED_WRITES = _workload(("put", "put", "list"), "abcow")
"""Lasts for several splits and merges, and has keys on both sides of their boundaries."""
MANY_KEYS = _workload(("put", "put", "list"), ascii_lowercase)
"""Few rows are written again, which would hide their loss."""
SMALL = shaped(Shape(1, 3, 3, 2))
ALONE = shaped(Shape(1, 1, 1, 2))
WITHOUT_PACKS = shaped(Shape(1, 1, 1, 2, has_packs=False))
SCATTERED = shaped(Shape(1, 4, 1, 2))
"""Most records are on another device than their rows."""
WITH_SPARE = shaped(Shape(1, 4, 3, 1))
CODED_WITH_SPARES = shaped(Shape(1, 5, 3, 1, coded=(2, 1)))
SHARDED = shaped(Shape(1, 4, 3, 2, has_shards=True))
MOVING = shaped(Shape(1, 1, 1, 1, has_moves=True))
PAIRED = shaped(Shape(1, 1, 1, 1, is_paired=True))
REVIVALS = suffering(DEVICE_DIES, RETURNS)
CHANGES = suffering("an operator changes the devices")
LATE_CONNECTIONS = delayed(Peers, "run", before_s=5.0)
"""As on a busy machine: a keeper counts copies before it has reached the other nodes."""
WATCHED_HEALTH = Patch(storage.simulation.run, "draw_activities", lambda *_: [HealthWatch])
SHORTCUTS = Patch(storage.simulation.run, "draw_activities", lambda *_: [WriteShortcuts])
PRIORITIES = (
    ALONE,
    BURSTS,
    delayed(DiskService, "_commit", before_s=0.05),
    suffering(),
    Patch(storage.simulation.run, "draw_activities", lambda *_: [Priorities]),
)
"""Groups queue up in a slow disk process, and half of them have priority."""
ADOPTIONS = Patch(storage.simulation.run, "draw_activities", lambda *_: [Adoptions])
EMPTIED = suffering("a device is emptied")
POWER_CUTS = suffering("power goes out at a step", rate=0.002)
FREQUENT_CHECKPOINTS = Patch(Checkpoints, "prepare", lambda _, checkpoints: checkpoints.make())
FILES = _drawn(lambda mixture, _: len(mixture.names) > 3 and min(mixture.sizes) > 1024)
DELETIONS = _drawn(
    lambda mixture, _: len(mixture.names) > 5 and mixture.operations.count("delete") > 2
)
VERSIONS = _drawn(lambda mixture, _: mixture.operations.count("version") > 3)
CODED = _drawn(lambda mixture, shape: shape.coded is None or ("coded", "a") in mixture.names)

DISTANT = Patch(
    Internet,
    "__init__",
    lambda real, internet, random, _: real(internet, random, max(DELAYS_S_MAX)),
)
LASTING_FRAGMENTS = (
    Patch(
        Repairs, "__init__", lambda real, *a, **options: real(*a, **options | {"deadline_s": 30})
    ),
    Patch(OrphanCollector, "is_abandoned", lambda real, one, at_s, _=0: real(one, at_s, 900)),
)
"""Unused fragments stay for minutes, as they do by default, and not for half a minute."""
LOST_LATE_ROWS = Patch(LateRows, "take", lambda *_: True)
"""As if each worker died before it sent them: one replica lacks a row until it is repaired."""
