"""Writing large payloads to devices: what all storage policies share, and whole copies."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple, Protocol

import trio
from blake3 import blake3

from storage.model.errors import OutcomeUnknownError, UnavailableError
from storage.model.mutation import DiscardPayload
from storage.model.object import Location, ObjectRecord, describe_payload
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.name import Name
from storage.proxy.agreement.quorum import majority
from storage.proxy.payloads.copying import copy_payload
from storage.proxy.payloads.fanout import FAILURES, SideBySide, too_few
from storage.replica.interface import Replica, Upload, UploadMode

DISCARD_DEADLINE_S = 5.0
CATCH_UP_S_MAX = 30.0
"""The client gets no response meanwhile, and many clients give up after a minute."""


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

    async def publish(self, record: ObjectRecord) -> Published:
        """Make the payload durable, after `end`. Its files carry a description of the record."""

    async def discard(self) -> None:
        """Remove a published payload that no record will name. The sweep removes leftovers."""

    def abandon(self) -> None:
        """Discard the files that are not published yet. Call this last, after a success too."""


class NoIntactCopyError(UnavailableError):
    """A copy failed although both devices answered, so its source may be lost or damaged."""


class Copies:
    """Writes whole copies of a payload to several devices; a majority is enough."""

    __slots__ = ("_devices", "_digest", "_mode", "_name", "_uploads", "_voters", "_write_id")

    def __init__(
        self,
        context: EngineContext,
        name: Name,
        write_id: bytes,
        mode: UploadMode = UploadMode.PLAIN,
    ) -> None:
        self._mode = mode
        self._voters = context.voters
        self._name = name
        self._write_id = write_id
        self._devices: list[Replica] = []
        needed, stragglers = majority(len(name.voters)), context.voters.latencies.uploads
        self._uploads = SideBySide(needed, self._devices, stragglers, can_catch_up=True)
        self._digest = blake3()

    async def _open(self) -> None:
        """Begin a file on each device that is still in the cluster."""
        known = self._voters.replicas
        self._devices[:] = [known[number] for number in self._name.voters if number in known]
        await self._uploads.begin(
            lambda number: self._devices[number].create_payload(self._write_id, self._mode)
        )

    async def write(self, piece: memoryview) -> None:
        """Append bytes to all files at once."""
        if not self._uploads.going:
            await self._open()
        await self._uploads.each(lambda _, upload: upload.write(piece))
        self._digest.update(piece)  # while the disks write

    def end(self) -> None:
        """Do nothing: all bytes were passed on."""

    async def publish(self, record: ObjectRecord) -> Published:
        """Make all files durable."""
        description = describe_payload(self._name.prefix, record)
        locations: dict[int, Location] = {}

        async def publish(number: int, upload: Upload) -> None:
            locations[self._devices[number].number], _ = await upload.publish(description)

        await self._uploads.each(publish)
        if len(locations) < majority(len(self._name.voters)):
            await self._catch_up(record, locations)
        return Published(self._digest.digest(), locations, {})

    async def _catch_up(self, record: ObjectRecord, locations: dict[int, Location]) -> None:
        """Copy a published file to slow devices that were left out, until a majority has it."""
        replicas, needed = self._voters.replicas, majority(len(self._name.voters))
        stored = record._replace(payload_digest=self._digest.digest())
        source, targets = replicas[min(locations)], [replicas[n] for n in self._uploads.left_out]
        failures = await add_copies(self._name, stored, source, targets, locations, needed)
        if len(locations) < needed:
            raise too_few(failures)

    async def discard(self) -> None:
        """Remove the files."""
        name = self._name
        ask = DiscardPayload(name.policy, name.hash, self._write_id)
        with trio.move_on_after(DISCARD_DEADLINE_S, shield=True):
            await self._voters.write({number: [ask] for number in name.voters}, name.voters)

    def abandon(self) -> None:
        """Discard the files that are not published yet."""
        self._uploads.abandon()


async def add_copies(
    name: Name,
    record: ObjectRecord,
    source: Replica,
    targets: Sequence[Replica],
    locations: dict[int, Location],
    count: int,
) -> list[Exception]:
    """Copy a published file until `locations` has `count` entries; return the devices' failures.

    It gives up after `CATCH_UP_S_MAX`. On cancel: some targets may have the file.
    """
    stored = record._replace(location=locations[source.number])
    failures: list[Exception] = []
    with trio.move_on_after(CATCH_UP_S_MAX):
        for target in targets:
            if len(locations) >= count:
                break
            try:
                location = await copy_payload(name.prefix, stored, source, target)
            except FAILURES as error:
                failures.append(error)
                continue
            if location is None:
                route = f"from device {source.number} to device {target.number}"
                failures.append(NoIntactCopyError(f"cannot copy {record.name} intact {route}"))
            else:
                locations[target.number] = location
    return failures


def is_refusal(error: Exception) -> bool:
    """Return whether an error proves that no device has the record, so that its files may go."""
    return not isinstance(error, (OutcomeUnknownError, ExceptionGroup))
