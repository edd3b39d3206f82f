"""Reads the counters of large containers and of many shards, without comparing their rows."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import trio

from atoll.branch import Branch
from storage.model.errors import UnavailableError
from storage.model.row import Counters
from storage.proxy.agreement.quorum import majority
from storage.proxy.agreement.voters import Voters
from storage.proxy.listings.listings import Owner, exact_counters
from storage.proxy.registers.routing import Location
from storage.replica import reads
from storage.replica.interface import Replica, ReplicaFailedError

ROWS_PER_SAMPLE: Final = 1000
"""Comparing this many rows takes longer than a pause and another sample of the counters."""
SAMPLES_AMONG_DELETED: Final = 64
"""For few living rows among many deleted ones, which the counters do not show."""
SAMPLES_MAX: Final = 2000
SAMPLE_PAUSE_S: Final = 0.001
SHARDS_PER_READ: Final = 256
_SAMPLED = Branch("rows: replicas differed, and samples of their counters agreed")


async def sampled_counters(
    voters: Voters,
    numbers: Sequence[int],
    owner: Owner,
    needed: int | None = None,
    *,
    confirmed_only: bool = False,
) -> Counters:
    """Return the counters of a collection as a majority has them.

    While writes are in flight, replicas differ, and comparing a million rows takes seconds. So the
    counters are read again until a majority has reported the same ones, not necessarily at the same
    time. Equal digests mean equal rows, and one of those replicas had each write that was
    acknowledged before the call.

    Args:
        confirmed_only: see `exact_counters`.

    Raises:
        UnavailableError: fewer replicas can be read than are needed, by default a majority.
    """
    needed = majority(len(numbers)) if needed is None else needed
    reporters: dict[Counters, set[int]] = {}
    samples = 0
    for sample in range(SAMPLES_MAX):
        answers = await voters.read(
            numbers,
            lambda replica: replica.read(reads.COUNTERS, owner.id),
            needed=needed,
            skips_slow=True,
        )
        counters = next(iter(answers.values()))
        if len(set(answers.values())) == 1:
            return counters
        if sample >= max(samples, counters.rows // ROWS_PER_SAMPLE):
            samples = SAMPLES_AMONG_DELETED
            if sample >= samples or not await _is_long(voters.replicas[next(iter(answers))], owner):
                break
        for number, counters in answers.items():
            reporters.setdefault(counters, set()).add(number)
            if len(reporters[counters]) >= majority(len(numbers)):
                _SAMPLED.reached()
                return counters
        await trio.sleep(SAMPLE_PAUSE_S)
    return await exact_counters(voters, numbers, owner, needed, confirmed_only=confirmed_only)


async def _is_long(replica: Replica, owner: Owner) -> bool:
    """Return whether comparing a collection's rows is known to take more than one read."""
    try:
        ranges = await replica.read(reads.SPARSE_RANGES, owner.id, b"", None)
    except ReplicaFailedError:
        return False
    return bool(ranges[-1][0])


def batches(locations: Sequence[Location]) -> list[list[Location]]:
    """Group shards that have the same devices, so that one read counts several; omit the others."""
    by_devices: dict[frozenset[int], list[Location]] = {}
    for location in locations:
        by_devices.setdefault(frozenset(location.voters), []).append(location)
    return [
        group[at : at + SHARDS_PER_READ]
        for group in by_devices.values()
        if len(group) > 1
        for at in range(0, len(group), SHARDS_PER_READ)
    ]


async def agreed_counters(voters: Voters, batch: Sequence[Location]) -> dict[bytes, Counters]:
    """Return the counters of those shards of a batch on which all answers agree, by their ids."""
    owner_ids = [location.id for location in batch]
    try:
        answers = await voters.read(
            batch[0].voters,
            lambda replica: replica.read(reads.ALL_COUNTERS, owner_ids),
            lambda _: True,
        )
    except UnavailableError:
        return {}  # the caller counts each shard, and then knows which one is unavailable
    return {
        owner_id: counters[0]
        for owner_id, *counters in zip(owner_ids, *answers.values(), strict=True)
        if len(set(counters)) == 1
    }
