"""Stalls single tasks between a check and the action that rests on it, while all others go on.

The stalls are in the functions through which every deletion passes, so they also hit new callers.
A stalled task does not notice its deadlines, just as in a process that is not scheduled.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from typing import Any

import trio

from atoll.together import cancel_when
from storage.administration.rotation import Rotation
from storage.fleet.fence import Fence
from storage.model import mutation
from storage.model.container import ContainerRecord
from storage.model.object import FRAGMENTS, ObjectRecord
from storage.proxy.agreement.voters import Voters
from storage.proxy.listings.containers import Containers
from storage.proxy.objects.deletions import Deletions
from storage.proxy.registers.recorder import Recorder
from storage.replica.local import LocalReplica
from storage.rpc.remote import RemoteReplica
from storage.simulation.activity import SEED_MIN, Activity, RunContext
from storage.simulation.cluster import REQUEST_DEADLINE_S
from storage.simulation.faults import (
    CREATION_STALLS,
    DELETION_STALLS,
    FRAGMENTS_WAIT,
    PACK_KINDS,
    RACED_BUCKET,
    TRANSIENT_KINDS,
    WRITER_STALLS,
)
from storage.simulation.patches import Patch, Real
from storage.simulation.process import Process
from storage.simulation.scheduler import owner

KEEPER_STALL_S_MAX = 4 * REQUEST_DEADLINE_S
REQUEST_STALL_S_MAX = REQUEST_DEADLINE_S / 2
REQUEST_STALLS_MAX = 3
"""Of each kind in a day, because the day lasts until the stalled clients have finished."""
RATES = {CREATION_STALLS: 1.0, DELETION_STALLS: 0.5, FRAGMENTS_WAIT: 0.5, WRITER_STALLS: 0.2}
CALM_SHARE = 0.5
"""The share of runs with stalled fragments that have no outages: a sweep needs all voters."""
DESTRUCTIVE = (
    mutation.WithdrawObject,
    mutation.DropFragments,
    mutation.TrashObject,
    mutation.TrashFragments,
    mutation.DropCollection,
    mutation.PurgeRows,
    mutation.ForgetObject,
    mutation.ForgetRow,
)


def _in_keeper(*_: object) -> bool:
    process = owner.get()
    return isinstance(process, Process) and process.name.startswith("keeper")


def _destroys(group: Sequence[mutation.Mutation], *_: object) -> bool:
    return _in_keeper() and any(isinstance(change, DESTRUCTIVE) for change in group)


def _any_destroys(groups: Mapping[int, Sequence[mutation.Mutation]], *_: object) -> bool:
    return any(map(_destroys, groups.values()))


def _is_inferred(container: ContainerRecord, *_: object) -> bool:
    return _in_keeper() or container.name.startswith("\0")


def _is_inferred_container(_account: str, name: str, *_: object) -> bool:
    return _in_keeper() or name.startswith("\0")


def _has_payload(_target: object, record: ObjectRecord, *_: object) -> bool:
    return record.is_data and record.size_bytes > 0


def _has_fragments(_target: object, record: ObjectRecord, *_: object) -> bool:
    return FRAGMENTS in record.system


def _erases_keys(kind: str, *_: object) -> bool:
    return kind == "retire-master-secrets"


_BEFORE_DELETIONS: tuple[tuple[type, str, Callable[..., bool]], ...] = (
    (LocalReplica, "take", _destroys),
    (LocalReplica, "commit", _destroys),
    (RemoteReplica, "take", _destroys),
    (RemoteReplica, "commit", _destroys),
    (Voters, "write", _any_destroys),
    (Deletions, "delete", _is_inferred),
    (Deletions, "delete_version", _is_inferred),
    (Containers, "delete", _is_inferred_container),
    (Fence, "wait", _in_keeper),
)
"""Methods that may stall before they start, each with a condition on its arguments."""


class Stalls(Activity):
    """The stalls of a run. They all end with the day."""

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self._day_ended = trio.Event()
        self._request_stalls: list[str] = []
        shape, faults = run.cluster.shape, run.cluster.faults
        has_coded_cluster = shape.coded is not None and shape.nodes > 1
        self._stalls_fragments = has_coded_cluster and FRAGMENTS_WAIT in faults.kinds
        if self._stalls_fragments and run.draws("calm fragments", CALM_SHARE):
            faults.kinds -= {*TRANSIENT_KINDS, *PACK_KINDS}

    @classmethod
    def is_wanted(cls, run: RunContext) -> bool:
        """Return whether the run may have these faults."""
        return bool(run.cluster.faults.kinds & {DELETION_STALLS, FRAGMENTS_WAIT, WRITER_STALLS})

    async def disturb(self) -> None:
        """Stall tasks until cancelled."""
        self._day_ended, self._request_stalls = trio.Event(), []
        patches = [self._patch(*at, DELETION_STALLS) for at in _BEFORE_DELETIONS]
        if self._run.seed >= SEED_MIN:
            patches.append(self._patch(Rotation, "_deliver", _erases_keys, DELETION_STALLS))
        if CREATION_STALLS in self._run.cluster.faults.kinds:
            patches.append(Patch(Containers, "create", self._create))
        # A run has only one of these, because two stalls could outlast a write's deadline.
        if self._stalls_fragments:
            patches.append(self._patch(Recorder, "store", _has_fragments, FRAGMENTS_WAIT))
        else:
            patches.append(self._patch(Recorder, "store", _has_payload, WRITER_STALLS))
        with ExitStack() as stack:
            stack.callback(self._day_ended.set)
            for patch in patches:
                stack.enter_context(patch.applied())
            await trio.sleep_forever()

    def _patch(self, holder: type, name: str, applies: Callable[..., bool], kind: str) -> Patch:
        async def call(real: Real, instance: object, *arguments: Any, **options: Any) -> Any:
            if applies(*arguments):
                await self._stall(kind, f"{holder.__name__}.{name}")
            return await real(instance, *arguments, **options)

        return Patch(holder, name, call)

    async def _create(
        self, real: Real, containers: Containers, account: str, name: str, *rest: Any, **named: Any
    ) -> Any:
        created = await real(containers, account, name, *rest, **named)
        if created and name == RACED_BUCKET:  # other buckets would use up the few stalls of a day
            await self._stall(CREATION_STALLS, "the rest of a bucket's creation")
        return created

    async def _stall(self, kind: str, where: str) -> None:
        process, is_request = owner.get(), kind != DELETION_STALLS or not _in_keeper()
        if is_request and self._request_stalls.count(kind) == REQUEST_STALLS_MAX:
            return
        faults = self._run.cluster.faults
        if not isinstance(process, Process) or not faults.happens(kind, RATES[kind]):
            return
        if is_request:
            self._request_stalls.append(kind)
        stall_s = REQUEST_STALL_S_MAX if is_request else KEEPER_STALL_S_MAX
        if kind != FRAGMENTS_WAIT:
            stall_s *= self._run.random.random() ** 2
        self._run.note(process.name, f"stalls for {stall_s:.3f} s before {where}")
        with trio.move_on_after(stall_s, shield=True) as scope:
            async with trio.open_nursery() as nursery:
                for end in (process.died, self._day_ended):
                    nursery.start_soon(cancel_when, end, scope)
        process.check()
