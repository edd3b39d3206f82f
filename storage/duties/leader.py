"""Chooses one node for the background work on a container, so that nodes do not repeat it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from storage.replica.interface import Replica


def is_leader(voters: Sequence[int], replicas: Mapping[int, Replica]) -> bool:
    """Tell whether the first reachable voter is a device of this node.

    During a network partition several nodes may lead, so the work must be safe to repeat.
    """
    reachable = [replicas[number] for number in voters if replicas[number].is_reachable]
    return bool(reachable) and reachable[0].is_local
