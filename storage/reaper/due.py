"""The expirer and the reclaimer: carry out the entries of the table `due` whose time has come.

An expired object is deleted in the way a client deletes it, unless it was replaced or got another
expiry time. A tombstone is removed when it is older than the reclaim age and no voter holds
anything else under its name, so no voter can bring the name back. It also waits for devices that
are about to become voters. If a device copied something from a single peer, or without its listing
row, the listing is checked (`storage.updater.unlisted`).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from atoll.cluster_time import ClusterTime
from atoll.world import World, wall_s
from storage.device.transaction import PARTS_GRACE_S
from storage.duties.failures import isolate
from storage.model.due import Due, DueKind
from storage.model.mutation import ClearDue
from storage.model.object import POLICY_SIZE_BYTES, PREFIX_SIZE_BYTES, ObjectRecord
from storage.model.tiers import TierObject
from storage.model.timestamp import Timestamp, seconds
from storage.placement.epochs import Epochs
from storage.proxy.agreement.quorum import majority
from storage.proxy.erasure.repair import RESENDS_MAX
from storage.proxy.multipart.part_reclaim import PartReclaimer
from storage.proxy.store import Store
from storage.replica import reads
from storage.replica.interface import ReplicaFailedError
from storage.replica.local import LocalReplica
from storage.updater.unlisted import see_to_listing, see_to_write
from storage.writer.client import COMMIT_DEADLINE_S, CommitUnknownError, DeviceUnavailableError

PAGE = 256


@dataclass(slots=True)
class DueReport:
    """The result of a round.

    Attributes:
        expired: objects deleted.
        reclaimed: tombstones removed, parts of composite objects, and tier objects.
        postponed: entries that could not be settled yet and remain.
    """

    expired: int = 0
    reclaimed: int = 0
    postponed: int = 0


async def settle_due(
    world: World,
    store: Store,
    replicas: Sequence[LocalReplica],
    positions: dict[int, bytes] | None = None,
    epochs: Epochs | None = None,
) -> DueReport:
    """Settle a page of due entries of each device. On cancel: unsettled entries remain.

    Args:
        world: clock.
        store: the engine.
        replicas: the devices of this node.
        positions: where each device's next page starts; updated, so that entries which keep failing
            do not hide later ones.
        epochs: registers each entry, so that a ring change does not wait for whole pages.
    """
    epochs = epochs or Epochs()
    positions = {} if positions is None else positions
    report = DueReport()
    now_s = int(wall_s(world.clock))
    for replica in replicas:
        try:
            start = positions.pop(replica.number, b"")
            entries = await replica.read(reads.DUE_FROM, now_s, PAGE, start)
        except ReplicaFailedError:
            continue  # it is reported already, and its peers have the same entries
        if len(entries) == PAGE:
            positions[replica.number] = entries[-1].key + b"\0"
        settled, failed_names = [], set[tuple[object, ...]]()
        for due in entries:
            is_settled, is_note = False, due.kind == DueKind.LIST_NAME
            # A failed repair can leave another note, so attempting each note would double them.
            if not (is_note and due.names in failed_names):
                with isolate(_describe(due)), epochs.request():
                    is_settled = await _settle(due, store, replica, report)
            if is_settled:
                settled.append(ClearDue(due.key))
            else:
                report.postponed += 1
                if is_note:
                    failed_names.add(due.names)
        if settled:
            try:
                await replica.commit(settled, COMMIT_DEADLINE_S)
            except (DeviceUnavailableError, CommitUnknownError):
                report.postponed += len(settled)
    return report


def _describe(due: Due) -> str:
    path = "/".join(name for name in due.names if isinstance(name, str))
    return f"object {path}" if path else f"range {due.subject.hex()}"


def _is_confirmed(due: Due, time: ClusterTime) -> bool:
    """Tell whether a deletion is due, also if this node's clock is wrong."""
    if due.kind == DueKind.RECLAIM_TIER:  # its writer may still send the record again
        return time.is_older(due.time_s - PARTS_GRACE_S, PARTS_GRACE_S)
    return due.time_s <= time.confirmed_s()


async def _settle(due: Due, store: Store, replica: LocalReplica, report: DueReport) -> bool:
    """Carry out an entry; return whether it can be cleared."""
    if due.kind == DueKind.LIST:
        if replica.is_filled:
            await see_to_listing(store, replica, *due.names)
        return replica.is_filled
    if due.kind == DueKind.LIST_NAME:
        if replica.is_filled:
            await see_to_write(store, replica, due)
        return replica.is_filled
    if not _is_confirmed(due, store.time):
        return False
    if due.kind == DueKind.EXPIRE:
        account, container_name, name, version = due.names
        container = await store.container(account, container_name)
        if container is not None and container.is_read_only:
            return False  # the primary site decides, until this one is promoted
        if container is not None:
            write_id = due.subject[PREFIX_SIZE_BYTES:]
            report.expired += await store.expire_object(container, name, version, write_id)
        return True
    if due.kind == DueKind.RECLAIM_PARTS:
        account, container_name, name, sent, upload_id = due.names
        resend_s_max = RESENDS_MAX * store.records.context.settings.write_deadline_s
        may_return = due.time_s - PARTS_GRACE_S <= seconds(sent) + resend_s_max
        is_replaced = await _is_replaced(
            due, store, account, container_name, lambda record: record.parts == upload_id
        )
        reclaimer = PartReclaimer(store)
        free = reclaimer.release if is_replaced else reclaimer.reclaim
        report.reclaimed += await free(
            account, container_name, name, upload_id, may_return=may_return
        )
        return True
    if due.kind == DueKind.RECLAIM_TIER:
        account, replaced, *fields = due.names
        target = TierObject(*fields)
        is_replaced = await _is_replaced(
            due, store, account, target.owner_container, target.is_used_by
        )
        report.reclaimed += await store.tiers.reclaim(
            account, target, replaced, is_inferred=not is_replaced
        )
        return True
    if due.kind == DueKind.RECLAIM_OBJECT:
        is_settled = await _reclaim_tombstone(due, store)
    else:
        account, container_name, owner_id, name, timestamp = due.names
        is_settled = await store.containers.reclaim(
            account, container_name, owner_id, name, Timestamp(timestamp)
        )
    report.reclaimed += is_settled
    return is_settled


async def _is_replaced(
    due: Due,
    store: Store,
    account: str,
    container_name: str,
    is_owner: Callable[[ObjectRecord], bool],
) -> bool:
    """Return whether a majority has replaced the record that owned parts or a tier object.

    A deletion that was rolled back also leaves its entry, which must not bypass the trash.
    """
    context, prefix = store.records.context, due.subject[:PREFIX_SIZE_BYTES]
    policy = int.from_bytes(prefix[:POLICY_SIZE_BYTES])
    container = await store.recent_container(account, container_name)
    if container is None or policy not in (container.policy, container.moved.policy):
        return True  # its tombstones may be gone too, so only the proof can decide
    voters = context.placement.object(policy, prefix[POLICY_SIZE_BYTES:])
    answers = await context.voters.read(
        voters, lambda replica: replica.read(reads.RECORDS, prefix), everyone=True
    )
    confirmations = sum(
        any(seconds(record.changed) >= due.time_s - PARTS_GRACE_S for record in records)
        and not any(map(is_owner, records))
        for records in answers.values()
    )
    return confirmations >= majority(len(voters))


async def _reclaim_tombstone(due: Due, store: Store) -> bool:
    account, container_name, name, version, changed = due.names
    policy = int.from_bytes(due.subject[:POLICY_SIZE_BYTES])
    container = await store.recent_container(account, container_name)
    if (
        container is not None
        and container.is_moving
        and container.policy == policy
        and await store.migration.may_have_copy(container, name, version)
    ):
        return False
    return await store.deletions.reclaim(
        (account, container_name, name), policy, version, Timestamp(changed)
    )
