"""Fragments of erasure coded payloads: how they are cut, and what a device knows of its own.

A payload is cut into segments of about 1 MiB. Each segment is cut into k pieces of whole 64 KiB
blocks. The pieces of the last segment are only as long as its bytes require, padded with zeros.
Fragment j consists of piece j of every segment, one after the other. Fragments from number k on
hold the parity of the same places. Each fragment is stored in a file, its archive, which is a
payload file named by write id and number. So its blocks are verified like all others, and any k
fragments restore the payload.

A record has a map of its fragments in its system metadata. The map is the same on all voters, and
says which device took which fragment when the object was written. Only the devices know where the
fragments are now.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from storage.model.blocks import BLOCK_SIZE_BYTES
from storage.model.checksum import DamagedError, pack, unpack, unpack_body
from storage.model.index import Snapshot, lookup, walk
from storage.model.object import (
    FRAGMENTS,
    POLICY_SIZE_BYTES,
    PREFIX_SIZE_BYTES,
    ObjectRecord,
)
from storage.model.timestamp import TIMESTAMP_SIZE_BYTES

TABLE: Final = "fragments"
DEBTS_TABLE: Final = "fragment_debts"
FRAGMENT_VERSION: Final = 1
SEGMENT_SIZE_BYTES: Final = 1024 * 1024
FILE_NAME_SIZE_BYTES: Final = TIMESTAMP_SIZE_BYTES + 1
REPLACED: Final = b"gone"
"""The prefix of a debt's stamp if the device's record of the write was replaced."""
_MISSING = "-"


def piece_size_bytes(data_count: int) -> int:
    """Return the size of a piece: whole blocks, such that k pieces are about one segment."""
    blocks = -(-SEGMENT_SIZE_BYTES // (data_count * BLOCK_SIZE_BYTES))
    return blocks * BLOCK_SIZE_BYTES


class Layout(NamedTuple):
    """How the bytes of a payload are distributed over its fragments.

    Attributes:
        data_count: k.
        parity_count: m.
        piece_bytes: size of the pieces, except those of the last segment.
        size_bytes: the size of the payload; at least 1.
    """

    data_count: int
    parity_count: int
    piece_bytes: int
    size_bytes: int

    @property
    def fragment_count(self) -> int:
        """The number of fragments."""
        return self.data_count + self.parity_count

    @property
    def segment_bytes(self) -> int:
        """How many bytes of the payload a segment holds, except the last one."""
        return self.data_count * self.piece_bytes

    @property
    def segments(self) -> int:
        """The number of segments."""
        return -(-self.size_bytes // self.segment_bytes)

    @property
    def archive_bytes(self) -> int:
        """The size of each fragment."""
        last = self.segments - 1
        return last * self.piece_bytes + self.piece_bytes_of(last)

    def piece_bytes_of(self, segment: int) -> int:
        """Return the size of the pieces of a segment."""
        if segment < self.segments - 1:
            return self.piece_bytes
        return -(-(self.size_bytes - segment * self.segment_bytes) // self.data_count)


class FragmentMap(NamedTuple):
    """The map of fragments in a record.

    Attributes:
        data_count: k.
        parity_count: m.
        piece_bytes: see `Layout`.
        devices: by number of the fragment, the device that took it; None if none did in time.
    """

    data_count: int
    parity_count: int
    piece_bytes: int
    devices: tuple[int | None, ...]

    @property
    def is_whole(self) -> bool:
        """Whether devices took all fragments."""
        return None not in self.devices

    def layout(self, size_bytes: int) -> Layout:
        """Return the layout of a payload of this size."""
        return Layout(self.data_count, self.parity_count, self.piece_bytes, size_bytes)

    def text(self) -> str:
        """Return the form that a record has: `4+2 262144 0,1,2,-,4,5`."""
        devices = (_MISSING if one is None else str(one) for one in self.devices)
        return f"{self.data_count}+{self.parity_count} {self.piece_bytes} {','.join(devices)}"

    @classmethod
    def parse(cls, text: str) -> FragmentMap:
        """Return the map from its form in a record.

        Raises:
            ValueError: the text is not such a map.
        """
        shape, piece_bytes, devices = text.split(" ")
        data_count, parity_count = map(int, shape.split("+"))
        taken = tuple(None if one == _MISSING else int(one) for one in devices.split(","))
        if len(taken) != data_count + parity_count or int(piece_bytes) < 1:
            raise ValueError(f"{text!r} is no map of fragments")
        return cls(data_count, parity_count, int(piece_bytes), taken)


def map_of(record: ObjectRecord) -> FragmentMap | None:
    """Return the fragment map of a record; None if its payload is not erasure coded."""
    text = record.system.get(FRAGMENTS)
    return None if text is None else FragmentMap.parse(text)


class Fragment(NamedTuple):
    """What a device knows of a fragment that it holds.

    Attributes:
        policy: storage policy.
        name_hash: the hash of account, container and object.
        write_id: the id of the write that the fragment belongs to.
        number: 0 to k - 1 for data, k to k + m - 1 for parity.
        data_count: k.
        parity_count: m.
        piece_bytes: see `Layout`.
        size_bytes: the size of the whole payload.
        identity: BLAKE3 of the archive, from older versions only. No version reads it.
        is_damaged: whether the archive failed its check and is in quarantine.
    """

    version: int
    policy: int
    name_hash: bytes
    write_id: bytes
    number: int
    data_count: int
    parity_count: int
    piece_bytes: int
    size_bytes: int
    checksum: bytes = b""
    identity: bytes = b""
    is_damaged: bool = False

    @property
    def prefix(self) -> bytes:
        """The prefix of the keys of its object's records."""
        return self.policy.to_bytes(POLICY_SIZE_BYTES) + self.name_hash

    @property
    def key(self) -> bytes:
        """Its key in the index."""
        return fragment_key(self.prefix, self.write_id, self.number)

    @property
    def layout(self) -> Layout:
        """The layout of the payload."""
        return Layout(self.data_count, self.parity_count, self.piece_bytes, self.size_bytes)

    @property
    def file_name(self) -> bytes:
        """The name of its archive's file."""
        return file_name(self.write_id, self.number)


class FragmentDebt(NamedTuple):
    """A write whose fragments must be checked: whether they are complete, or have to be removed.

    Attributes:
        key: prefix and write id.
        stamp: distinguishes a new reason to check the write from an earlier one.
        created: timestamp of the write's record; empty if the device had none.
        is_null: whether that record was a null version.
        devices: the devices that may have fragments, besides those of the ring.
    """

    key: bytes
    stamp: bytes
    created: bytes
    is_null: bool
    devices: tuple[int, ...]

    @property
    def is_of_replaced(self) -> bool:
        """Whether the device had the write's record, and then replaced it by another."""
        return self.stamp.startswith(REPLACED)

    @property
    def policy(self) -> int:
        """Storage policy."""
        return int.from_bytes(self.key[:POLICY_SIZE_BYTES])

    @property
    def name_hash(self) -> bytes:
        """The hash of account, container and object."""
        return self.key[POLICY_SIZE_BYTES:PREFIX_SIZE_BYTES]

    @property
    def prefix(self) -> bytes:
        """The prefix of the keys of its object's records."""
        return self.key[:PREFIX_SIZE_BYTES]

    @property
    def write_id(self) -> bytes:
        """The id of the write."""
        return self.key[PREFIX_SIZE_BYTES:]


def fragment_key(prefix: bytes, write_id: bytes, number: int) -> bytes:
    """Return the key of a fragment; fragments of one write are neighbours."""
    return prefix + write_id + bytes([number])


def file_name(write_id: bytes, number: int) -> bytes:
    """Return the name of the file with a fragment's archive."""
    return write_id + bytes([number])


def encode_fragment(fragment: Fragment) -> bytes:
    """Return the stored form of a fragment."""
    return pack(fragment.key, fragment)


def fragment_of(key: bytes, value: bytes) -> Fragment:
    """Return the fragment from an entry of the table.

    Raises:
        DamagedError: the entry failed its check.
    """
    return _decode(key, unpack(TABLE, key, value))


def read_fragment(snapshot: Snapshot, key: bytes) -> Fragment | None:
    """Return a fragment, or None if there is none.

    Raises:
        DamagedError: the entry, or the proof that there is none, failed its check.
    """
    body = lookup(snapshot, TABLE, key)
    return None if body is None else _decode(key, unpack_body(body))


def read_fragments(snapshot: Snapshot, prefix: bytes, write_id: bytes) -> list[Fragment]:
    """Return the fragments of a write that this device has.

    Raises:
        DamagedError: an entry, or the proof that there are no others, failed its check.
    """
    start = prefix + write_id
    return [_decode(key, unpack_body(body)) for key, body in walk(snapshot, TABLE, start, start)]


def scan_fragments(
    snapshot: Snapshot, policy: int, start: bytes, stop: bytes
) -> Iterator[Fragment]:
    """Walk the fragments of a policy in the order of their keys.

    Args:
        snapshot: to read.
        policy: storage policy.
        start: a key, or a prefix of one.
        stop: the walk ends before this key; empty for no end.

    Raises:
        DamagedError: an entry, or the proof that there are no others, failed its check.
    """
    whole = policy.to_bytes(POLICY_SIZE_BYTES)
    for key, body in walk(snapshot, TABLE, max(start, whole), whole):
        if stop and key >= stop:
            return
        yield _decode(key, unpack_body(body))


def read_debts(snapshot: Snapshot, start: bytes, limit: int) -> list[FragmentDebt]:
    """Return debts, starting at a key.

    Raises:
        DamagedError: an entry, or the proof that there are no others, failed its check.
    """
    debts: list[FragmentDebt] = []
    for key, body in walk(snapshot, DEBTS_TABLE, start, b""):
        if len(debts) >= limit:
            break
        stamp, created, is_null, devices = unpack_body(body)
        debts.append(FragmentDebt(key, stamp, created, is_null, tuple(devices)))
    return debts


def encode_debt(debt: FragmentDebt) -> bytes:
    """Return the stored form of a debt."""
    return pack(debt.key, debt[1:])


def _decode(key: bytes, fields: list[Any]) -> Fragment:
    if fields[0] != FRAGMENT_VERSION:
        raise DamagedError(TABLE, key, f"fragment version {fields[0]} is unknown")
    return Fragment(*fields)
