"""Writes a payload in fragments: encodes each segment as it arrives, sends each piece to a device.

A fragment is durable once its file is synced and its device's index names it. Devices that fail or
are slow are given up. The write goes on while enough devices are left, and the record says which
fragments are missing.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import trio
from blake3 import blake3
from typing_extensions import Buffer

from atoll.branch import Branch
from atoll.world import DiskFullError
from storage.model.fragments import (
    FRAGMENT_VERSION,
    Fragment,
    FragmentMap,
    Layout,
    file_name,
    piece_size_bytes,
)
from storage.model.mutation import DropFragments, PutFragment, Status
from storage.model.object import FRAGMENTS, Location, Where
from storage.model.policies import Policy
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.name import Name
from storage.proxy.erasure.codec import THREAD_SIZE_BYTES_MIN, encode
from storage.proxy.payloads.copies import DISCARD_DEADLINE_S, Published
from storage.proxy.payloads.fanout import FAILURES, SideBySide
from storage.replica.interface import Replica, ReplicaFailedError, Upload

_INDEX = Path("index")
STAND_IN_S = 1.0
"""A device that does not begin within this time is replaced by a handoff, if there is one."""
_STOOD_IN = Branch("fragments: a handoff took one for a device that did not")
_SHORT = Branch("fragments: a write was finished without all of its fragments")


class Striping:
    """Writes a payload to the devices of a partition in fragments; see `copies.Spread`."""

    def __init__(self, context: EngineContext, policy: Policy, name: Name, write_id: bytes) -> None:
        self._context = context
        self._policy = policy
        self._name = name
        self._write_id = write_id
        numbers = context.placement.fragments(name.policy, name.hash)
        self._devices = [context.voters.replicas[number] for number in numbers]
        self._piece_bytes = piece_size_bytes(policy.data_count)
        self._segment_bytes = self._piece_bytes * policy.data_count
        self._uploads = SideBySide(policy.acknowledged_min, context.settings.device_patience_s)
        self._offered: set[int] = set()
        self._held = bytearray()
        self._identity = blake3()
        self._size_bytes = 0

    async def open(self) -> None:
        """Begin a file on each device."""
        spare = self._handoffs()

        async def create(number: int) -> Upload:
            name = file_name(self._write_id, number)
            while True:
                failure: Exception | None = None
                try:
                    with trio.move_on_after(STAND_IN_S):
                        return await self._devices[number].create_payload(name)
                except FAILURES as error:
                    failure = error
                stand_in = next(spare, None)
                if stand_in is None:
                    raise failure or ReplicaFailedError(self._devices[number].number, "is silent")
                _STOOD_IN.reached()
                self._devices[number] = stand_in

        await self._uploads.begin(range(len(self._devices)), create)

    def _handoffs(self) -> Iterator[Replica]:
        """Yield devices that can take fragments in place of those that fail."""
        for number in self._context.placement.handoffs(self._name.policy, self._name.hash):
            replica = self._context.voters.replicas.get(number)
            if replica is not None and replica.is_reachable:
                yield replica

    async def write(self, piece: bytes) -> None:
        """Append bytes; each complete segment is sent."""
        self._size_bytes += len(piece)
        if not self._held and len(piece) == self._segment_bytes:
            await self._send(piece)
            return
        self._held += piece
        while len(self._held) >= self._segment_bytes:
            segment = bytes(self._held[: self._segment_bytes])
            del self._held[: self._segment_bytes]
            await self._send(segment)

    async def publish(self, description: dict[str, str]) -> Published:
        """Make the fragments durable and name each in the index of its device."""
        if self._held:
            await self._send(bytes(self._held))
            self._held.clear()
        policy = self._policy
        layout = Layout(policy.data_count, policy.parity_count, self._piece_bytes, self._size_bytes)

        async def publish(number: int, upload: Upload) -> None:
            self._offered.add(number)
            await announce(
                self._devices[number],
                upload,
                self._name,
                (self._write_id, number),
                layout,
                description,
                self._context.settings.write_deadline_s,
            )

        await self._uploads.each(publish)
        if len(self._uploads.going) < layout.fragment_count:
            _SHORT.reached()
        taken = tuple(
            device.number if number in self._uploads.going else None
            for number, device in enumerate(self._devices)
        )
        text = FragmentMap(policy.data_count, policy.parity_count, self._piece_bytes, taken).text()
        locations = dict.fromkeys(self._name.voters, Location(Where.FRAGMENTS))
        return Published(self._identity.digest(), locations, {FRAGMENTS: text})

    async def discard(self) -> None:
        """Remove the fragments; the sweep removes what this misses."""
        name = self._name

        async def drop(number: int) -> None:
            ask = DropFragments(name.policy, name.hash, self._write_id, number)
            try:
                await self._devices[number].commit([ask], DISCARD_DEADLINE_S)
            except FAILURES:
                return

        deadline = trio.current_time() + DISCARD_DEADLINE_S
        with trio.CancelScope(shield=True, deadline=deadline):
            async with trio.open_nursery() as nursery:
                for number in self._offered:
                    nursery.start_soon(drop, number)

    def abandon(self) -> None:
        """Discard the files that are not published yet."""
        self._uploads.abandon()

    async def _send(self, segment: bytes) -> None:
        """Encode a segment and write its pieces."""
        if len(segment) < THREAD_SIZE_BYTES_MIN:
            pieces = self._code(segment)
        else:
            pieces = await self._context.world.threads.run(self._code, segment)

        await self._uploads.each(lambda number, upload: upload.write(pieces[number]))

    def _code(self, segment: bytes) -> list[Buffer]:
        self._identity.update(segment)
        return encode(segment, self._policy.data_count, self._policy.parity_count)


async def announce(
    device: Replica,
    upload: Upload,
    name: Name,
    fragment: tuple[bytes, int],
    layout: Layout,
    description: dict[str, str],
    deadline_s: float,
) -> None:
    """Publish a fragment's file and name it in the device's index.

    Args:
        upload: the complete file.
        fragment: write id and number.
        description: the description of the object. It leaves out what an amendment may change, so
            that a file that is written again is identical.
        deadline_s: for the index.

    Raises:
        DiskFullError: no room.
        DiskError: the disk failed.
        ReplicaFailedError: the device refused.
        DeviceUnavailableError: it could not be asked.
        OutcomeUnknownError: it did not answer in time.
    """
    write_id, number = fragment
    about = {key: value for key, value in description.items() if key != "content-type"}
    about["fragment"] = f"{number} of {layout.data_count}+{layout.parity_count}"
    about["size"] = str(layout.size_bytes)
    location, identity = await upload.publish(about)
    entry = Fragment(
        FRAGMENT_VERSION, name.policy, name.hash, write_id, number, *layout, location.seal, identity
    )
    [outcome] = await device.commit([PutFragment(entry)], deadline_s)
    if outcome.status == Status.FULL:
        raise DiskFullError("commit", _INDEX, "no room for a fragment")
    if outcome.status != Status.ACCEPTED:
        raise ReplicaFailedError(device.number, f"refused a fragment ({outcome.status})")
