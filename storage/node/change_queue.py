"""Plans the changes that wait behind a running change of the rings. Pure; needs numpy.

The queue is part of the rings' file. So one decision removes a request from it and starts the
change, and a request is neither lost nor carried out twice.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from functools import partial

from ring import Device, RingInputError
from ring.builder import Builder
from storage.model.path import PathHasher
from storage.model.policies import Policies
from storage.node.change import is_cancelled
from storage.node.planning import (
    Plan,
    edit_devices,
    follow_ups,
    next_number,
    plan_change,
    remove_devices,
    rings_after,
)
from storage.node.policy_changes import with_policies
from storage.placement.change_request import ChangeRequest
from storage.placement.device_classes import meta_with
from storage.placement.node_file import rpc_address
from storage.placement.out_marks import unmark
from storage.placement.rings import ACCOUNTS, Rings
from storage.placement.rings_file import RingsFile, Stage
from storage.placement.weights import Weight, auto_word, set_weights

QUEUE_LENGTH_MAX = 16


def apply_request(request: ChangeRequest, rings: Rings, builder: Builder) -> None:
    """Edit the devices of one of the rings.

    Raises:
        RingInputError: a device or node has left since the request was made.
    """
    devices = rings.devices
    if added := request.added:
        if rpc_address(added) not in rings.members:
            raise RingInputError(f"the cluster has no node at {rpc_address(added)}")
        builder.put_device(added)
        devices[added.id] = added
    if missing := {*request.weights, *request.classes} - devices.keys():
        raise RingInputError(f"there is no device {min(missing)} after the earlier changes")
    remove_devices(request.removed)(builder)
    edit_devices(dict.fromkeys(request.weights, unmark))(builder)
    following = {number for number, one in devices.items() if one.weight and auto_word(one)}
    weights = {number: one for number, one in request.scaled.items() if number in following}
    weights.update(request.weights)
    set_weights(builder, {number: Weight(*one) for number, one in weights.items()})
    for number, device_class in request.classes.items():
        builder.set_meta(number, meta_with(device_class, devices[number].meta))


def with_requested_policies(rings: Rings, request: ChangeRequest, now_hours: float) -> Rings:
    """Return the rings that the change for a request starts from."""
    if not request.policies:
        return rings
    return with_policies(rings, Policies.load(request.policies), request.lineage, now_hours)


def plan_next(
    rings: Rings, now_hours: float, hasher: PathHasher | None, dead: Collection[int] = ()
) -> Plan:
    """Plan the first queued change; raises as `plan_change`.

    In FILLING it supersedes the running change, so `find_late` must have found nobody.
    """
    supersedes = rings.file.stage is Stage.FILLING
    request, *others = rings.file.queue
    plan = plan_change(
        with_requested_policies(rings, request, now_hours),
        rings.file.cluster_id,
        partial(apply_request, request, rings),
        now_hours,
        dead=dead if request.removed or supersedes else (),
        supersedes=supersedes,
        hasher=hasher,
    )
    return replace(plan, file=replace(plan.file, queue=tuple(others), dequeued=request.epoch))


def rings_after_queue(file: RingsFile, now_hours: float, hasher: PathHasher | None) -> Rings:
    """Predict the rings after the running and all queued changes. Never propose them.

    Raises:
        RingInputError: a queued change has become impossible.
    """
    while True:
        for plan in follow_ups(file, now_hours):
            file = plan.file
        rings = rings_after(file)
        if not file.queue:
            return rings
        try:
            file = plan_next(rings, now_hours, hasher).file
        except RingInputError as error:
            raise RingInputError(obstacle_text(file.queue[0], str(error))) from error


def obstacle_text(request: ChangeRequest, reason: str) -> str:
    """Return why a queued change cannot start, with the remedy."""
    return f"cannot start to {request.title}: {reason}; resolve that, or run atoll device cancel"


def last_policies(rings: Rings) -> Policies:
    """Return the storage policies as they will be after all queued changes."""
    files = [request.policies for request in rings.file.queue if request.policies]
    return Policies.load(files[-1]) if files else rings.policies


def pending_additions(rings: Rings) -> list[Device]:
    """Return the devices that the running and the queued changes add."""
    has_switched = rings.file.stage is Stage.EMPTYING and not is_cancelled(rings.file)
    former = (rings.other if has_switched else rings.by_name)[ACCOUNTS].devices
    numbers = rings.staying - {device.id for device in former if device and not device.leaving}
    queued = [request.added for request in rings.file.queue if request.added]
    return [rings.intended[number] for number in sorted(numbers)] + queued


def check_capacity(file: RingsFile) -> None:
    """Raise RingInputError if the queue is full."""
    if len(file.queue) >= QUEUE_LENGTH_MAX:
        raise RingInputError(
            f"{QUEUE_LENGTH_MAX} changes are queued already; wait, or run atoll device cancel"
        )


def enqueue(rings: Rings, request: ChangeRequest, seen: Rings) -> RingsFile | None:
    """Return the next rings, with a request at the end of their queue.

    Args:
        seen: the rings from which the request was derived.

    Returns:
        None if another change has since taken its device's number, or changed the policies too.

    Raises:
        RingInputError: the queue is full.
    """
    file, epoch = rings.file, rings.file.epoch + 1
    check_capacity(file)
    if request.added and request.added.id < next_number(rings):
        return None
    if request.policies and last_policies(rings) != last_policies(seen):
        return None
    return replace(file, epoch=epoch, queue=(*file.queue, replace(request, epoch=epoch)))
