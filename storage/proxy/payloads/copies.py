"""Writing large payloads to devices: what all storage policies share, and whole copies."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple, Protocol

import trio
from blake3 import blake3

from storage.model.mutation import DiscardPayload
from storage.model.object import Location
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.name import Name
from storage.proxy.agreement.quorum import majority
from storage.proxy.payloads.fanout import SideBySide
from storage.replica.interface import Replica, Upload, UploadMode

DISCARD_DEADLINE_S = 5.0


class Published(NamedTuple):
    """A payload that is durable.

    Attributes:
        payload_digest: BLAKE3 of the payload.
        locations: by voter, where the payload is, for the record on that voter.
        system: system metadata about the payload, for the record on all voters.
        image: if not empty, the payload is not durable yet, and this must be sent with the record.
    """

    payload_digest: bytes
    locations: Mapping[int, Location]
    system: Mapping[str, str]
    image: bytes = b""


class Spread(Protocol):
    """Writes one large payload to its devices while it arrives.

    All methods that write raise StoreFullError if too few devices have room, and
    UnavailableError if too few devices work.
    """

    async def write(self, piece: memoryview) -> None:
        """Append bytes."""

    def end(self) -> None:
        """Do what needs all bytes but no description, while the last of them are being hashed."""

    async def publish(self, description: dict[str, str]) -> Published:
        """Make the payload durable, after `end`. Its files carry the description."""

    async def discard(self) -> None:
        """Remove a published payload that no record will name. The sweep removes leftovers."""

    def abandon(self) -> None:
        """Discard the files that are not published yet."""


class Copies:
    """Writes whole copies of a payload to several devices; a majority is enough."""

    __slots__ = ("_devices", "_digest", "_name", "_uploads", "_voters", "_write_id")

    def __init__(self, context: EngineContext, name: Name, write_id: bytes) -> None:
        self._voters = context.voters
        self._name = name
        self._write_id = write_id
        self._devices: list[Replica] = []
        stragglers = context.voters.latencies.uploads
        self._uploads = SideBySide(majority(len(name.voters)), self._devices, stragglers)
        self._digest = blake3()

    async def _open(self) -> None:
        """Begin a file on each device that is still in the cluster."""
        known = self._voters.replicas
        self._devices[:] = [known[number] for number in self._name.voters if number in known]
        await self._uploads.begin(
            lambda number: self._devices[number].create_payload(self._write_id, UploadMode.PLAIN)
        )

    async def write(self, piece: memoryview) -> None:
        """Append bytes to all files at once."""
        if not self._uploads.going:
            await self._open()
        await self._uploads.each(lambda _, upload: upload.write(piece))
        self._digest.update(piece)  # while the disks write

    def end(self) -> None:
        """Do nothing: all bytes were passed on."""

    async def publish(self, description: dict[str, str]) -> Published:
        """Make all files durable."""
        locations: dict[int, Location] = {}

        async def publish(number: int, upload: Upload) -> None:
            locations[self._devices[number].number], _ = await upload.publish(description)

        await self._uploads.each(publish)
        return Published(self._digest.digest(), locations, {})

    async def discard(self) -> None:
        """Remove the files."""
        name = self._name
        ask = DiscardPayload(name.policy, name.hash, self._write_id)
        with trio.move_on_after(DISCARD_DEADLINE_S, shield=True):
            await self._voters.write({number: [ask] for number in name.voters}, name.voters)

    def abandon(self) -> None:
        """Discard the files that are not published yet."""
        self._uploads.abandon()
