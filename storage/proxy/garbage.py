"""Performs the deletions that the store infers itself; docs/design/deletion.md lists their proofs.

A caller passes *candidates*, each of which names one write, and a *proof* that nothing needs them.
The proof runs after the candidates were chosen, so a caller that stalls at any point cannot delete
what was written meanwhile. What is deleted goes to the trash, in case the proof is wrong.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from functools import partial
from typing import Final, NamedTuple

import trio

from atoll.branch import Branch
from atoll.concurrency import gather
from storage.model.container import ContainerRecord
from storage.model.errors import (
    ContainerMissingError,
    ObjectMissingError,
    PreconditionFailedError,
    VersionMissingError,
)
from storage.model.features import TRASH
from storage.model.mutation import DropFragments, Mutation, WithdrawObject
from storage.model.object import ObjectRecord
from storage.model.timestamp import Timestamp
from storage.model.trash import inferred, to_trash
from storage.model.waiting_list import WAITS_PER_AGE, WaitingList
from storage.proxy.engine import Engine, if_unchanged
from storage.proxy.payloads.fanout import FAILURES
from storage.replica.interface import Replica
from storage.writer.client import COMMIT_DEADLINE_S

DUE_PER_ROUND: Final = 256
DUE_AT_ONCE: Final = 4
_GONE = (ContainerMissingError, ObjectMissingError, PreconditionFailedError, VersionMissingError)
_SPARED = Branch("garbage: a proof spared a candidate")


class DeviceFragments(NamedTuple):
    """The fragments of a write on one device, or only the one with a given number."""

    device: Replica
    policy: int
    name_hash: bytes
    write_id: bytes
    number: int | None = None


class DeviceRecord(NamedTuple):
    """One device's copy of a record, with its payload. It is spared if it has changed."""

    device: Replica
    policy: int
    name_hash: bytes
    record: ObjectRecord


class HiddenObject(NamedTuple):
    """An object in a hidden container.

    Attributes:
        write_id: any other write is spared. It may be None only if no second write can have this
            name, as with parts and tier objects. That saves a round of agreement.
    """

    container: ContainerRecord
    name: str
    write_id: bytes | None


class ListedObject(NamedTuple):
    """An object or version, as a listing showed it. Anything written after that row is spared."""

    container: ContainerRecord
    name: str
    version: bytes | None
    listed: Timestamp


class EmptyContainer(NamedTuple):
    """An empty container. It is spared if it has changed, or was created again."""

    record: ContainerRecord


_Replicated = HiddenObject | ListedObject | EmptyContainer
Candidate = DeviceFragments | DeviceRecord | _Replicated
Proof = Callable[[], Awaitable[bool | Sequence[bool]]]
"""Returns whether the candidates are garbage: one answer for all, or one for each."""


class Collector:
    """Deletes garbage. Its methods raise the errors of the proof, the engine and the devices.

    Args:
        deadline_s: for a device's answer.
    """

    def __init__(self, engine: Engine, deadline_s: float = COMMIT_DEADLINE_S) -> None:
        self._engine = engine
        self._deadline_s = deadline_s

    async def identify(
        self, container: ContainerRecord, names: Sequence[str]
    ) -> list[HiddenObject]:
        """Return the current writes of some names as candidates."""

        async def read(name: str) -> ObjectRecord | None:
            await trio.lowlevel.checkpoint()  # a local read does not yield
            return await self._engine.object(container, name)

        records = filter(None, await gather(read, names))
        return [HiddenObject(container, record.name, record.write_id) for record in records]

    async def collect(self, candidates: Sequence[Candidate], proof: Proof) -> int:
        """Move the candidates that a proof confirms to the trash; return how many went.

        On cancel: some are deleted.
        """
        if not candidates:
            return 0
        answer = await proof()
        answers = [answer] * len(candidates) if isinstance(answer, bool) else answer
        garbage = [item for item, is_garbage in zip(candidates, answers, strict=True) if is_garbage]
        if len(garbage) < len(candidates):
            _SPARED.reached()
        return await self.delete_proven(garbage, is_inferred=True)

    async def delete_proven(
        self, garbage: Sequence[Candidate], *, is_inferred: bool = False
    ) -> int:
        """Free what belonged to a deleted or replaced record; return how many candidates went.

        On cancel: some are deleted.

        Args:
            is_inferred: whether no client asked for that deletion. Only then is the trash used.
        """
        uses_trash = is_inferred and self._engine.features.is_active(TRASH)
        groups: dict[Replica, list[Mutation]] = defaultdict(list)
        replicated: list[_Replicated] = []
        for item in garbage:
            if isinstance(item, DeviceFragments | DeviceRecord):
                mutation = _mutation(item)
                groups[item.device].append(to_trash(mutation) if uses_trash else mutation)
            else:
                replicated.append(item)
        await self._send(groups)
        deleted = await gather(partial(self._delete, is_inferred=is_inferred), replicated)
        return len(garbage) - deleted.count(False)

    async def _send(self, groups: dict[Replica, list[Mutation]]) -> None:
        """Send each device its group, even if another device fails."""

        async def send(device: Replica) -> Exception | None:
            try:
                await device.take(groups[device], self._deadline_s)
            except FAILURES as error:
                return error
            return None

        for failure in await gather(send, groups):
            if failure is not None:
                raise failure

    async def _delete(self, item: _Replicated, *, is_inferred: bool) -> bool:
        """Delete through the engine; return false if the candidate is gone or was replaced."""
        engine = self._engine
        with suppress(*_GONE):
            if isinstance(item, EmptyContainer):
                record = item.record
                await engine.delete_container(
                    record.account, record.name, partial(_is_unchanged, record)
                )
            elif isinstance(item, HiddenObject):
                condition = None if item.write_id is None else if_unchanged(item.write_id)
                marked = inferred(item.write_id) if is_inferred else None
                await engine.delete_object(
                    item.container, item.name, condition, marked=marked, is_exact=False
                )
            else:
                await self._delete_listed(item, inferred(None) if is_inferred else None)
            return True
        return False

    async def _delete_listed(self, item: ListedObject, marked: Mapping[str, str] | None) -> None:
        container, name, version, listed = item
        condition = partial(_must_be_listed, listed)
        if version is None:
            await self._engine.delete_object(container, name, condition, marked=marked)
        else:
            await self._engine.delete_version(container, name, version, condition, marked=marked)


class OrphanCollector(Collector):
    """The collector of a sweep. It can delay the deletion of what nothing seems to refer to.

    A reference may be missing only because its writer has not finished, or because it was being
    moved or repaired. So an orphan must be abandoned, and its proof must hold again after a wait.

    Args:
        age_s_min: no request lasts this long.
        wait_factor: lengthens the usual wait.
    """

    def __init__(
        self,
        engine: Engine,
        age_s_min: float,
        deadline_s: float = COMMIT_DEADLINE_S,
        *,
        wait_factor: int = 1,
    ) -> None:
        super().__init__(engine, deadline_s)
        self._age_s_min = age_s_min
        self._waiting = WaitingList[tuple[Sequence[Candidate], Proof]](
            engine.world.clock, wait_factor * age_s_min / WAITS_PER_AGE
        )

    def is_abandoned(self, written_s: float, age_s_min: float = 0.0) -> bool:
        """Return whether a writer must have ended, whichever clock is wrong. Ask before the proof.

        Args:
            age_s_min: for writers whose time limit does not depend on the requests' deadline.
        """
        return self._engine.time.is_older(written_s, max(age_s_min, self._age_s_min))

    def collect_later(self, label: str, candidates: Sequence[Candidate], proof: Proof) -> None:
        """Start the wait of candidates whose proof has just held, unless too many are waiting.

        Args:
            label: identifies them, also in the report of a failure.
        """
        if candidates:
            self._waiting.add(label, (candidates, proof), len(candidates))

    async def collect_due(
        self, isolate: Callable[[str], AbstractContextManager[object]]
    ) -> list[int]:
        """Collect some orphans whose wait has ended; return how many candidates went of each.

        On cancel: the rest of them is left to the next sweep, as are those that fail.

        Args:
            isolate: confines a failure to the orphan with a label.
        """
        due, counts = self._waiting.take_due(DUE_PER_ROUND), []

        async def collect(label: str) -> None:
            with isolate(label):
                counts.append(await self.collect(*due[label]))

        await gather(collect, due, DUE_AT_ONCE)
        return counts


def _is_unchanged(seen: ContainerRecord, current: ContainerRecord, /) -> bool:
    # Creating a container that still exists keeps its generation.
    return seen.is_same_generation(current) and seen.changed == current.changed


def _must_be_listed(listed: Timestamp, record: ObjectRecord | None, /) -> None:
    if record is not None and record.created > listed:
        raise PreconditionFailedError(record.name)


def _mutation(item: DeviceFragments | DeviceRecord) -> DropFragments | WithdrawObject:
    if isinstance(item, DeviceFragments):
        return DropFragments(item.policy, item.name_hash, item.write_id, item.number)
    return WithdrawObject(item.policy, item.name_hash, item.record.write_id, item.record.changed)
