"""Tells whether a node can serve most requests, so that a load balancer should send it clients.

It uses only what the process already knows of its devices and the other nodes. So a health check
sends no message, touches no disk, and does not wake an idle node.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Set
from typing import Final

import trio

from atoll.ticking import IDLE_TICK_S
from storage.node.node import Node
from storage.placement.voters import Placement
from storage.proxy.agreement.quorum import majority

SHARE_MIN: Final = 0.5
"""If the network splits a cluster in two, the side that has most majorities stays in service."""
SILENCE_S_MAX: Final = IDLE_TICK_S + 2.0
"""An idle node asks the others once per tick, and closes a dead connection only much later."""


class Readiness:
    """Whether one process reaches enough devices."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._view: tuple[int, frozenset[int]] | None = None
        self._is_ready = False

    def is_ready(self) -> bool:
        """Return whether at least half of all partitions can be read from here."""
        node, devices = self._node, frozenset(self._reachable())
        if self._view != (view := (node.epochs.current, devices)):
            self._view = view
            self._is_ready = quorum_share(node.placement, devices, writes=False) >= SHARE_MIN
        return self._is_ready

    def _reachable(self) -> Iterator[int]:
        """Yield the usable devices here, and all devices of the nodes that respond.

        A slow answer of a remote device does not count against it. Otherwise, overload would take
        all nodes out of service at once.
        """
        for number, device in self._node.local.by_number.items():
            if device.replica.is_reachable:
                yield number
        since = trio.current_time() - SILENCE_S_MAX
        for known in self._node.peers.known.values():
            if known.peer.is_up and known.heard_at > since:
                yield from known.devices


def quorum_share(placement: Placement, up: Set[int], *, writes: bool) -> float:
    """Return the share of all rings' partitions that these devices can serve, from 0 to 1.

    A partition needs a majority of its voters and, with erasure coding, enough for its fragments.
    """
    rings = list(placement.voters_of_all())
    policies = [placement.erasure(number) for number in placement.policies]
    total = 0.0
    for ring, policy in zip(rings, [None] * (len(rings) - len(policies)) + policies, strict=True):
        if policy is None or len(up) >= (policy.acknowledged_min if writes else policy.data_count):
            total += sum(
                count / len(ring)
                for voters, count in Counter(ring).items()
                if len(up & set(voters)) >= majority(len(voters))
            )
    return total / len(rings)
