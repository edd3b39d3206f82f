"""How many replicas each region, zone, node and device should hold. Pure; no numpy.

The failure domains form a tree. Its vertices are called tiers. Each tier gets a *target*: how many
replicas of a partition it holds, on average over all partitions. A target of 1.4 means that 40 % of
the partitions have two replicas there and the others have one.

The target is computed in three steps, as in Swift (``RingBuilder._build_target_replicas_by_tier``):

1. *weighted*: the replicas that each tier holds if only weights count. A device holds at most 1.
2. *wanted*: the replicas that each tier holds if dispersion comes first. Replicas are spread over
   the children of a tier as evenly as their numbers of devices allow. Weights only decide between
   the two nearest whole numbers.
3. *target*: as close to wanted as the overload allows, starting from weighted. The overload is how
   much more than its weighted share a device may get.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from ring.device import Device
from ring.errors import RingInputError

TIER_NAMES = ("ring", "region", "zone", "node", "device")
_ROUNDING = 1e-12
_EPSILON = 1e-6
"""A share this close to a whole number counts as that number, because of rounding errors."""


@dataclass(slots=True, eq=False)
class Tier:
    """A failure domain in the tree.

    Attributes:
        key: (), (region,), (region, zone), (region, zone, node), (region, zone, node, id).
        children: the domains directly within it, by key; a device has none.
        device_count: devices within.
        weighted: replicas by weight alone.
        wanted: replicas if dispersion comes first.
        target: replicas that it should hold.
        slots: the total number of replicas of all partitions that it should hold; set by
            `count_slots`.
    """

    key: tuple[object, ...]
    children: list[Tier] = field(default_factory=list)
    device_count: int = 0
    weight: float = 0.0
    weighted: float = 0.0
    wanted: float = 0.0
    target: float = 0.0
    slots: int = 0

    def walk(self) -> Iterable[Tier]:
        """Yield this tier and all tiers within it, parents before children."""
        yield self
        for child in self.children:
            yield from child.walk()


def make_plan(devices: Iterable[Device | None], replicas: float, overload: float) -> Tier:
    """Return the tree of all devices with a weight that are not leaving, with targets.

    Args:
        devices: None is skipped.
        replicas: copies of a partition, on average.
        overload: how far a device may go over its weighted share: 0.1 is 10 %.

    Raises:
        RingInputError: there are fewer devices than replicas.
    """
    root = _build_tree(devices)
    if root.device_count < math.ceil(replicas):
        raise RingInputError(
            f"{replicas:g} replicas need as many devices with weight; there are {root.device_count}"
        )
    leaves = [tier for tier in root.walk() if not tier.children]
    shares = fill(replicas, [leaf.weight for leaf in leaves], [0.0] * len(leaves), 1.0)
    for leaf, share in zip(leaves, shares, strict=True):
        leaf.weighted = share
    _sum_weighted(root)
    root.wanted = replicas
    _disperse(root)
    reach = required_overload(root)
    way = min(1.0, overload / reach) if reach > _EPSILON else 1.0
    for tier in root.walk():
        tier.target = tier.weighted + way * (tier.wanted - tier.weighted)
    return root


def required_overload(root: Tier) -> float:
    """Return the smallest overload that lets the replicas disperse as widely as possible."""
    leaves = (tier for tier in root.walk() if not tier.children)
    return max(0.0, max(leaf.wanted / leaf.weighted - 1 for leaf in leaves if leaf.weighted))


def fill(
    total: float, weights: Sequence[float], lows: Sequence[float], highs: Sequence[float] | float
) -> list[float]:
    """Share a total in proportion to weights, each share within its bounds.

    The shares are ``clip(level * weight, low, high)``, with the level at which they add up to the
    total. If the upper bounds add up to less than the total, each share is its upper bound. The
    level is found like the lengths of flexible boxes in CSS (Flexible Box Layout, section 9.7):
    each round fixes the shares whose bound certainly applies.

    Args:
        total: at least the sum of the lows.
        weights: positive.
        lows: lower bounds of the shares.
        highs: upper bounds of the shares, or one bound for all.
    """
    lids = [highs] * len(weights) if isinstance(highs, float) else highs
    shares = [0.0] * len(weights)
    unsettled = list(range(len(weights)))
    left = total
    while unsettled:
        level = left / sum(weights[i] for i in unsettled)
        for i in unsettled:
            shares[i] = min(max(level * weights[i], lows[i]), lids[i])
        excess = sum(shares[i] - level * weights[i] for i in unsettled)
        if abs(excess) < _ROUNDING:
            break
        side = math.copysign(1.0, excess)  # only bounds on this side certainly apply in the end
        settled = {i for i in unsettled if side * (shares[i] - level * weights[i]) > 0}
        left -= sum(shares[i] for i in settled)
        unsettled = [i for i in unsettled if i not in settled]
    return shares


def count_slots(root: Tier, slots: int, loads: Mapping[tuple[object, ...], int]) -> None:
    """Convert targets to whole numbers of replicas over all partitions, and set `Tier.slots`.

    Each tier gets its exact share rounded up or down, and the children of a tier add up to its
    number. Tiers that already hold the higher number are rounded up first, so that rounding causes
    no moves.

    Args:
        root: the result of `make_plan`.
        slots: the total number of replicas of all partitions.
        loads: tier key → replicas held now; empty for a new ring.
    """
    root.slots = slots
    scale = slots / root.target
    for tier in root.walk():
        if tier.children:
            shares = [child.target * scale for child in tier.children]
            held = [loads.get(child.key, 0) for child in tier.children]
            for child, count in zip(
                tier.children, _round_shares(tier.slots, shares, held), strict=True
            ):
                child.slots = count


def _round_shares(total: int, shares: Sequence[float], held: Sequence[int]) -> list[int]:
    counts = [math.floor(share + _EPSILON) for share in shares]
    left = total - sum(counts)

    def reluctance(child: int) -> tuple[bool, bool, float]:
        remainder = shares[child] - counts[child]
        return remainder <= _EPSILON, held[child] <= counts[child], -remainder

    order = sorted(range(len(shares)), key=reluctance)
    step = 1 if left >= 0 else -1
    for turn in range(abs(left)):
        counts[order[::step][turn % len(order)]] += step
    return counts


def _build_tree(devices: Iterable[Device | None]) -> Tier:
    root = Tier(())
    tiers: dict[tuple[object, ...], Tier] = {(): root}
    for device in devices:
        if device is None or device.leaving or not device.weight:
            continue
        parent = root
        for key in device.tiers:
            if key not in tiers:
                tiers[key] = Tier(key)
                parent.children.append(tiers[key])
            parent = tiers[key]
        for key in ((), *device.tiers):
            tiers[key].device_count += 1
            tiers[key].weight += device.weight
    for tier in tiers.values():
        tier.children.sort(key=lambda child: child.key)
    return root


def _sum_weighted(tier: Tier) -> float:
    if tier.children:
        tier.weighted = sum(_sum_weighted(child) for child in tier.children)
    return tier.weighted


def _disperse(tier: Tier) -> None:
    """Set `wanted` below a tier: evenly by number of devices, then by weight within that."""
    children = tier.children
    if not children:
        return
    counts = [float(child.device_count) for child in children]
    even = fill(tier.wanted, [1.0] * len(children), [0.0] * len(children), counts)
    wanted = fill(
        tier.wanted,
        [child.weighted for child in children],
        [float(math.floor(share + _EPSILON)) for share in even],
        [float(math.ceil(share - _EPSILON)) for share in even],
    )
    for child, share in zip(children, wanted, strict=True):
        child.wanted = share
        _disperse(child)
