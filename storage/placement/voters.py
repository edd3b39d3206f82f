"""Which devices are the voters of an account, a container or an object."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache, lru_cache
from itertools import chain, repeat
from typing import Any, NamedTuple, TypeAlias, TypeVar
from weakref import WeakKeyDictionary

from ring import Device, Ring
from storage.model.collections import Collections
from storage.model.policies import Policies, Policy, first_policies
from storage.model.sums import RANGE_BITS, RANGES, position_of, ring_key, subrange_of
from storage.placement.lost_devices import able_to_vote

T = TypeVar("T")
OfRanges: TypeAlias = tuple[tuple[int, ...], ...]
"""Devices of each range of hashes, or of each subrange if the ring was split; see `of_range`."""


class RingSize(NamedTuple):
    """The size of a ring.

    Attributes:
        power: there are 2^power partitions.
        width: the highest number of copies, or fragments, of a partition.
    """

    power: int
    width: int

    @property
    def is_split(self) -> bool:
        """Whether its partitions are subranges; see `storage.model.sums`."""
        return self.power > RANGE_BITS


class Way(NamedTuple):
    """How far a change of voters has come; only one voter of a partition changes at a time.

    Attributes:
        joined: how many newcomers of each partition have a vote already.
        left: how many of the leavers of each partition have lost their vote already.
    """

    joined: int = 0
    left: int = 0


NO_WAY = Way()


class Placement:
    """Says which devices hold what, according to the rings of a cluster.

    Args:
        accounts: ring of accounts.
        containers: ring of containers.
        objects: ring of each storage policy, by the policy's number.
        policies: the policies of the cluster; without them, all objects are replicated.
        coming: during a change, the placement that the cluster is moving to.
        way: how far that change has come.

    Attributes:
        known: all storage policies.
        is_changing: whether another placement is coming.
        is_emptying: whether this is the last step of a change, in which former voters hand on
            their data.
        epoch: the epoch of the rings that it was made from.
    """

    def __init__(
        self,
        accounts: Ring,
        containers: Ring,
        objects: Mapping[int, Ring],
        policies: Policies | None = None,
        coming: Placement | None = None,
        way: Way = NO_WAY,
    ) -> None:
        self.known = policies or first_policies(())
        self.is_changing = coming is not None
        self.is_emptying = False
        self.epoch = 0
        self._accounts = _Voters(accounts)
        self._containers = _Voters(containers)
        self._coded = (
            {one.number: one for one in policies.all if one.is_erasure} if policies else {}
        )
        self._spread = {number: _Holders(objects[number]) for number in self._coded}
        self._objects = {
            number: _Voters(
                ring, self._coded[number].voter_count if number in self._coded else None
            )
            for number, ring in objects.items()
        }
        if coming is not None:
            self._accounts.head_for(coming._accounts, way)
            self._containers.head_for(coming._containers, way)
            for number, voters in self._objects.items():
                voters.head_for(coming._objects[number], way)

    def adopt(self, other: Placement) -> None:
        """Take over the contents of another placement, made from newer versions of the rings."""
        self.known = other.known
        self.is_changing = other.is_changing
        self.is_emptying = other.is_emptying
        self.epoch = other.epoch
        self._accounts = other._accounts
        self._containers = other._containers
        self._coded = other._coded
        self._spread = other._spread
        self._objects = other._objects

    def account(self, name_hash: bytes) -> tuple[int, ...]:
        """Return the ids of the devices that hold an account."""
        return self._accounts.of(name_hash)

    def container(self, name_hash: bytes) -> tuple[int, ...]:
        """Return the ids of the devices that hold a container."""
        return self._containers.of(name_hash)

    def object(self, policy: int, name_hash: bytes) -> tuple[int, ...]:
        """Return the ids of the devices that hold an object's records, and vote on them.

        Raises:
            KeyError: there is no such policy.
        """
        return self._objects[policy].of(name_hash)

    def has_stable_voters(self, policy: int, name_hash: bytes, voters: Sequence[int]) -> bool:
        """Return whether these are an object's voters, and no ring change is running.

        Nodes do not take the steps of a change at the same moment, so another node may then have
        one voter more or fewer. Half of these voters can be a majority for that node.
        """
        is_at_rest = not (self.is_changing or self.is_emptying)
        return is_at_rest and set(voters) == set(self.object(policy, name_hash))

    @property
    def policies(self) -> tuple[int, ...]:
        """The numbers of all storage policies."""
        return tuple(self._objects)

    def voters_of_objects(self, policy: int) -> OfRanges:
        """Return the voters of each range of hashes (see `storage.device.comparison`)."""
        return self._objects[policy].of_ranges()

    def voters_of_collections(self, kind: Collections) -> OfRanges:
        """Return the voters of each range of hashes, for containers or accounts."""
        is_account = kind is Collections.ACCOUNTS
        return (self._accounts if is_account else self._containers).of_ranges()

    def copies_of_objects(self, policy: int) -> Sequence[int]:
        """Return how many copies of each range there should be, even while voters change."""
        return self._objects[policy].copies()

    def copies_of_collections(self, kind: Collections) -> Sequence[int]:
        """Return how many copies there should be; see `copies_of_objects`."""
        is_account = kind is Collections.ACCOUNTS
        return (self._accounts if is_account else self._containers).copies()

    def newcomers_of_objects(self, policy: int) -> OfRanges:
        """Return, for each range, the devices that are being filled and have no vote there yet."""
        return self._objects[policy].newcomers()

    def newcomers_of_collections(self, kind: Collections) -> OfRanges:
        """Return the devices that are being filled; see `newcomers_of_objects`."""
        is_account = kind is Collections.ACCOUNTS
        return (self._accounts if is_account else self._containers).newcomers()

    def arrivals_of_objects(self, policy: int) -> OfRanges:
        """Return, for each range, the devices that the change adds, with or without a vote.

        A device whose predecessor has left is proven, and no longer counts. Another proof would
        need both other voters of three, so one dead device would block the change for ever.
        """
        return self._objects[policy].arrivals

    def arrivals_of_collections(self, kind: Collections) -> OfRanges:
        """Return the devices that the change adds; see `arrivals_of_objects`."""
        return (self._accounts if kind is Collections.ACCOUNTS else self._containers).arrivals

    def arrivals_of_all(self) -> Iterator[OfRanges]:
        """Yield the devices that the change adds, in the order of `voters_of_all`."""
        for kind in Collections:
            yield self.arrivals_of_collections(kind)
        for policy in self.policies:
            yield self.arrivals_of_objects(policy)

    @property
    def joining(self) -> set[int]:
        """The devices that are to become voters of partitions where they were none before."""
        rings = (self._accounts, self._containers, *self._objects.values())
        return {one for ring in rings for one in ring.joining}

    @property
    def arriving(self) -> set[int]:
        """Those of `joining` that still need a proof; see `arrivals_of_objects`."""
        return {one for table in self.arrivals_of_all() for some in set(table) for one in some}

    @property
    def way(self) -> Way:
        """The size of the whole change: the most voters that join, and leave, any one partition."""
        rings = (self._accounts, self._containers, *self._objects.values())
        return Way(max(one.way.joined for one in rings), max(one.way.left for one in rings))

    def voters_of_all(self) -> Iterator[OfRanges]:
        """Yield the voters of all ranges, ring by ring."""
        for kind in Collections:
            yield self.voters_of_collections(kind)
        for policy in self.policies:
            yield self.voters_of_objects(policy)

    def newcomers_of_all(self) -> Iterator[OfRanges]:
        """Yield the devices that are being filled, in the order of `voters_of_all`."""
        for kind in Collections:
            yield self.newcomers_of_collections(kind)
        for policy in self.policies:
            yield self.newcomers_of_objects(policy)

    def sizes(self) -> dict[bytes, RingSize]:
        """Return the size of each ring, by the key of its checksums."""
        found = {ring_key(number): voters.size for number, voters in self._objects.items()}
        found |= {ring_key(number): voters.size for number, voters in self._spread.items()}
        found[Collections.CONTAINERS.ring] = self._containers.size
        found[Collections.ACCOUNTS.ring] = self._accounts.size
        return found

    def erasure(self, policy: int) -> Policy | None:
        """Return a policy if it is erasure coded, else None."""
        return self._coded.get(policy)

    @property
    def erasure_policies(self) -> tuple[Policy, ...]:
        """The policies that are erasure coded."""
        return tuple(self._coded.values())

    def fragments(self, policy: int, name_hash: bytes) -> tuple[int, ...]:
        """Return the ids of the devices that hold an object's fragments, in the fragments' order.

        Raises:
            KeyError: there is no such policy, or it is not erasure coded.
        """
        return self._spread[policy].of(name_hash)

    def handoffs(self, policy: int, name_hash: bytes) -> tuple[int, ...]:
        """Return the ids of the devices that can replace those of `fragments`, best first.

        Raises:
            KeyError: there is no such policy, or it is not erasure coded.
        """
        return self._spread[policy].handoffs(name_hash)

    def fault_tolerance(self, policy: int, numbers: Iterable[int]) -> int:
        """Return the widest failure domain whose loss fragments on these devices always survive.

        That is 3 for a region, 2 for a zone, 1 for a node, and otherwise 0.
        """
        devices = self._spread[policy].devices(numbers)
        domains = [(one.region, one.zone, (one.node, one.port)) for one in devices]
        spare = len(devices) - self._coded[policy].data_count
        counts = [Counter([domain[:depth] for domain in domains]) for depth in (1, 2, 3)]
        return sum(max(count.values(), default=0) <= spare for count in counts)


def of_range(table: Sequence[T], number: int) -> T:
    """Return the entry of a range or subrange in one of the tables that `Placement` returns."""
    return table[position_of(number, len(table))]


def of_hash(table: Sequence[T], name_hash: bytes) -> T:
    """Return the entry of a name's hash in such a table."""
    return of_range(table, subrange_of(name_hash))


def choose_apart(devices: Sequence[Device], count: int | None) -> list[Device]:
    """Choose devices that are unlikely to fail together; None for `count` chooses all.

    One node may hold several fragments of an object, but never a majority of its voters.
    """
    if count is None or count >= len(devices):
        return list(devices)
    # Relabelled by first occurrence, few of a large ring's partitions differ in their topology.
    regions = [device.region for device in devices]
    zones = [(device.region, device.zone) for device in devices]
    nodes = [(device.region, device.zone, device.node, device.port) for device in devices]
    labels = map(regions.index, regions), map(zones.index, zones), map(nodes.index, nodes)
    return [devices[at] for at in _positions_apart(tuple(zip(*labels, strict=True)), count)]


@lru_cache(maxsize=1024)
def _positions_apart(domains: tuple[tuple[int, int, int], ...], count: int) -> list[int]:
    """Do `choose_apart`, given each device's region, zone and node as small integers."""
    left, chosen = list(enumerate(domains)), list[int]()
    regions, zones, nodes = ([0] * len(domains) for _ in range(3))
    while len(chosen) < count:
        loads = [(regions[region], zones[zone], nodes[node]) for _, (region, zone, node) in left]
        position, (region, zone, node) = left.pop(loads.index(min(loads)))
        regions[region] += 1
        zones[zone] += 1
        nodes[node] += 1
        chosen.append(position)
    return chosen


def _by_range(of_partitions: Sequence[T]) -> tuple[T, ...]:
    """Repeat the value of each partition for all its ranges; a partition is at least one range.

    Equal arguments give the same object, because `storage.replicator.shares` caches by identity.
    """
    return _repeated(tuple(of_partitions))


@lru_cache(maxsize=128)
def _repeated(of_partitions: tuple[Any, ...]) -> tuple[Any, ...]:
    ranges = max(1, RANGES // len(of_partitions))
    return tuple(chain.from_iterable(repeat(one, ranges) for one in of_partitions))


@cache
def _nobody(partitions: int) -> OfRanges:
    return ((),) * max(RANGES, partitions)


_tables: WeakKeyDictionary[Ring, dict[int | None, list[tuple[int, ...]]]] = WeakKeyDictionary()


def _voters_in(ring: Ring, count: int | None, partition: int) -> tuple[int, ...]:
    primaries = ring.primaries(partition)
    return tuple([device.id for device in able_to_vote(choose_apart(primaries, count), primaries)])


def _table(ring: Ring, count: int | None) -> list[tuple[int, ...]]:
    """Return the voters of all partitions of a ring.

    It is kept as long as the ring, because all steps of a change have the same two rings, and a
    worker serves its clients slowly while it computes this.
    """
    tables = _tables.setdefault(ring, {})
    if count not in tables:
        shared: dict[tuple[int, ...], tuple[int, ...]] = {}  # `_repeated` keeps past rings' tables
        found = [_voters_in(ring, count, one) for one in range(ring.partitions)]
        tables[count] = [shared.setdefault(voters, voters) for voters in found]
    return tables[count]


def _differences(
    these: list[tuple[int, ...]], those: list[tuple[int, ...]]
) -> list[tuple[int, ...]]:
    """Return, for each partition, the devices that only the first table has."""
    pairs = list(zip(these, those, strict=True))
    found = {pair: tuple([one for one in pair[0] if one not in pair[1]]) for pair in set(pairs)}
    return [found[pair] for pair in pairs]


_CACHED_POWER_MAX = 16
"""Up to this power, the first two bytes of a hash determine its partition."""


class _Voters:
    def __init__(self, ring: Ring, count: int | None = None) -> None:
        self._ring = ring
        self._count = count
        self._known: dict[int, tuple[int, ...]] = {}
        self._spare_bits = max(_CACHED_POWER_MAX - ring.power, 0)
        self._ranges: OfRanges | None = None
        self._newcomers = _nobody(ring.partitions)
        self._copies: tuple[int, ...] = ()
        self._coming: _Voters | None = None
        self._way = NO_WAY
        self.joining: set[int] = set()
        self.arrivals = _nobody(ring.partitions)
        self.way = NO_WAY

    def head_for(self, coming: _Voters, way: Way) -> None:
        """Start changing to other voters."""
        ours, theirs = self._of_partitions(), coming._of_partitions()
        newcomers, leavers = _differences(theirs, ours), _differences(ours, theirs)
        self.joining = {one for some in newcomers for one in some}
        self.way = Way(max(map(len, newcomers)), max(map(len, leavers)))
        self._copies = _by_range([len(some) for some in ours])
        self._newcomers = _by_range([some[way.joined :] for some in newcomers])
        self.arrivals = _by_range([some[way.left :] for some in newcomers])
        self._coming, self._way, self._ranges = coming, way, None

    def copies(self) -> tuple[int, ...]:
        if not self._copies:
            self._copies = _by_range([len(some) for some in self._of_partitions()])
        return self._copies

    def newcomers(self) -> OfRanges:
        return self._newcomers

    @property
    def size(self) -> RingSize:
        return RingSize(self._ring.power, math.ceil(self._ring.replicas))

    def of_ranges(self) -> OfRanges:
        if self._ranges is None:
            self._ranges = _by_range(self._of_partitions())
        return self._ranges

    def of(self, name_hash: bytes) -> tuple[int, ...]:
        leading = (name_hash[0] << 8 | name_hash[1]) >> self._spare_bits
        voters = self._known.get(leading)
        if voters is None:
            voters = self._of_partition(self._ring.partition(name_hash))
            if self._ring.power <= _CACHED_POWER_MAX:
                self._known[leading] = voters
        return voters

    def _of_partitions(self) -> list[tuple[int, ...]]:
        ours = _table(self._ring, self._count)
        if self._coming is None:
            return ours
        pairs = list(zip(ours, self._coming._of_partitions(), strict=True))
        found = {pair: self._between(pair[0], pair[1]) for pair in set(pairs)}
        return [found[pair] for pair in pairs]

    def _of_partition(self, partition: int) -> tuple[int, ...]:
        voters = _voters_in(self._ring, self._count, partition)
        if self._coming is None:
            return voters
        return self._between(voters, self._coming._of_partition(partition))

    def _between(self, voters: tuple[int, ...], coming: tuple[int, ...]) -> tuple[int, ...]:
        """Return the voters of a partition at this step on the way from some to others."""
        gone = [one for one in voters if one not in coming][: self._way.left]
        newcomers = [one for one in coming if one not in voters][: self._way.joined]
        return (*(one for one in voters if one not in gone), *newcomers)

    def handoffs(self, name_hash: bytes) -> tuple[int, ...]:
        partition = self._ring.partition(name_hash)
        return tuple(device.id for device in self._ring.handoffs(partition, RANGE_BITS))


class _Holders(_Voters):
    """The devices of fragments. Lost ones stay, because a position is a fragment's number."""

    def devices(self, numbers: Iterable[int]) -> list[Device]:
        """Return those of the devices that are still in the ring."""
        known = self._ring.devices
        found = [known[number] for number in numbers if number < len(known)]
        return [device for device in found if device is not None]

    def _of_partition(self, partition: int) -> tuple[int, ...]:
        return tuple([device.id for device in self._ring.primaries(partition)])
