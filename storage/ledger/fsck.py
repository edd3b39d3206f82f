"""Counts the copies on the disks independently: reads every entry and every payload.

It shares only two things with the ledger (`storage.ledger.ledger`): the rule that says which record
replaces which, and the form of the report. It uses neither sums nor dates of verification, and must
come to the same numbers. It works range by range, so it needs little memory. It only reads, so a
cloud may be running on the same devices.

It also finds what no ledger can: a record whose tier object is on no device at all.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import NamedTuple, TypeVar, TypeVarTuple

from blake3 import blake3

from atoll.world import DiskError
from storage.device.pack_index import find_place
from storage.device.payload import PayloadDamagedError, PayloadFolder
from storage.ledger.copy_count import CopyCounts, RingCounts
from storage.ledger.remote_devices import Elsewhere
from storage.model.account import AccountRecord, read_account
from storage.model.blocks import BLOCK_SIZE_BYTES
from storage.model.checksum import DamagedError, has_valid_checksum, pack, unpack
from storage.model.collections import Collections
from storage.model.container import ContainerRecord, read_container
from storage.model.fragments import TABLE as FRAGMENTS
from storage.model.fragments import Fragment, fragment_of
from storage.model.index import Index, IndexFailedError, Snapshot
from storage.model.mutation import MarkDamaged, MarkFragmentDamaged, Mutation
from storage.model.object import (
    LOCATION_FIELD,
    NULL_VERSION,
    POLICY_SIZE_BYTES,
    PREFIX_SIZE_BYTES,
    TABLE,
    ObjectRecord,
    Where,
    object_prefix,
    outranks,
)
from storage.model.path import PathHasher
from storage.model.row import Row, scan_rows
from storage.model.shards import has_current_rows
from storage.model.sums import position_of, ring_key, subrange_of
from storage.model.tiers import tier_object_of
from storage.model.version_rows import versions_id
from storage.model.versions import decode_entry
from storage.placement.voters import Placement, of_hash
from storage.replica import reads
from storage.replica.interface import ReplicaFailedError

LOOKS_MAX = 4
PIECE_BLOCKS = 16
NAMES_MAX = 100
_RANGE_BITS = 12
T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")


@dataclass(frozen=True, slots=True)
class OpenDevice:
    """A device to read.

    Attributes:
        number: its id in the rings.
        index: open for reading.
        payloads: its payload files.
    """

    number: int
    index: Index
    payloads: PayloadFolder


@dataclass(slots=True)
class Findings:
    """The result of the count.

    Attributes:
        counts: the counted copies of everything.
        payload_bytes: bytes that were read and verified.
        damages: for each device, its damaged payloads, as mutations for its disk process.
        dangling: how many versions are lost because their tier object does not exist.
        dangling_names: the paths of the first `NAMES_MAX` of them.
        failures: for each device that failed during the count, the reason.
    """

    counts: CopyCounts = field(default_factory=CopyCounts)
    payload_bytes: int = 0
    damages: dict[int, list[Mutation]] = field(default_factory=lambda: defaultdict(list))
    dangling: int = 0
    dangling_names: list[str] = field(default_factory=list)
    failures: dict[int, str] = field(default_factory=dict)


class _Tally(NamedTuple):
    """The result for one entry.

    Attributes:
        missing: how many copies or fragments it lacks.
        distance: for an object, how many failures away from loss it is.
        dangling: its path, if its tier object does not exist.
        subrange: for an object, that of its name.
    """

    missing: int
    distance: int | None = None
    dangling: str = ""
    subrange: int = 0


class Fsck:
    """Counts what devices hold.

    Args:
        placement: the rings.
        hasher: the cluster's, to find tier objects.
        devices: the devices that can be read here.
        reads_payloads: whether to read payloads, or only to check that they exist.
        others: devices of other nodes, by number; they are asked for their entries.
        pause: is called before a range that seems short is counted again. In a running cloud, the
            cause may be a write that is not complete yet. Without it, each range is counted once.
        on_progress: is called with a ring's name and the fraction of it that has been counted.
    """

    def __init__(
        self,
        placement: Placement,
        hasher: PathHasher,
        devices: Sequence[OpenDevice],
        *,
        reads_payloads: bool = True,
        others: Mapping[int, Elsewhere] | None = None,
        pause: Callable[[], None] | None = None,
        on_progress: Callable[[str, float], None] = lambda _ring, _done: None,
    ) -> None:
        self._placement = placement
        self._hasher = hasher
        self._devices = {one.number: one for one in devices}
        self._reads_payloads = reads_payloads
        self._others = dict(others or {})
        self._used: set[int] = set()
        self._pause = pause
        self._on_progress = on_progress
        self._buffer = memoryview(bytearray(PIECE_BLOCKS * BLOCK_SIZE_BYTES))
        self._findings = Findings()
        self._damages: list[tuple[int, Mutation]] = []

    def run(self) -> Findings:
        """Count everything. Blocks until all of it has been read."""
        self._findings = Findings()
        for kind in Collections:
            self._count_ring(kind.table, kind.ring, kind.table, b"")
        for policy in self._placement.policies:
            key = ring_key(policy)
            self._count_ring(f"objects-{policy}", key, TABLE, key)
        return self._findings

    def _count_ring(self, name: str, key: bytes, table: str, prefix: bytes) -> None:
        """Count a ring, range by range; skip ranges in which no device has anything."""
        size = self._placement.sizes()[key]
        ring = RingCounts(name, 1 << size.power, size.width)
        self._used = set().union(*self._each_other(lambda one: one.ranges(key)).values())
        number = self._next_range(table, prefix, 0)
        while number is not None:
            self._on_progress(name, number / (1 << _RANGE_BITS))
            for look in range(LOOKS_MAX if self._pause else 1):
                if look and self._pause:
                    self._pause()
                self._damages = []
                if prefix:
                    tallies = self._count_objects(int.from_bytes(prefix), number)
                else:
                    tallies = self._count_collections(table, number)
                if not any(one.missing or one.dangling for one in tallies):
                    break
            for device, damage in self._damages:
                if device not in self._findings.failures:  # its payloads may be intact
                    self._findings.damages[device].append(damage)
            for missing, distance, dangling, subrange in tallies:
                ring.take(position_of(subrange or number, ring.partitions), missing)
                if distance is not None:
                    self._findings.counts.distances[distance] += 1
                if dangling:
                    self._findings.dangling += 1
                    if self._findings.dangling <= NAMES_MAX:
                        self._findings.dangling_names.append(dangling)
            number = self._next_range(table, prefix, number + 1)
        self._findings.counts.rings.append(ring)

    def _next_range(self, table: str, prefix: bytes, number: int) -> int | None:
        """Return the first range, from `number` on, in which a device has something."""
        if number >> _RANGE_BITS:
            return None

        def seek(device: OpenDevice, snapshot: Snapshot) -> int | None:
            found = snapshot.seek(table, prefix + _start(number))
            if found is None or not found[0].startswith(prefix):
                return None
            return max(number, _range(found[0][len(prefix) :]))

        found = {one for one in self._each(seek).values() if one is not None}
        return min(found | {one for one in self._used if one >= number}, default=None)

    @contextmanager
    def _reading(self, device: int) -> Iterator[None]:
        """Leave the block if a device fails, and do not read that device again."""
        try:
            yield
        except IndexFailedError as error:
            self._drop(device, f"its index failed: {error}")
        except ReplicaFailedError as error:
            self._drop(device, str(error))

    def _drop(self, device: int, reason: str) -> None:
        self._findings.counts.silent.add(device)
        self._findings.failures[device] = reason
        self._devices.pop(device, None)
        self._others.pop(device, None)

    def _each(self, read: Callable[[OpenDevice, Snapshot], T]) -> dict[int, T]:
        """Read something from each device; if an index fails, its device is not read again."""
        answers: dict[int, T] = {}
        for number, device in list(self._devices.items()):
            with self._reading(number), device.index.snapshot() as snapshot:
                answers[number] = read(device, snapshot)
        return answers

    def _each_other(self, read: Callable[[Elsewhere], T]) -> dict[int, T]:
        """Ask each device of other nodes; one that does not answer is not asked again."""
        answers: dict[int, T] = {}
        for number, other in list(self._others.items()):
            with self._reading(number):
                answers[number] = read(other)
        return answers

    def _look_up(
        self, voters: Sequence[int], read: reads.Read[T, *Arguments], *arguments: *Arguments
    ) -> Iterator[T]:
        """Yield what each device has of one entry. Voters come first, as they usually suffice."""
        for number in dict.fromkeys((*voters, *self._devices, *self._others)):
            # Either error can mean one damaged entry, which counts as absent.
            with self._reading(number), suppress(DamagedError, ReplicaFailedError):
                if number in self._devices:
                    with self._devices[number].index.snapshot() as snapshot:
                        answer = read.function(snapshot, *arguments)
                elif number in self._others:
                    answer = self._others[number].read(read, *arguments)
                else:
                    continue
                yield answer

    # Objects

    def _count_objects(self, policy: int, number: int) -> list[_Tally]:
        start = ring_key(policy) + _start(number)
        records = self._each(lambda _, snapshot: list(_records(snapshot, start)))
        records |= self._each_other(lambda one: one.records(policy, number))
        fragments = self._each(lambda _, snapshot: list(_fragments(snapshot, start)))
        fragments |= self._each_other(lambda one: one.fragments(policy, number))
        whole: dict[bytes, set[int]] = defaultdict(set)
        for device, some in fragments.items():
            for one in some:
                if self._is_fragment_whole(device, one):
                    whole[one.prefix + one.write_id].add(one.number)
        versions: dict[tuple[bytes, bytes], list[tuple[int, ObjectRecord]]] = defaultdict(list)
        for device, held in records.items():
            for prefix, record in held:
                versions[prefix, record.version_id].append((device, record))
        return [
            self._judge(policy, prefix, held, whole)._replace(subrange=subrange_of(prefix[2:]))
            for (prefix, _), held in versions.items()
        ]

    def _judge(
        self,
        policy: int,
        prefix: bytes,
        held: list[tuple[int, ObjectRecord]],
        fragments: dict[bytes, set[int]],
    ) -> _Tally:
        """Count the copies of one version, that is, of the newest record, which all should have."""
        newest = held[0][1]
        for _, record in held:
            if outranks(record, newest):
                newest = record
        copies = sum(
            record[:LOCATION_FIELD] == newest[:LOCATION_FIELD]
            and self._is_payload_whole(device, prefix, record)
            for device, record in held
        )
        wanted = of_hash(self._placement.copies_of_objects(policy), prefix[2:])
        missing = max(0, wanted - copies)
        if not newest.is_data:
            return _Tally(missing)
        if self._is_dangling(newest):
            return _Tally(missing, copies, f"{newest.account}/{newest.container}/{newest.name}")
        coded = self._placement.erasure(policy)
        if coded is None or newest.location.where != Where.FRAGMENTS:
            return _Tally(missing, copies)
        count = len(fragments[prefix + newest.payload_id])
        distance = max(0, min(copies, count - coded.data_count + 1))
        return _Tally(max(missing, coded.width - count), distance)

    def _is_dangling(self, record: ObjectRecord) -> bool:
        """Tell whether a record points to a tier object that no device has."""
        target = tier_object_of(record)
        if target is None or target.policy not in self._placement.policies:
            return False
        name_hash = self._hasher(record.account, target.container, target.name)
        voters = self._placement.object(target.policy, name_hash)
        prefix = object_prefix(target.policy, name_hash)
        copies = self._look_up(voters, reads.VERSION, prefix, NULL_VERSION)
        if any(one is not None and one.is_data for one in copies):
            return False
        # Clients cannot see a record that outlived its container, so its tier object is swept.
        key = self._hasher(record.account, record.container)
        owners = self._look_up(self._placement.container(key), reads.CONTAINER, key)
        return any(one and one.alive and one.id == record.container_id for one in owners)

    def _is_payload_whole(self, device: int, prefix: bytes, record: ObjectRecord) -> bool:
        """Verify the payload of a record; if it is damaged, add it to the findings."""
        where = record.location.where
        if device not in self._devices:
            return device in self._others and where != Where.DAMAGED
        if where == Where.INLINE:
            damaged = self._find_inline_damage(device, record.payload_id)
        elif where == Where.FILE:
            size_bytes, checksum = record.stored_size_bytes, record.location.checksum
            damaged = self._find_damage(device, record.payload_id, size_bytes, checksum)
        else:
            return where != Where.DAMAGED
        if damaged is not None:
            policy = int.from_bytes(prefix[:POLICY_SIZE_BYTES])
            ask = MarkDamaged(policy, prefix[POLICY_SIZE_BYTES:], record.write_id, damaged)
            self._damages.append((device, ask))
        return damaged is None

    def _find_inline_damage(self, device: int, name: bytes) -> int | None:
        """Like `_find_damage`, for a payload that is in the index or in a pack."""
        place = None
        with self._reading(device), self._devices[device].index.snapshot() as snapshot:
            if (value := snapshot.get("inline", name)) is not None:
                return None if has_valid_checksum(name, value) else 0
            with suppress(DamagedError):
                place = find_place(snapshot, name)
        return (
            0
            if place is None
            else self._find_damage(device, name, place.size_bytes, place.checksum)
        )

    def _is_fragment_whole(self, device: int, fragment: Fragment) -> bool:
        if fragment.is_damaged or device not in self._devices:
            return device in self._others and not fragment.is_damaged
        size_bytes = fragment.layout.archive_bytes
        damaged = self._find_damage(device, fragment.file_name, size_bytes, fragment.checksum)
        if damaged is None:
            return True
        self._damages.append((device, MarkFragmentDamaged(*fragment[1:5], damaged)))
        return False

    def _find_damage(
        self, device: int, name: bytes, size_bytes: int, checksum: bytes
    ) -> int | None:
        """Return the number of a file's first damaged block, or None if the file is undamaged."""
        block = 0
        try:
            reader = self._devices[device].payloads.open(name, size_bytes, checksum)
            try:
                if self._reads_payloads:
                    for block in range(0, -(-size_bytes // BLOCK_SIZE_BYTES), PIECE_BLOCKS):
                        reader.read_blocks(self._buffer, block)
                    self._findings.payload_bytes += size_bytes
            finally:
                reader.close()
        except (FileNotFoundError, PayloadDamagedError, DiskError) as error:
            if isinstance(error.__cause__, IndexFailedError):  # the index locates payloads
                self._drop(device, f"its index failed: {error.__cause__}")
            return block
        return None

    # Containers and accounts

    def _count_collections(self, table: str, number: int) -> list[_Tally]:
        """Count, for each collection, how many devices have the same record and the same rows."""
        kind = Collections.ACCOUNTS if table == "accounts" else Collections.CONTAINERS
        found = self._each(lambda _, snapshot: dict(_collections(snapshot, table, number)))
        for device, held in self._each_other(lambda one: one.collections(kind, number)).items():
            found[device] = {key: _hash(key, *one) for key, one in held.items()}
        wanted = self._placement.copies_of_collections(kind)[number]
        tallies = []
        for key in {key for held in found.values() for key in held}:
            alike = Counter(held[key] for held in found.values() if key in held)
            tallies.append(_Tally(max(0, wanted - max(alike.values()))))
        return tallies


def _start(number: int) -> bytes:
    return (number << (16 - _RANGE_BITS)).to_bytes(2)


def _range(name_hash: bytes) -> int:
    return int.from_bytes(name_hash[:2]) >> (16 - _RANGE_BITS)


def _entries(snapshot: Snapshot, table: str, start: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yield the entries of a range that have valid checksums; the others count as lost."""
    prefix, number = start[:-2], _range(start[-2:])
    for key, value in snapshot.scan(table, start):
        if not has_valid_checksum(key, value):
            continue
        if not key.startswith(prefix) or _range(key[len(prefix) :]) != number:
            return
        yield key, value


def _records(snapshot: Snapshot, start: bytes) -> Iterator[tuple[bytes, ObjectRecord]]:
    for key, value in _entries(snapshot, TABLE, start):
        record = decode_entry(key, unpack(TABLE, key, value))
        if record is not None:
            yield key[:PREFIX_SIZE_BYTES], record


def _fragments(snapshot: Snapshot, start: bytes) -> Iterator[Fragment]:
    for key, value in _entries(snapshot, FRAGMENTS, start):
        yield fragment_of(key, value)


def _collections(snapshot: Snapshot, table: str, number: int) -> Iterator[tuple[bytes, bytes]]:
    """Yield the key of each collection, with a hash of its record and its current rows."""
    for key, _ in _entries(snapshot, table, _start(number)):
        record = (read_account if table == "accounts" else read_container)(snapshot, key)
        if record is None:
            continue
        own = [record.id]
        if not isinstance(record, AccountRecord):
            own.append(versions_id(record.id))
        rows = [scan_rows(snapshot, owner_id, b"") for owner_id in own if has_current_rows(record)]
        try:
            yield key, _hash(key, record, rows)
        except DamagedError:
            continue


def _hash(
    key: bytes,
    record: ContainerRecord | AccountRecord,
    collections: Sequence[Iterable[tuple[bytes, Row]]],
) -> bytes:
    total = blake3(pack(key, record))
    for rows in collections:
        for name, row in rows:
            total.update(pack(name, row))
    return total.digest()
