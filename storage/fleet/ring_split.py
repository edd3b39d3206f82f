"""Increases the partitions of a policy in a running cluster.

1. Each device sums its subranges, so that the new partitions can be compared.
2. An ordinary change of the rings starts from the split ring, in which every name has the same
   devices and handoffs as before, and leads to the rebalanced one.
"""

from __future__ import annotations

from atoll.errors import OperatorError
from storage.duties.worker_pool import work_off
from storage.fleet.devices import Change
from storage.model.features import SPLIT_RINGS
from storage.model.policies import Policy
from storage.node.node import Node
from storage.node.policy_changes import with_split_ring
from storage.node.running import Running
from storage.replica.interface import Replica, ReplicaFailedError
from storage.replicator.subranges import sum_subranges
from storage.rpc.settings import RpcSettings

DEVICES_AT_ONCE = 256


async def plan_split(running: Running, policy: Policy) -> Change:
    """Plan step 2.

    Raises:
        RingInputError: the ring was split before, or the rings are changing.
        OperatorError: a node does not respond or is too old, or the rings would be too large.
    """
    await running.node.features.check(SPLIT_RINGS)
    rings = running.node.follower.rings
    change = Change(running, lambda _: None, with_split_ring(rings, policy), unedited=rings)
    size_bytes, limit = len(change.plan.file.dump()), RpcSettings().message_bytes_max
    if size_bytes >= limit:
        raise OperatorError(f"the rings would take {size_bytes} bytes; nodes can send {limit}")
    return change


async def prepare_split(node: Node, policy: Policy) -> None:
    """Do step 1; devices that are out do it when they return. On cancel: it can be continued.

    Raises:
        OperatorError: a device failed, or a node is too old.
    """
    await node.features.activate(SPLIT_RINGS)
    out, errors = node.follower.rings.out, []

    async def prepare(replica: Replica) -> None:
        try:
            await sum_subranges(replica, policy.number)
        except ReplicaFailedError as error:
            errors.append(error)

    replicas = [replica for number, replica in node.replicas.items() if number not in out]
    await work_off(replicas, prepare, DEVICES_AT_ONCE)
    if errors:
        raise OperatorError(f"{errors[0]}; repeat the command once it works or is drained")
