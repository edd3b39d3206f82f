"""What a worker waits for before it accepts clients.

It must not wait for nodes that are down, because after a power cut one node has to start first.
"""

from __future__ import annotations

import math
from typing import Final

import trio

from atoll.log import get_logger
from storage.node.node import Node

POLL_INTERVAL_S: Final = 0.02
NO_MAJORITY: Final = (
    "This node reaches too few devices, so requests get 503 until more nodes run; see atoll status."
)
log = get_logger()


async def catch_up(node: Node, deadline_s: float, stopping: trio.Event) -> None:
    """Wait until this process has the rings and the devices of all nodes that it can reach.

    These refuse requests that use outdated rings. On cancel: nothing has changed.

    Raises:
        RefusedError: another machine has this node's place.
    """
    epoch: int | None = None
    behind_at = -math.inf
    with trio.move_on_after(deadline_s) as scope:
        await node.peers.meet_all()
        while not stopping.is_set():
            node.peers.refuse_duplicate()
            others = [known for known in node.peers.known.values() if not known.peer.has_failed]
            if epoch is None and all(known.is_met for known in others):
                epoch = max((known.epoch for known in others), default=0)  # a change may go on
            if epoch is not None and epoch > node.epochs.current:
                # Newer rings may add devices, which only the next answer makes usable.
                behind_at = trio.current_time()
            elif all(known.heard_at > behind_at for known in others):
                break
            await trio.sleep(POLL_INTERVAL_S)
    if scope.cancelled_caught:
        log.warning("cannot catch up with the other nodes in time; accepting clients anyway")
