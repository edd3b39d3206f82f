"""Writes a payload in fragments: encodes its segments as they arrive, and sends the pieces.

A fragment is durable once its device has acknowledged it. Devices that fail or are slow are given
up. The write goes on while enough devices are left, and the record says which fragments are
missing.

A short payload takes one request to each device. A longer one is streamed.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import TypeVar

import trio
from blake3 import blake3

from atoll.branch import Branch
from storage.device.pack_format import PACKED_BYTES_MAX
from storage.model.fragments import (
    FRAGMENT_VERSION,
    Fragment,
    FragmentMap,
    Layout,
    file_name,
    piece_size_bytes,
)
from storage.model.mutation import DropFragments, Status
from storage.model.object import FRAGMENTS, Location, ObjectRecord, Where, describe_payload
from storage.model.policies import Policy
from storage.placement.voters import Placement
from storage.proxy.agreement.capacity import NEW_DATA
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.name import Name
from storage.proxy.erasure.codec import add_parity, split
from storage.proxy.payloads.copies import DISCARD_DEADLINE_S, Published
from storage.proxy.payloads.fanout import FAILURES, SideBySide
from storage.replica.fragment_upload import pack_fragment, publish_fragment
from storage.replica.interface import Replica, ReplicaFailedError, Upload, UploadMode

STAND_IN_S = 1.0
"""A device that does not open a stream in this time is replaced by a handoff, if there is one."""
HANDOFFS_PER_FRAGMENT = 2
"""Limits the handoffs that a write tries, or a full cluster would send it to every device."""
SEGMENTS_MAX = 4
"""How many segments are encoded and sent together."""
UNSTREAMED_SHARES = 32
"""A payload is streamed if it exceeds a segment, or one such share of the memory for uploads."""
T = TypeVar("T")
_STOOD_IN = Branch("fragments: a handoff took one for a device that did not")
_SHORT = Branch("fragments: a write was finished without all of its fragments")


class Striping:
    """Writes a payload to the devices of a partition in fragments; see `copies.Spread`.

    Args:
        uses_packs: whether the fragments of a short payload go into packs.
        committers: the devices that will get the record or its row, and so may defer a fragment.
    """

    def __init__(
        self,
        context: EngineContext,
        policy: Policy,
        name: Name,
        write_id: bytes,
        uses_packs: bool = False,
        committers: Collection[int] = (),
        mode: UploadMode = UploadMode.UNCACHED,
    ) -> None:
        self._mode = mode
        self._uses_packs = uses_packs
        self._committers = committers
        self._context = context
        self._policy = policy
        self._name = name
        self._write_id = write_id
        numbers = context.placement.fragments(name.policy, name.hash)
        # A method would form a cycle with the uploads, which keeps the buffers until a collection.
        self._is_dispersed = partial(_is_dispersed, context.placement, name.policy, numbers)
        self._devices = [context.voters.replicas[number] for number in numbers]
        self._spare: Iterator[Replica] = islice(
            _handoffs(context, name), HANDOFFS_PER_FRAGMENT * len(numbers)
        )
        self._piece_bytes = piece_size_bytes(policy.data_count)
        self._segment_bytes = self._piece_bytes * policy.data_count
        self._stragglers = context.voters.latencies.uploads
        self._uploads = SideBySide(
            policy.acknowledged_min, self._devices, self._stragglers, self._is_dispersed
        )
        self._offered: list[tuple[int, Replica]] = []
        self._pending: deque[memoryview] = deque()
        self._pending_bytes = 0
        self._last: list[memoryview] = []
        self._digest = blake3()
        self._size_bytes = 0

    async def write(self, piece: memoryview) -> None:
        """Append bytes. Segments are sent once more bytes follow them; `publish` sends the last."""
        self._size_bytes += len(piece)
        self._pending.append(piece)
        self._pending_bytes += len(piece)
        share_bytes = self._context.settings.pieces_bytes_max // UNSTREAMED_SHARES
        if not self._uploads.going and self._size_bytes > min(share_bytes, self._segment_bytes):
            self._replace_stragglers()
            await self._uploads.begin(self._create)
        while self._pending_bytes > self._segment_bytes:
            await self._send(min((self._pending_bytes - 1) // self._segment_bytes, SEGMENTS_MAX))

    async def _create(self, number: int) -> Upload:
        name = file_name(self._write_id, number)
        await self._avoid_full_devices(number)

        async def create(device: Replica) -> Upload:
            with trio.move_on_after(STAND_IN_S):
                return await device.create_payload(name, self._mode)
            raise ReplicaFailedError(device.number, "is silent")

        return await self._with_handoffs(number, create)

    async def _avoid_full_devices(self, number: int) -> None:
        """Choose a device with space if every fragment is needed: a stream cannot move later."""
        voters = self._context.voters
        if not self._policy.acknowledged_min == len(self._devices) < len(voters.replicas):
            return
        full: list[Replica] = []
        with trio.move_on_after(STAND_IN_S):
            while True:
                device = self._devices[number]
                votes = await voters.write({device.number: [NEW_DATA]}, [device.number])
                if votes.refusal is not Status.FULL:
                    return
                full.append(device)
                if not self._replace(number):  # volumes and services can write to full devices
                    self._devices[number], self._spare = full[0], iter(full[1:])
                    return

    async def _send(self, segments: int) -> None:
        chunks, pieces = self._split(segments * self._segment_bytes)
        if segments > 1:
            await self._context.world.threads.run_apart(self._compute, chunks, pieces)
        else:  # a thread would cost about as much
            self._compute(chunks, pieces)
        await self._uploads.each(lambda number, upload: upload.write(pieces[number]))

    def end(self) -> None:
        """Encode the last segment."""
        chunks, self._last = self._split(self._pending_bytes)
        self._compute(chunks, self._last)

    async def publish(self, record: ObjectRecord) -> Published:
        """Make the fragments durable and name each in the index of its device."""
        description = describe_payload(self._name.prefix, record)
        layout = self._layout(self._size_bytes)
        if self._uploads.going:
            stored = await self._uploads.each(partial(self._publish_streamed, description))
        else:
            stored = await self._put_all(description)
        if len(stored) < layout.fragment_count:
            _SHORT.reached()
        taken = tuple(
            device.number if number in stored else None
            for number, device in enumerate(self._devices)
        )
        text = FragmentMap(layout.data_count, layout.parity_count, self._piece_bytes, taken).text()
        locations = dict.fromkeys(self._name.voters, Location(Where.FRAGMENTS))
        return Published(self._digest.digest(), locations, {FRAGMENTS: text})

    async def _publish_streamed(
        self, description: dict[str, str], number: int, upload: Upload
    ) -> None:
        device, deadline_s = self._devices[number], self._context.settings.write_deadline_s
        fragment = self._offer(number, device)
        await publish_fragment(
            device, upload, fragment, description, deadline_s, self._last[number]
        )

    async def _put_all(self, description: dict[str, str]) -> set[int]:
        """Store each fragment with one request; return the numbers of those that are durable.

        A silent device looks like a busy one until the others have finished. It is
        replaced only then, so that an overloaded cluster does not get every fragment twice.
        """
        numbers = range(len(self._devices))
        self._replace_stragglers()
        stored = await self._uploads.first(partial(self._put, description))
        if missing := [number for number in numbers if number not in stored]:
            with trio.move_on_after(self._context.settings.device_patience_s):
                async with trio.open_nursery() as nursery:
                    for number in missing:
                        nursery.start_soon(self._put_on_handoff, description, number, stored)
        return stored

    async def _put(self, description: dict[str, str], number: int) -> None:
        archive, deadline_s = self._last[number], self._context.settings.write_deadline_s

        async def request(device: Replica) -> None:
            fragment, may_defer = self._offer(number, device), device.number in self._committers
            if self._uses_packs and self._size_bytes <= PACKED_BYTES_MAX:
                await pack_fragment(
                    device, fragment, description, archive, deadline_s, may_defer=may_defer
                )
            else:
                await device.put_fragment(fragment, description, archive, deadline_s)

        await self._with_handoffs(number, request)

    async def _put_on_handoff(
        self, description: dict[str, str], number: int, stored: set[int]
    ) -> None:
        if not self._replace(number):
            return
        if not self._stragglers.is_straggler(self._devices[number].number, trio.current_time()):
            with suppress(*FAILURES):
                await self._put(description, number)
                stored.add(number)

    def _offer(self, number: int, device: Replica) -> Fragment:
        """Return the entry of a fragment, and remember for `discard` that a device may store it."""
        self._offered.append((number, device))
        name, layout = self._name, self._layout(self._size_bytes)
        return Fragment(FRAGMENT_VERSION, name.policy, name.hash, self._write_id, number, *layout)

    async def discard(self) -> None:
        """Remove the fragments; the sweep removes what this misses."""
        name = self._name

        async def drop(number: int, device: Replica) -> None:
            ask = DropFragments(name.policy, name.hash, self._write_id, number)
            try:
                await device.commit([ask], DISCARD_DEADLINE_S)
            except FAILURES:
                return

        deadline = trio.current_time() + DISCARD_DEADLINE_S
        with trio.CancelScope(shield=True, deadline=deadline):
            async with trio.open_nursery() as nursery:
                for number, device in self._offered:
                    nursery.start_soon(drop, number, device)

    def abandon(self) -> None:
        """Discard the files that are not published yet."""
        self._uploads.abandon()

    async def _with_handoffs(self, number: int, request: Callable[[Replica], Awaitable[T]]) -> T:
        """Send the first request of a fragment; replace its device by a handoff while it fails."""
        while True:
            try:
                return await request(self._devices[number])
            except FAILURES:
                if not self._replace(number):
                    raise

    def _replace_stragglers(self) -> None:
        """Assign the fragments of stragglers to handoffs, and keep them as the last spares."""
        now_s = trio.current_time()
        for number, device in enumerate(self._devices):
            if self._stragglers.is_straggler(device.number, now_s):
                self._replace_straggler(number, now_s)

    def _replace_straggler(self, number: int, now_s: float) -> None:
        spare, straggler = list(self._spare), self._devices[number]
        others = [device.number for device in self._devices if device is not straggler]
        for handoff in spare:
            is_slow = self._stragglers.is_straggler(handoff.number, now_s)
            if not is_slow and self._is_dispersed([*others, handoff.number]):
                _STOOD_IN.reached()
                self._devices[number] = handoff
                spare.remove(handoff)
                spare.append(straggler)
                break
        self._spare = iter(spare)

    def _replace(self, number: int) -> bool:
        """Assign a fragment to the next handoff; return whether there was one."""
        handoff = next(self._spare, None)
        if handoff is not None:
            _STOOD_IN.reached()
            self._devices[number] = handoff
        return handoff is not None

    def _layout(self, size_bytes: int) -> Layout:
        policy = self._policy
        return Layout(policy.data_count, policy.parity_count, self._piece_bytes, size_bytes)

    def _split(self, size_bytes: int) -> tuple[list[memoryview], list[memoryview]]:
        """Take the first pending bytes; return them, and a buffer for each fragment."""
        chunks, missing_bytes = [], size_bytes
        while missing_bytes:
            chunk = self._pending.popleft()
            if len(chunk) > missing_bytes:
                self._pending.appendleft(chunk[missing_bytes:])
            chunks.append(chunk[:missing_bytes])
            missing_bytes -= len(chunks[-1])
        self._pending_bytes -= size_bytes
        return chunks, split(chunks, self._layout(size_bytes))

    def _compute(self, chunks: list[memoryview], buffers: list[memoryview]) -> None:
        add_parity(buffers, self._policy.data_count)
        for chunk in chunks:
            self._digest.update(chunk)


def _is_dispersed(
    placement: Placement, policy: int, primaries: Sequence[int], devices: list[int]
) -> bool:
    """Return whether fragments there survive the loss of as wide a domain as the primaries."""
    wanted = placement.fault_tolerance(policy, primaries)
    return placement.fault_tolerance(policy, devices) >= wanted


def _handoffs(context: EngineContext, name: Name) -> Iterator[Replica]:
    """Yield the reachable devices that can take fragments in place of others, stragglers last."""
    stragglers, now_s = context.voters.latencies.uploads, trio.current_time()
    numbers = context.placement.handoffs(name.policy, name.hash)
    for number in sorted(numbers, key=lambda number: stragglers.is_straggler(number, now_s)):
        replica = context.voters.replicas.get(number)
        if replica is not None and replica.is_reachable:
            yield replica
