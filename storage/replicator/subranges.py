"""Prepares a device for a split ring."""

from __future__ import annotations

from storage.model.mutation import Status, SumSubranges
from storage.model.sums import ALL_SUMMED, ring_key
from storage.replica import reads
from storage.replica.interface import Replica, ReplicaFailedError
from storage.writer.client import COMMIT_DEADLINE_S, CommitUnknownError, DeviceUnavailableError


async def sum_subranges(replica: Replica, policy: int) -> None:
    """Have a device sum a policy's subranges, unless it has. On cancel: the next call continues.

    Raises:
        ReplicaFailedError: the device failed, or refused a step.
    """
    while await replica.read(reads.SUBRANGE_CURSOR, ring_key(policy)) != ALL_SUMMED:
        try:
            (outcome,) = await replica.commit([SumSubranges(policy)], COMMIT_DEADLINE_S)
        except (DeviceUnavailableError, CommitUnknownError) as error:
            raise ReplicaFailedError(replica.number, str(error)) from error
        if outcome.status != Status.ACCEPTED:
            reason = f"its index is {Status(outcome.status).name.lower()}"
            raise ReplicaFailedError(replica.number, reason)
