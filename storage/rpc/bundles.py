"""Reads all versions of some names with their small payloads, even if no message can hold them."""

from __future__ import annotations

from contextlib import suppress

from storage.device.comparison import Copy
from storage.device.payload import PayloadDamagedError
from storage.model.object import Where, object_prefix
from storage.replica import reads
from storage.replica.interface import Replica, ReplicaFailedError, is_too_large


async def read_bundle(replica: Replica, policy: int, names: list[bytes]) -> tuple[int, list[Copy]]:
    """Return how many of the names were read, and their records; raises ReplicaFailedError."""
    try:
        return await replica.read(reads.BUNDLE, policy, names)
    except ReplicaFailedError as error:
        if not (names and is_too_large(error)):
            raise
    if len(names) > 1:
        return await read_bundle(replica, policy, names[: len(names) // 2])
    copies = []
    for record in await replica.read(reads.RECORDS, object_prefix(policy, names[0])):
        payload = None
        if record.location.where == Where.INLINE:
            with suppress(PayloadDamagedError, FileNotFoundError):
                payload = await replica.inline_payload(record)
        copies.append(Copy(names[0], record, payload))
    return 1, copies
