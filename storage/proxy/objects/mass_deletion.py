"""Deletes many objects for good at once.

This is fast where one device of this node decides alone about an object and its row. There, each
deletion is judged like any other, but many are sent in one message and committed in one transaction
with one sync. The device still accepts or refuses each by itself. Refused deletions, and all other
objects, are deleted one by one, which also finds the exact reason for a refusal.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple, cast

import trio

from atoll.pacing import Pacer
from storage.model import errors
from storage.model.container import ContainerRecord
from storage.model.event import has_listeners
from storage.model.mutation import Mutation, PutObject, Status
from storage.model.object import ObjectRecord, dated, tombstone
from storage.model.shards import is_plain
from storage.proxy.engine import Deletion
from storage.proxy.objects.deletions import Deletions
from storage.proxy.policy_moves import change_at_home
from storage.proxy.registers.records import Records
from storage.replica import reads
from storage.replica.interface import NearReplica, ReplicaFailedError
from storage.writer.client import CommitUnknownError, DeviceUnavailableError

SENT_TOGETHER = 50
"""Deletions in one message; while they are carried out, the next ones are prepared."""
HANDS = 256
"""Objects that are deleted one by one at the same time."""


async def delete_each(
    delete: Callable[[str], Awaitable[Deletion]], names: Sequence[str]
) -> list[Deletion | errors.StoreError]:
    """Delete objects one after another, and return the result or the error of each."""
    results: list[Deletion | errors.StoreError] = []
    for name in names:
        try:
            results.append(await delete(name))
        except errors.StoreError as error:
            results.append(error)
    return results


class _Prepared(NamedTuple):
    """A deletion that is ready to be sent.

    Attributes:
        number: place of the name in the request.
        removed: the object.
        group: the mutations.
    """

    number: int
    removed: ObjectRecord
    group: list[Mutation]


class MassDeletion:
    """Deletes many objects."""

    def __init__(self, records: Records, deletions: Deletions) -> None:
        self._clock = records.context.clock
        self._recorder = records.recorder
        self._writes = records.writes
        self._voters = records.context.voters
        self._deletions = deletions
        self._pacer = Pacer()
        self._deadline_s = records.context.settings.write_deadline_s

    async def delete(
        self, container: ContainerRecord, names: Sequence[str], is_exact: bool
    ) -> list[Deletion | errors.StoreError]:
        """Delete objects; see `storage.proxy.engine.Engine.delete_objects`."""
        results: dict[int, Deletion | errors.StoreError] = {}
        device = self._only_device(container)
        if device is not None:
            async with trio.open_nursery() as nursery:
                for start in range(0, len(names), SENT_TOGETHER):
                    some = range(start, min(start + SENT_TOGETHER, len(names)))
                    found = [await self._prepare(device, container, names[n], n) for n in some]
                    ready = [one for one in found if one is not None]
                    nursery.start_soon(self._send, device, ready, results)
                    await trio.lowlevel.checkpoint()
        await self._delete_rest(container, names, results, is_exact)
        return [results[number] for number in range(len(names))]

    def _only_device(self, container: ContainerRecord) -> NearReplica | None:
        """Return the local device that decides alone about a container's rows, or None."""
        if container.is_moving or has_listeners(container) or not is_plain(container):
            return None
        numbers = self._writes.target(container, "").container_voters
        replica = self._voters.replicas[numbers[0]]
        return cast(NearReplica, replica) if len(numbers) == 1 and replica.is_local else None

    async def _prepare(
        self, device: NearReplica, container: ContainerRecord, name: str, number: int
    ) -> _Prepared | None:
        """Return the deletion to send, or None if the object has to be deleted by itself."""
        target = self._writes.target(container, name)
        if target.name.voters != (device.number,):
            return None
        try:
            current = await device.read(reads.NEWEST, target.name.prefix)
        except ReplicaFailedError:
            return None
        if current is None or not self._recorder.lives(current, container):
            return None
        self._clock.observe(current.changed)
        now = self._clock.now()
        grave = tombstone(container.account, container.name, name, container.id, now)
        grave = dated(grave, now, self._clock.told(now))
        ask = PutObject(target.name.policy, target.name.hash, grave, expected=current.changed)
        return _Prepared(number, current, [ask, target.rows.current(grave, grave.changed)])

    async def _send(
        self,
        device: NearReplica,
        ready: Sequence[_Prepared],
        results: dict[int, Deletion | errors.StoreError],
    ) -> None:
        """Send deletions to the device, and add the results of those that it decided."""
        try:
            answers = await device.commit_each([one.group for one in ready], self._deadline_s)
        except DeviceUnavailableError:
            return
        except CommitUnknownError as error:
            unknown = errors.OutcomeUnknownError(str(error))
            results.update(dict.fromkeys((one.number for one in ready), unknown))
            return
        for one, outcomes in zip(ready, answers, strict=True):
            if all(outcome.status == Status.ACCEPTED for outcome in outcomes):
                results[one.number] = Deletion(one.removed)

    async def _delete_rest(
        self,
        container: ContainerRecord,
        names: Sequence[str],
        results: dict[int, Deletion | errors.StoreError],
        is_exact: bool,
    ) -> None:
        left = iter([number for number in range(len(names)) if number not in results])

        async def work() -> None:
            for number in left:
                try:
                    async with self._pacer:
                        results[number] = await change_at_home(
                            self._deletions.delete, container, names[number], is_exact=is_exact
                        )
                except errors.StoreError as error:
                    results[number] = error

        async with trio.open_nursery() as nursery:
            for _ in range(min(HANDS, len(names) - len(results))):
                nursery.start_soon(work)
