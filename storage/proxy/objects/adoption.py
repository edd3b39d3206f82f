"""Stores an object whose bytes are on its devices already, in files that become its payload.

It is for replicated containers of the system's account: it applies no quota, encryption or tier.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import NamedTuple

from storage.model.container import ContainerRecord
from storage.model.errors import UnavailableError
from storage.model.object import (
    RECORD_VERSION,
    Location,
    ObjectRecord,
    State,
    Where,
    describe_payload,
)
from storage.model.timestamp import ZERO, Timestamp
from storage.proxy.agreement.name import Name
from storage.proxy.agreement.quorum import majority
from storage.proxy.engine import Condition, Versioning
from storage.proxy.payloads.copies import Copies, NoIntactCopyError, add_copies, is_refusal
from storage.proxy.registers.records import Records
from storage.replica.interface import Replica


class ExistingPayload(NamedTuple):
    """Bytes that some devices can turn into a payload file.

    Attributes:
        digest: their BLAKE3.
        publish: gets the write id and the description, and does what `PayloadWriter.publish` does.
            It returns the file's checksum for each device that succeeded, the best source first.
        unverified: the devices that have not checked their bytes. They must be a minority.
    """

    size_bytes: int
    digest: bytes
    publish: Callable[[bytes, dict[str, str]], Awaitable[Mapping[int, bytes]]]
    unverified: Collection[int] = ()


async def adopt_object(
    records: Records,
    container: ContainerRecord,
    name: str,
    payload: ExistingPayload,
    condition: Condition,
) -> None:
    """Store an object as a PUT does, and with its errors. On cancel: it may be stored."""
    context, recorder = records.context, records.recorder
    if container.is_moving or context.placement.erasure(container.policy):
        raise UnavailableError(f"{container.name} is erasure coded, or is changing its policy")
    target, write_id = records.writes.target(container, name), context.clock.now()
    voters = target.name.voters  # the ring may have changed since the caller chose the devices
    if sum(number in payload.unverified for number in voters) >= majority(len(voters)):
        raise UnavailableError(f"too few devices have verified their files of {name}")
    record = _describe(container, name, write_id, payload)
    try:
        checksums = await payload.publish(write_id, describe_payload(target.name.prefix, record))
        locations = await _complete(context.voters.replicas, target.name, record, checksums)
        judge = recorder.of_living(container, condition)
        await recorder.store(target, record, judge, Versioning.OFF, locations=locations)
    except Exception as error:  # not if cancelled: the record may have been sent
        if is_refusal(error):
            await Copies(context, target.name, write_id).discard()
        raise


async def _complete(
    replicas: Mapping[int, Replica],
    name: Name,
    record: ObjectRecord,
    checksums: Mapping[int, bytes],
) -> dict[int, Location]:
    """Copy the payload to the voters that lack it; return its locations on at least a majority."""
    voters = [number for number in name.voters if number in replicas]
    locations = {
        number: Location(Where.FILE, checksum)
        for number, checksum in checksums.items()
        if number in voters
    }
    if len(locations) < majority(len(name.voters)):
        raise UnavailableError(f"only {len(locations)} devices have a file of {record.name}")
    source = replicas[next(iter(locations))]
    targets = [replicas[number] for number in voters if number not in locations]
    for failure in await add_copies(name, record, source, targets, locations, len(voters)):
        if isinstance(failure, NoIntactCopyError):  # after other failures, replication retries
            raise failure
    return locations


def _describe(
    container: ContainerRecord, name: str, write_id: Timestamp, payload: ExistingPayload
) -> ObjectRecord:
    return ObjectRecord(
        RECORD_VERSION,
        container.account,
        container.name,
        name,
        container.id,
        write_id,
        ZERO,
        ZERO,
        State.DATA,
        payload.size_bytes,
        payload.digest[:16].hex(),  # this ETag only has to tell versions apart
        "",
        {},
        {},
        payload.digest,
        location=Location(),
        is_null=True,
    )
