"""Copies the file of a large payload from one device to another, and verifies it on the way."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Protocol

import trio
from blake3 import blake3
from typing_extensions import Buffer

from storage.device.payload import PayloadDamagedError, build_image
from storage.model.blocks import BLOCK_SIZE_BYTES
from storage.model.latency import Meter
from storage.model.mutation import MarkDamaged
from storage.model.object import (
    POLICY_SIZE_BYTES,
    Location,
    ObjectRecord,
    Where,
    describe_payload,
)
from storage.replica.interface import Replica, StoredPayload, Upload
from storage.writer.client import CommitUnknownError, DeviceUnavailableError

PIECE_BLOCKS = 16
REPORT_DEADLINE_S = 5.0


class Taker(Protocol):
    """A device that takes payloads."""

    async def create_payload(self, write_id: bytes) -> Upload:
        """Begin a payload file."""


class ImageBuilder:
    """A `Taker` of one small payload, which builds its image for a pack in memory."""

    def __init__(self) -> None:
        self._pieces: list[Buffer] = []
        self.image = b""

    async def create_payload(self, write_id: bytes) -> Upload:
        """Begin the payload."""
        return self

    async def write(self, data: Buffer) -> None:
        """Append data."""
        self._pieces.append(data)

    async def drain(self) -> None:
        """Do nothing: `write` leaves nothing in flight."""

    async def publish(
        self, description: dict[str, str], last: Buffer = b""
    ) -> tuple[Location, bytes]:
        """Build the image; return its location and the payload's BLAKE3."""
        payload = b"".join([*self._pieces, last])
        self.image, checksum = build_image(payload, description)
        return Location(Where.FILE, checksum), blake3(payload).digest()

    def abandon(self) -> None:
        """Discard the data."""
        self._pieces.clear()


async def copy_payload(
    prefix: bytes,
    record: ObjectRecord,
    source: Replica,
    target: Taker,
    spend: Callable[[int], Awaitable[None]] | None = None,
    meter: Meter | None = None,
) -> Location | None:
    """Copy the payload of a record; return its location on the target, for the record there.

    On cancel: nothing was copied.

    Args:
        record: as the source has it.
        source: the device that has the payload.
        target: the device that gets it.
        spend: called with the size of each piece; it may wait.
        meter: gets the source's mean latency for a piece.

    Returns:
        None if the source has lost or damaged the payload, if the copy is not what was
        acknowledged, or if the target got the payload in another way meanwhile.

    Raises:
        ReplicaFailedError: the source failed.
        DiskError: the target's disk failed.
    """
    block = 0
    stored: StoredPayload | None = None
    upload: Upload | None = None
    try:
        began_s = trio.current_time()
        stored = await source.open_payload(record)
        waited_s = trio.current_time() - began_s
        upload = await target.create_payload(record.payload_id)
        blocks = -(-record.stored_size_bytes // BLOCK_SIZE_BYTES)
        for block in range(0, blocks, PIECE_BLOCKS):
            began_s = trio.current_time()
            piece = await stored.read_blocks(block, PIECE_BLOCKS)
            now_s = trio.current_time()
            waited_s += now_s - began_s
            if meter is not None:  # a piece that was read ahead says nothing by itself
                meter.record(now_s - waited_s / (1 + block // PIECE_BLOCKS), now_s)
            await upload.write(piece)
            if spend is not None:
                await spend(len(piece))
        location, payload_digest = await upload.publish(describe_payload(prefix, record))
        if payload_digest != record.payload_digest:
            return None  # the leftover is swept
        return location
    except PayloadDamagedError:
        await set_aside(source, prefix, record.write_id, block)
        return None
    except (FileNotFoundError, FileExistsError):  # another copy of it came at the same time
        return None
    finally:
        if stored is not None:
            stored.close()
        if upload is not None:
            upload.abandon()


async def set_aside(holder: Replica, prefix: bytes, write_id: bytes, block: int = 0) -> None:
    """Ask a device to quarantine a damaged payload, so that repair replaces it.

    The device may be unable to.

    Args:
        holder: the device.
        block: the first block that was found damaged.
    """
    policy, name_hash = int.from_bytes(prefix[:POLICY_SIZE_BYTES]), prefix[POLICY_SIZE_BYTES:]
    try:
        await holder.commit([MarkDamaged(policy, name_hash, write_id, block)], REPORT_DEADLINE_S)
    except (DeviceUnavailableError, CommitUnknownError):
        return
