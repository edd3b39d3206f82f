"""Plans a change of devices: which rings it leads to, and which data moves. Needs numpy."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import NamedTuple

import numpy as np

from ring.builder import Builder
from ring.device import Device
from ring.errors import RingInputError
from ring.limits import NO_DEVICE
from ring.table import Table, with_rows
from storage.model.path import PathHasher
from storage.model.policies import Policies, Policy
from storage.node.decisions import record_hashes
from storage.placement.device_classes import admits, class_of, shortage
from storage.placement.lost_devices import awaits_devices, lost_among
from storage.placement.node_file import rpc_address
from storage.placement.rings import ACCOUNTS, Rings, open_rings
from storage.placement.rings_file import RingsFile, Stage

NS_PER_HOUR = 3_600_000_000_000
ROUNDS_MAX = 16
Edit = Callable[[Builder], None]


class Arrival(NamedTuple):
    """A copy or fragment that moves to another device.

    Attributes:
        ring: name of its ring.
        source: the device that gives it up; `NO_DEVICE` for an additional or lost copy.
    """

    ring: str
    partition: int
    device: int
    source: int = NO_DEVICE


@dataclass(frozen=True, slots=True)
class Plan:
    """A change that is ready to begin.

    Attributes:
        file: the rings of its first step.
        arrivals: what moves.
        copies_min: the lowest number of copies that any partition has at any moment; for erasure
            coding, of fragments beyond those that a read needs. Nothing is removed before its
            successor is verified.
        rounds: how many changes in a row the arrivals take; see `with_follow_ups`.
    """

    file: RingsFile
    arrivals: tuple[Arrival, ...]
    copies_min: int
    power: Mapping[str, int]
    rounds: int = 1


def plan_change(
    rings: Rings,
    cluster_id: str,
    edit: Edit,
    now_hours: float,
    *,
    dead: Collection[int] = (),
    supersedes: bool = False,
    hasher: PathHasher | None = None,
) -> Plan:
    """Return the plan for an edit of the devices.

    Args:
        rings: the rings of the cluster.
        edit: is applied to each ring.
        now_hours: hours since 1970.
        dead: devices that are down. Those without weight lose all their partitions at once, and an
            edit of only such devices moves nothing else.
        supersedes: whether the plan may replace a running change, whose edits it then includes.
            It may be begun only in FILLING or EMPTYING, once `find_late` has found nobody.
        hasher: locates the decision record; see `_undo_optional_move`.

    Raises:
        RingInputError: the edit is impossible, changes nothing, or leaves a policy with too few
            devices of its class.
    """
    file = rings.file
    if file.stage is not Stage.REST:
        if not supersedes:
            raise RingInputError(
                "the rings are changing already; atoll status shows how far they are"
            )
        current = {name: _with_all_devices(rings, name).dump() for name in rings.by_name}
        file = replace(file, rings=current, floor=file.epoch, joined=0, left=0)
    arrivals: list[Arrival] = []
    other: dict[str, bytes] = {}
    copies: list[int] = []
    builders = _edited(rings, edit)
    file = _keep_members(file, rings, builders[ACCOUNTS].devices)
    hashes = {} if hasher is None else record_hashes(hasher, rings.policies)
    waiting = {name for name, one in builders.items() if awaits_devices(one.devices, one.replicas)}
    for name, builder in builders.items():
        before, down = builder.table.copy(), {*dead, *lost_among(builder.devices)}
        if name not in rings.frozen_by(waiting):
            builder.evacuate(down, file.epoch, now_hours)
            if not down or _moves_live_data(rings, name, builder, down):
                _want_copies(builder, name, rings.policies)
                moves = 1 if down else _count_moves(rings, name, builder)
                _rebalance(builder, before, moves, file.epoch, now_hours)
        if name in hashes:
            _undo_optional_move(builder, before, rings.by_name[name].partition(hashes[name]))
        other[name] = builder.dump()
        arrivals += _find_arrivals(name, before, builder.table)
        copies.append(int(np.count_nonzero(before != NO_DEVICE, axis=0).min()))
    file = replace(
        file, cluster_id=cluster_id, epoch=file.epoch + 1, stage=Stage.FILLING, other=other
    )
    power = {name: ring.power for name, ring in rings.by_name.items()}
    return Plan(file, tuple(arrivals), min(copies), power)


def _keep_members(file: RingsFile, rings: Rings, devices: Iterable[Device | None]) -> RingsFile:
    """List the first device of an existing member in the current rings too, as leaving.

    Otherwise a cancellation would take the change for a join, and remove the node.
    """
    diskless = file.nodes.keys() - map(rpc_address, rings.devices.values())
    for device in filter(None, devices):
        if rpc_address(device) in diskless and not device.leaving:
            builders = {name: Builder.load(data) for name, data in file.rings.items()}
            for builder in builders.values():
                builder.put_device(replace(device, weight=0.0, leaving=True))
            file = replace(file, rings={name: one.dump() for name, one in builders.items()})
    return file


def _find_arrivals(name: str, before: Table, after: Table) -> list[Arrival]:
    before = with_rows(before, len(after))
    rows, partitions = np.nonzero((after != NO_DEVICE) & (after != before))
    return [
        Arrival(name, int(partition), int(after[row, partition]), int(before[row, partition]))
        for row, partition in zip(rows, partitions, strict=True)
    ]


def running_plan(rings: Rings) -> Plan:
    """Return what the running change moves, including what it has moved already."""
    former = rings.other if rings.file.stage is Stage.EMPTYING else rings.by_name
    arrivals: list[Arrival] = []
    for name, ring in rings.target.items():
        before, after = (Builder.load(one.data).table for one in (former[name], ring))
        arrivals += _find_arrivals(name, before, after)
    power = {name: ring.power for name, ring in rings.by_name.items()}
    return Plan(rings.file, tuple(arrivals), 0, power)


def rings_after(file: RingsFile) -> Rings:
    """Return the rings as they will be once the change in a file has ended."""
    target = file.rings if file.stage in (Stage.REST, Stage.EMPTYING) else file.other
    ended = replace(file, stage=Stage.REST, rings=target, other={}, joined=0, left=0)
    return open_rings(ended, "the planned rings")


def follow_ups(file: RingsFile, now_hours: float, dead: Collection[int] = ()) -> Iterator[Plan]:
    """Yield the changes that follow the one in a file by themselves.

    One change moves one copy of a partition, so it can take several to empty devices.
    """
    for _ in range(ROUNDS_MAX - 1):
        if not (rings := rings_after(file)).is_unfinished:
            return
        plan = plan_change(rings, file.cluster_id, lambda _: None, now_hours, dead=dead)
        if not plan.arrivals:
            return
        yield plan
        file = plan.file


def with_follow_ups(plan: Plan, now_hours: float, dead: Collection[int] = ()) -> Plan:
    """Return a plan that also has the arrivals of its `follow_ups`."""
    for later in follow_ups(plan.file, now_hours, dead):
        plan = replace(plan, arrivals=plan.arrivals + later.arrivals, rounds=plan.rounds + 1)
    return plan


def _edited(rings: Rings, edit: Edit) -> dict[str, Builder]:
    """Return each ring with its devices after an edit; no partition has moved yet."""
    builders = {name: _with_intended_devices(rings, name) for name in rings.by_name}
    for builder in builders.values():
        edit(builder)
    for name, policy in rings.restrictions.items():
        restrict(builders[name], policy, builders[ACCOUNTS].devices)
    return builders


def _with_all_devices(rings: Rings, name: str) -> Builder:
    """Return a current ring that also lists the devices of the other one, as leaving.

    They may hold fragments or open segments, so they must not vanish when that ring is replaced.
    """
    builder = Builder.load(rings.by_name[name].data)
    listed = {one.id for one in builder.devices if one}
    for device in rings.other[name].devices if rings.other else ():
        if device and device.id not in listed:
            builder.put_device(replace(device, weight=0.0, leaving=True))
    return builder


def _with_intended_devices(rings: Rings, name: str) -> Builder:
    """Return the current table of a ring, with the devices that the running change leads to."""
    builder = _with_all_devices(rings, name)
    intended = {one.id: one for one in rings.target[name].devices if one}
    for device in filter(None, builder.devices):
        wanted = intended.get(device.id) or replace(device, weight=0.0, leaving=True)
        if wanted != device:
            builder.put_device(wanted)
    return builder


def _moves_live_data(rings: Rings, name: str, edited: Builder, dead: Collection[int]) -> bool:
    """Tell whether an edited ring needs a rebalance besides the evacuation of dead devices."""
    if rings.file.stage is Stage.EMPTYING:
        return False  # a reader finds its way around only one fragment that has not moved yet
    weights = {one.id: one.weight for one in rings.by_name[name].devices if one}
    return any(
        one.weight != weights.get(one.id, 0.0) if one.weight else one.id in edited.table
        for one in filter(None, edited.devices)
    )


def _count_moves(rings: Rings, name: str, edited: Builder) -> int:
    """Return how many replicas of a partition may move: one for each node that is joining.

    Otherwise a first node with several disks would keep a majority when two others join at once.
    """
    coded = {policy.ring_name for policy in rings.policies.all if policy.is_erasure}
    if rings.file.stage is not Stage.FILLING or name in coded:
        return 1
    before, after = (
        {rpc_address(one) for one in devices if one and one.weight}
        for devices in (rings.by_name[name].devices, edited.devices)
    )
    return max(1, min(len(after - before), math.ceil(edited.replicas)))


def _rebalance(builder: Builder, before: Table, moves: int, seed: int, now_hours: float) -> None:
    """Rebalance the partitions that have not changed yet."""
    # The minimum number of hours between two moves of a partition protects clusters that do not
    # wait for the first move to end. Here the rings do wait.
    unchanged = np.logical_and.reduce(builder.table == before, axis=0)
    builder.rebalance(seed, now_hours, ignore_min_part_hours=True, only=unchanged)
    missing = math.ceil(builder.replicas) - len(builder.table)
    for _ in range(max(missing, moves - 1)):  # each adds or moves one copy
        builder.rebalance(seed, now_hours, ignore_min_part_hours=True, only=unchanged)


def _undo_optional_move(builder: Builder, before: Table, partition: int) -> None:
    """Leave a partition where it was, unless a device must be emptied or its dispersion changes.

    While a partition moves, one machine may have two of its four voters. If that machine dies, the
    change must step back, which needs a majority for the decision record.
    """
    weighted = {one.id: one for one in builder.devices if one and one.weight}
    old, new = (
        [weighted.get(number) for number in table[:, partition].tolist() if number != NO_DEVICE]
        for table in (before, builder.table)
    )
    if old != new and all(old) and _dispersion(old) == _dispersion(new):
        builder.restore(before, partition)


def _dispersion(devices: Iterable[Device | None]) -> list[list[int]]:
    """Return how many of some devices share each region, zone and node."""
    domains = [(one.region, one.zone, rpc_address(one)) for one in devices if one]
    return [sorted(Counter(one[:depth] for one in domains).values()) for depth in (1, 2, 3)]


def edit_devices(edits: Mapping[int, Callable[[Device], Device]]) -> Edit:
    """Return an edit that applies a function to each of some devices, unless it is leaving."""

    def edit(builder: Builder) -> None:
        for device in filter(None, builder.devices):
            if device.id in edits and not device.leaving:
                builder.put_device(edits[device.id](device))

    return edit


def remove_devices(numbers: Collection[int]) -> Edit:
    """Return an edit that removes devices; those that are leaving already stay so."""
    return edit_devices(dict.fromkeys(numbers, lambda one: replace(one, weight=0.0, leaving=True)))


def restrict(builder: Builder, policy: Policy, devices: Iterable[Device | None]) -> None:
    """Give the devices that a policy admits their weight in its ring, and all others weight 0.

    Args:
        builder: the policy's ring.
        devices: all devices, with their classes and the weights that the operator set.

    Raises:
        RingInputError: fewer devices are left than a partition has copies or fragments.
    """
    known = {one.id: one for one in devices if one is not None}
    excluded = [number for number, one in known.items() if not admits(policy, class_of(one))]
    for device in builder.devices:
        if device is not None and not device.leaving and device.id in known:
            weight = 0.0 if device.id in excluded else known[device.id].weight
            if weight != device.weight:
                builder.set_weight(device.id, weight)
    needed, present = math.ceil(builder.replicas), _count_usable(builder)
    is_short = present < needed and not lost_among(builder.devices)
    if is_short and (policy.device_class or not builder.is_placed):
        raise RingInputError(shortage(policy, needed, present))


def _count_usable(builder: Builder) -> int:
    return sum(1 for one in builder.devices if one and one.weight and not one.leaving)


def plan_replacement(rings: Rings, number: int) -> Plan:
    """Return what a new disk in the place of a device receives; the rings do not change."""
    arrivals: list[Arrival] = []
    copies: list[int] = []
    for name, ring in rings.by_name.items():
        table = Builder.load(ring.data).table
        lost = (table == number).any(axis=0)
        arrivals += [Arrival(name, int(partition), number) for partition in np.flatnonzero(lost)]
        left = np.count_nonzero((table != NO_DEVICE) & (table != number), axis=0)
        copies.append(int(left.min()))
    power = {name: ring.power for name, ring in rings.by_name.items()}
    return Plan(rings.file, tuple(arrivals), min(copies), power)


def _want_copies(builder: Builder, name: str, policies: Policies) -> None:
    """Raise the number of copies to what the policy asks for, as soon as there are devices."""
    widths = {one.ring_name: one.width for one in policies.all}
    wanted = widths.get(name, policies.default.voter_count)
    present = _count_usable(builder)
    if builder.replicas < min(wanted, present):
        builder.set_replicas(min(wanted, present))


def next_number(rings: Rings) -> int:
    """Return a number for a new device: one that no ring has ever used, and none that is queued."""
    every = (*rings.by_name.values(), *rings.other.values())
    queued = [request.added.id + 1 for request in rings.file.queue if request.added]
    return max(queued + [Builder.load(ring.data).next_device_id for ring in every])


def keep_numbers(cancelled: RingsFile) -> RingsFile:
    """Return the rings of a cancelled change, which never reuse the numbers that it gave away."""
    kept = {}
    for name, data in cancelled.rings.items():
        builder = Builder.load(data)
        builder.reserve_ids(Builder.load(cancelled.other[name]).next_device_id)
        kept[name] = builder.dump()
    return replace(cancelled, rings=kept)


def known_device(rings: Rings, number: int) -> None:
    """Check that a device exists.

    Raises:
        RingInputError: it does not.
    """
    if number not in rings.devices:
        raise RingInputError(f"there is no device {number}; atoll device list shows all")
