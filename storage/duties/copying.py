"""Copies records and payloads from one replica to another, for all kinds of repair."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol

from storage.device.comparison import Copy
from storage.duties.duty import Duty
from storage.model.latency import Meter
from storage.model.mutation import Authority, Mutation, Outcome, PutObject, Status
from storage.model.object import Location, State, Where, object_prefix
from storage.proxy.payloads.copying import Taker as PayloadTaker
from storage.proxy.payloads.copying import copy_payload
from storage.replica.interface import Replica
from storage.writer.client import COMMIT_DEADLINE_S, CommitUnknownError, DeviceUnavailableError


class Taker(PayloadTaker, Protocol):
    """A device that accepts copies."""

    async def take(self, group: Sequence[Mutation], deadline_s: float) -> list[Outcome]:
        """Store records that another replica holds."""


async def copy_record(
    copy: Copy,
    policy: int,
    source: Replica,
    target: Taker,
    duty: Duty,
    authority: Authority = Authority.PEER,
    meter: Meter | None = None,
    on_answer: Callable[[Outcome], None] | None = None,
) -> bool:
    """Copy one version of a name, with its payload if the source has it undamaged.

    On cancel: all of it was copied, or nothing.

    Args:
        copy: the record, as the source has it.
        policy: storage policy.
        source: the replica that holds it.
        target: the replica that lacks the record or its payload.
        duty: is charged for the copy.
        authority: `MAJORITY` if a majority of the replicas is known to have the record.
        meter: measures the source's reads of the payload.
        on_answer: is called with the target's answer, if there is one.

    Returns:
        Whether the target now holds the record, and its payload if it has one.

    Raises:
        ReplicaFailedError: the source failed.
        DiskError: the target's disk failed.
    """
    file = await _copy_file(copy, policy, source, target, duty, meter) if has_file(copy) else None
    ask = ask_for(copy, policy, file, authority)
    await duty.spend(len(ask.payload))
    try:
        (outcome,) = await target.take([ask], COMMIT_DEADLINE_S)
    except (DeviceUnavailableError, CommitUnknownError):
        return False
    if on_answer is not None:
        on_answer(outcome)
    return is_taken(ask, outcome)


def has_file(copy: Copy) -> bool:
    """Tell whether the payload must be copied as a file before the record is stored."""
    return copy.record.state == State.DATA and copy.record.location.where == Where.FILE


def ask_for(
    copy: Copy, policy: int, file: Location | None = None, authority: Authority = Authority.PEER
) -> PutObject:
    """Return the mutation that stores a record on another device.

    Args:
        copy: the record, as its source has it.
        policy: storage policy.
        file: the location of the payload on the target, if it was copied there as a file.
        authority: see `copy_record`.
    """
    record = copy.record
    location, payload = Location(Where.NOWHERE), b""
    if record.location.where == Where.FRAGMENTS:
        location = record.location
    elif copy.payload is not None:
        location, payload = Location(Where.INLINE), copy.payload
    elif record.state == State.DATA:
        location = file or Location(Where.DAMAGED, record.location.checksum)
    return PutObject(
        policy, copy.name_hash, record._replace(location=location), payload,
        authority=authority,
    )  # fmt: skip


def is_taken(ask: PutObject, outcome: Outcome) -> bool:
    """Tell whether the device now holds the record, and its payload if it has one."""
    is_whole = ask.record.location.where != Where.DAMAGED
    return outcome.status in (Status.ACCEPTED, Status.STALE) and is_whole


async def _copy_file(
    copy: Copy, policy: int, source: Replica, target: Taker, duty: Duty, meter: Meter | None
) -> Location | None:
    """Copy a payload file; return None if it is damaged or missing at the source."""
    prefix = object_prefix(policy, copy.name_hash)
    return await copy_payload(
        prefix, copy.record, source, target, lambda size_bytes: duty.spend(size_bytes, 0), meter
    )
