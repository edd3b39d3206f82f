"""Decides how a change of the rings proceeds, step by step. Pure: never waits, never sends.

All partitions whose voters change go through the stages together:

========  ====================================  =================================================
stage     voters                                goes on when
========  ====================================  =================================================
FILLING   the old ones                          every newcomer holds what the old voters hold
JOINING   one newcomer more                     no request uses the previous voters any more
FENCED    the same                              a majority now refuses such requests
PROVING   the same                              every newcomer was compared again since then and
                                                lacks nothing: it has all acknowledged writes
LEAVING   one leaver fewer                      as JOINING; skipped for the last leaver
SEALED    the same                              as FENCED; with an even number of voters, the next
                                                newcomer was also compared again; it then joins
EMPTYING  the new ones                          devices that leave have handed on what they held,
                                                or are gone
REST      the same
========  ====================================  =================================================

Only one voter of a partition changes at a time, so majorities of two neighbouring stages always
overlap. Majorities of stages further apart may not. So the next step is taken only when a majority
of the voters of every partition, and every reachable node, has left the step before the last. An
unreachable node learns that it is behind when its first request is refused. With an even number of
voters, LEAVING and EMPTYING are issued twice, the second time as a fence (`needs_fence`).

Until its first proof has ended, a change can return to FILLING. There it can be cancelled, or
superseded by another (`storage.node.planning`). docs/design/consistency.md has the argument.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace

from atoll.features import Announcement, find_obstacle
from storage.model.features import HEALING, THIS_RELEASE
from storage.placement.node_file import rpc_address
from storage.placement.rings import ACCOUNTS, Rings
from storage.placement.rings_file import RingsFile, Stage
from storage.placement.voters import Placement, Way
from storage.proxy.agreement.quorum import majority

REPLACEMENT_ADVICE = "the change cannot end without it; bring it back, or replace its disk"
_BEFORE_PROOF = (Stage.JOINING, Stage.FENCED, Stage.PROVING)
"""The stages in which a newcomer has a vote, but may still lack acknowledged writes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeFacts:
    """What matters about a node while rings change.

    Attributes:
        epoch: the oldest epoch that anything in its processes still uses.
        complete: for each of its devices, the epoch at the start of the last comparison that found
            nothing missing.
        held: for each of its devices, how many things it must hand on before it leaves.
        swept: the epoch at the start of the last sweep that found all fragments in place.
        announcement: its release and features; None while its keeper does not report.
        full: its devices that are full or nearly full. The latter may refuse large payloads.
    """

    epoch: int
    complete: Mapping[int, int]
    held: Mapping[int, int]
    swept: int = 0
    announcement: Announcement | None = THIS_RELEASE
    full: frozenset[int] = frozenset()


@dataclass(frozen=True, slots=True)
class Step:
    """What to do next.

    Attributes:
        next: the rings to continue with, if it is time for them.
        waiting: what the change is waiting for, in words for the operator.
    """

    next: RingsFile | None = None
    waiting: str = ""


def next_step(
    rings: Rings,
    placement: Placement,
    nodes: Mapping[str, NodeFacts | None],
    gone: Collection[int] = (),
) -> Step:
    """Decide how a change of the rings proceeds.

    Args:
        rings: the newest.
        placement: the placement that these rings give.
        nodes: by address, all nodes that the rings name; None for one that cannot be reached.
        gone: devices that have been silent for so long that nobody waits for them.
    """
    file = rings.file
    if file.stage is Stage.REST:
        return Step()
    if placement.epoch > file.epoch:
        return Step()  # newer rings arrived while the caller fetched the reports
    if placement.joining.intersection(gone) and (back := step_back(file)):
        return Step(back)  # a dead newcomer must not count towards the size of majorities
    refills = file.stage is Stage.SEALED and _awaits_newcomer_with_even_voters(placement)
    if (refills or file.stage in _BEFORE_PROOF) and (dead := placement.arriving.intersection(gone)):
        return Step(waiting=f"device {min(dead)} is silent, and {REPLACEMENT_ADVICE}")
    waiting = find_late(rings, placement, nodes)
    if waiting:
        return Step(waiting=waiting)
    if needs_fence(file, placement):
        return Step(replace(file, epoch=file.epoch + 1, floor=file.epoch))
    owners = owners_of(rings)
    if refills or file.stage in (Stage.FILLING, Stage.PROVING):
        waiting = _find_incomplete(placement.arriving, file.epoch, owners, nodes)
    elif file.stage is Stage.EMPTYING:
        waiting = _find_unreturned(rings, owners, nodes, gone)
    if waiting:
        if full := full_receivers(rings, placement, nodes):
            waiting += (
                f"; device {min(full)} is full or nearly full, so delete data or grow its file "
                "system if the change does not advance"
            )
        return Step(waiting=waiting)
    after = _advance(file, placement.way, swaps=not find_older(nodes))
    return Step(_without_leavers(rings, after) if is_cancelled(file) else after)


def needs_fence(file: RingsFile, placement: Placement) -> bool:
    """Tell whether requests that still count the last leaver must be refused before the next step.

    Such a request can write to only half of an even number of voters, so it must not succeed after
    the next newcomer's comparison, in this change or the following one. A stage's first rings keep
    an earlier floor, so a floor just below the epoch means that the fence has been issued.
    """
    return (
        file.stage in (Stage.LEAVING, Stage.EMPTYING)
        and file.floor < file.epoch - 1
        and any(len(some) % 2 == 0 for table in placement.voters_of_all() for some in set(table))
    )


def _awaits_newcomer_with_even_voters(placement: Placement) -> bool:
    """Tell whether a newcomer has yet to join a partition that has an even number of voters.

    If a voter has just left, an acknowledged write may be on only half of them. The other half and
    the newcomer would be a majority without it, so the newcomer must copy it before it joins.
    """
    return any(
        newcomers and len(voters) % 2 == 0
        for tables in zip(placement.voters_of_all(), placement.newcomers_of_all(), strict=True)
        for voters, newcomers in set(zip(*tables, strict=True))
    )


def step_back(file: RingsFile) -> RingsFile | None:
    """Return rings in which the newcomers have no vote again; None if that is not possible."""
    if file.stage not in _BEFORE_PROOF or file.joined != 1:
        return None
    return replace(file, epoch=file.epoch + 1, stage=Stage.FILLING, joined=0)


def cancel(file: RingsFile) -> RingsFile | None:
    """Return rings that abandon the change; None if it has gone too far, or there is none.

    The devices that were being filled then hand on what they hold, as leaving devices do.
    """
    if file.stage is not Stage.FILLING and step_back(file) is None:
        return None
    return replace(file, epoch=file.epoch + 1, stage=Stage.EMPTYING, joined=0)


def is_cancelled(file: RingsFile) -> bool:
    """Return whether the rings are cleaning up after `cancel`."""
    return file.stage is Stage.EMPTYING and not file.joined


def is_follow_up(rings: Rings) -> bool:
    """Return whether the change only continues an earlier one, and would restart if cancelled."""
    current = {one.id: one for one in rings.by_name[ACCOUNTS].devices if one and not one.leaving}
    desired = {number: one for number, one in rings.intended.items() if not one.leaving}
    return rings.is_unfinished and current == desired


def is_partly_removed(rings: Rings) -> bool:
    """Return whether devices that an earlier change began to remove still have partitions."""
    return any(
        device.id in row
        for name in rings.by_name.keys() - rings.frozen
        for device in rings.by_name[name].devices
        if device and device.leaving
        for row in rings.by_name[name].rows
    )


def find_older(nodes: Mapping[str, NodeFacts | None]) -> str:
    """Return which reporting node lacks `HEALING`, in words for the operator; empty if none."""
    known = {name: one.announcement for name, one in nodes.items() if one and one.announcement}
    return find_obstacle([HEALING], known)


def find_late(rings: Rings, placement: Placement, nodes: Mapping[str, NodeFacts | None]) -> str:
    """Return who may still use older rings, in words for the operator; empty if nobody does.

    Unreachable nodes do not count: with older rings they no longer find a majority.
    """
    epoch = rings.file.epoch
    late = [one for one, facts in nodes.items() if facts is not None and facts.epoch < epoch]
    if late:
        return f"node {late[0]} is still finishing requests from before this step"
    owners = owners_of(rings)
    current = {number for number, address in owners.items() if nodes.get(address) is not None}
    for voters in placement.voters_of_all():
        for numbers in set(voters):
            if len(current.intersection(numbers)) < majority(len(numbers)):
                silent = min(set(numbers) - current)
                return f"some partitions lack a majority, because device {silent} is silent"
    return ""


def full_receivers(
    rings: Rings, placement: Placement, nodes: Mapping[str, NodeFacts | None]
) -> set[int]:
    """Return the devices whose lack of space may hold up the running change."""
    full = {number for facts in nodes.values() if facts for number in facts.full}
    if rings.file.stage is Stage.EMPTYING:  # it waits for every missing fragment, on any device
        return full & {number for number, device in rings.intended.items() if device.weight}
    return full & placement.joining


def _without_leavers(rings: Rings, after: RingsFile) -> RingsFile:
    """Return the rings without the nodes whose join was cancelled."""
    before, staying = (
        {rpc_address(one) for ring in held.values() for one in ring.devices if one is not None}
        for held in (rings.other, rings.by_name)
    )
    gone = before - staying
    return replace(after, nodes={at: one for at, one in after.nodes.items() if at not in gone})


def owners_of(rings: Rings) -> dict[int, str]:
    """Return the address of each device's node."""
    return {number: rpc_address(device) for number, device in rings.devices.items()}


def _find_incomplete(
    joining: set[int],
    epoch: int,
    owners: Mapping[int, str],
    nodes: Mapping[str, NodeFacts | None],
) -> str:
    for number in sorted(joining):
        facts = nodes.get(owners[number])
        if facts is None:
            return f"device {number} is silent"
        if facts.complete.get(number, -1) < epoch:
            return f"device {number} does not have all of its data yet"
    return ""


def _find_unreturned(
    rings: Rings,
    owners: Mapping[int, str],
    nodes: Mapping[str, NodeFacts | None],
    gone: Collection[int],
) -> str:
    for number in sorted(rings.leaving):
        facts = nodes.get(owners[number])
        held = None if facts is None else facts.held.get(number)
        if held is None and number not in gone:
            return f"device {number} is silent, and may still hold data that has to move"
        if held:
            return f"device {number} still has records or fragments to move ({held:,} left)"
    if {policy.ring_name for policy in rings.policies.all if policy.is_erasure} - rings.frozen:
        for address, facts in nodes.items():
            if facts is not None and facts.swept < rings.file.epoch:
                return f"node {address} is still moving erasure-coded fragments"
    return ""


def _advance(file: RingsFile, way: Way, *, swaps: bool) -> RingsFile:
    """Return the rings of the next stage.

    Args:
        file: the current rings.
        way: the most voters that join, and that leave, any one partition.
        swaps: whether each newcomer is proven, and a leaver leaves, before the next one joins.
            A leader of an older release cannot continue such a change.
    """
    after = replace(file, epoch=file.epoch + 1)
    fenced = replace(after, floor=file.epoch)
    match file.stage:
        case Stage.JOINING:
            return replace(fenced, stage=Stage.FENCED)
        case Stage.LEAVING:
            return replace(fenced, stage=Stage.SEALED)
        case Stage.EMPTYING:
            return replace(fenced, stage=Stage.REST, other={}, joined=0, left=0)
        case Stage.FENCED if swaps or file.left or file.joined >= way.joined:
            return replace(after, stage=Stage.PROVING)
    is_last = file.joined >= way.joined
    may_leave = file.stage is Stage.PROVING and file.left < way.left
    if file.stage is Stage.FILLING or not (is_last or may_leave):
        return replace(after, stage=Stage.JOINING, joined=file.joined + 1)
    if not is_last or file.left + 1 < way.left:
        return replace(after, stage=Stage.LEAVING, left=file.left + 1)
    return replace(after, stage=Stage.EMPTYING, rings=file.other, other=file.rings)
