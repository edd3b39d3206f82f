"""What all parts of the engine share."""

from __future__ import annotations

from dataclasses import dataclass

from atoll.cluster_time import ClusterTime
from atoll.world import World
from storage.model.path import PathHasher
from storage.model.timestamp import HybridClock
from storage.placement.voters import Placement
from storage.proxy.agreement.voters import Voters
from storage.proxy.settings import EngineSettings


@dataclass(frozen=True, slots=True)
class EngineContext:
    """The cluster as one process sees it.

    Attributes:
        world: time, randomness and threads.
        clock: draws the timestamps of this process.
        placement: the rings.
        voters: the devices.
        settings: limits and deadlines.
        time: the time on which deletions may rest.
    """

    world: World
    clock: HybridClock
    hasher: PathHasher
    placement: Placement
    voters: Voters
    settings: EngineSettings
    time: ClusterTime
