"""A device's part of the ledger: how durable its data is, range by range.

The table `ledger` holds, in addition to the sums in `storage.model.sums`,

    "proof" ‖ ring                          when each range was last read and verified, or that an
                                            index entry in it was found damaged
    "damaged" ‖ policy ‖ hash ‖ write id    a record whose payload is missing or damaged
    "listing-audit"                         the checkpoint of `storage.auditor.listing_audit`
    "accepted-loss-1"                       a timestamp; see `storage.replicator.losses`

So undamaged objects need no entries. The key of a ring is the policy's number for objects, and the
ring's name for all others.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from functools import lru_cache
from itertools import islice
from typing import Any, NamedTuple

import msgpack
import xxhash

from storage.device.comparison import NAMES_MAX, in_range, leading_bytes, range_of
from storage.device.pack_index import read_totals
from storage.model.checksum import has_valid_checksum, unpack, unpack_body
from storage.model.index import Snapshot, lookup, walk
from storage.model.object import (
    DAMAGES,
    POLICY_SIZE_BYTES,
    PREFIX_SIZE_BYTES,
)
from storage.model.object import TABLE as OBJECTS
from storage.model.sums import (
    NO_SUM,
    RANGES,
    SUBRANGES,
    position_of,
    ring_key,
    subrange_of,
    walk_sums,
)
from storage.model.timestamp import ZERO
from storage.model.versions import decode_entry

TABLE = "ledger"
PROOFS = b"proof"
LISTING_AUDIT = b"listing-audit"
ACCEPTED_LOSS = b"accepted-loss-1"
PACKS = b"packs"
"""The key of the ring under which the audit of packs stores its dates."""
UNSOUND = 1
"""Stored instead of a time: the range was read, and index entries in it are damaged."""
_DATE_SIZE_BYTES = 4
_FIELDS = {b"": "records", b"c": "coded", b"f": "held"}


class RangeState(NamedTuple):
    """The state of one range. Sums are in the form of `storage.model.sums`; empty for none.

    Attributes:
        records: sum of the records; for containers and accounts, including their rows.
        coded: sum of the writes whose payload is in fragments.
        held: sum of the writes of which the device has a fragment.
        damaged: number of records whose payload is missing or damaged; damaged index entries in the
            range count as one more.
        proven_s: when the whole range was last read and verified; 0 for never.
    """

    number: int
    records: bytes = b""
    coded: bytes = b""
    held: bytes = b""
    damaged: int = 0
    proven_s: int = 0


class Mark(NamedTuple):
    """What a device has of one version of a name.

    Attributes:
        name_hash: the hash of account, container and object.
        version_id: as in the record.
        payload_id: identifies the write and its payload.
        changed: timestamp of the last change.
        state: see `storage.model.object.State`.
        where: the kind of place where the payload is.
    """

    name_hash: bytes
    version_id: bytes
    payload_id: bytes
    changed: bytes
    state: int
    where: int


class States(NamedTuple):
    """The states of all ranges of a ring.

    Attributes:
        digest: hash of the states; equal states have equal digests.
        states: the states of the ranges in which the device ever had anything; empty if the caller
            knows them.
    """

    digest: bytes
    states: list[RangeState]


class MarkPage(NamedTuple):
    """A page of marks in the order of their keys.

    Attributes:
        next: where the next page begins; empty if there is none.
    """

    marks: list[Mark]
    next: bytes


class Damage(NamedTuple):
    """A record whose payload is missing or damaged on a device."""

    key: bytes
    version_id: bytes

    @property
    def policy(self) -> int:
        """Storage policy."""
        return int.from_bytes(self.key[len(DAMAGES) :][:POLICY_SIZE_BYTES])

    @property
    def name_hash(self) -> bytes:
        """The hash of account, container and object."""
        return self.key[len(DAMAGES) + POLICY_SIZE_BYTES :][: PREFIX_SIZE_BYTES - POLICY_SIZE_BYTES]


def range_states(
    snapshot: Snapshot, ring: bytes, known: bytes = b"", *, is_split: bool = False
) -> States:
    """Return the states of all ranges of a ring in which the device ever had anything.

    Args:
        snapshot: to read.
        ring: key of the ring.
        known: digest of an earlier answer, whose states need not be returned again.
        is_split: return the states of subranges.

    Raises:
        DamagedError: an entry failed its check.
    """
    found: dict[int, dict[str, Any]] = {}
    first, number_of = (SUBRANGES, subrange_of) if is_split else (0, range_of)
    for kind, number, stored in walk_sums(snapshot, ring, first):
        if stored != NO_SUM:
            found.setdefault(number, {})[_FIELDS[kind]] = stored
    for key, _ in walk(snapshot, TABLE, DAMAGES + ring, DAMAGES + ring):
        fields = found.setdefault(number_of(key[len(DAMAGES) + len(ring) :]), {})
        fields["damaged"] = fields.get("damaged", 0) + 1
    proofs = _stored_proofs(snapshot, ring, RANGES)
    packs_s: Sequence[int] = ()  # the payloads of a range may be in any pack
    if len(ring) == POLICY_SIZE_BYTES and read_totals(snapshot).live_bytes:
        packs_s = _oldest_proof(_stored_proofs(snapshot, PACKS, RANGES))
    for number, fields in found.items():  # empty ranges are left out, even if found damaged
        (proven_s,) = struct.unpack_from(
            "<I", proofs, _DATE_SIZE_BYTES * position_of(number, RANGES)
        )
        if proven_s == UNSOUND:
            fields["damaged"] = fields.get("damaged", 0) + 1
        else:
            fields["proven_s"] = min([proven_s, *packs_s])
    states = [RangeState(number, **found[number]) for number in sorted(found)]
    digest = xxhash.xxh3_128_digest(msgpack.packb(states))
    return States(digest, [] if digest == known else states)


def read_proofs(snapshot: Snapshot, ring: bytes, count: int = RANGES) -> list[int]:
    """Return when each range of a ring was last read and verified, in seconds since 1970.

    Raises:
        DamagedError: the entry, or the proof that there is none, failed its check.
    """
    return list(_decode_proofs(_stored_proofs(snapshot, ring, count)))


def _stored_proofs(snapshot: Snapshot, ring: bytes, count: int) -> bytes:
    body = lookup(snapshot, TABLE, PROOFS + ring)
    return bytes(count * _DATE_SIZE_BYTES) if body is None else bytes(unpack_body(body))


def _decode_proofs(stored: bytes) -> tuple[int, ...]:
    return struct.unpack(f"<{len(stored) // _DATE_SIZE_BYTES}I", stored)


@lru_cache(maxsize=64)
def _oldest_proof(stored: bytes) -> Sequence[int]:
    """Return the oldest date, if there is one. Dates are read far more often than they change."""
    return tuple(sorted(set(_decode_proofs(stored)) - {UNSOUND})[:1])


def encode_proofs(dates: Sequence[int]) -> bytes:
    """Return the stored form of what `read_proofs` returns."""
    return struct.pack(f"<{len(dates)}I", *dates)


def marks_of_range(snapshot: Snapshot, policy: int, number: int, start: bytes) -> MarkPage:
    """Return the versions that the device has in a range, at most `NAMES_MAX`.

    Args:
        snapshot: to read.
        policy: storage policy.
        start: the `next` of the previous page; empty for the first page.
    """
    leading = ring_key(policy)
    marks: list[Mark] = []
    for key, value in snapshot.scan(OBJECTS, start or leading + leading_bytes(number)):
        if not has_valid_checksum(key, value):
            continue  # a damaged entry does not count as a copy
        if key[:POLICY_SIZE_BYTES] != ring_key(policy) or not in_range(
            key[POLICY_SIZE_BYTES:], number
        ):
            break
        if len(marks) == NAMES_MAX:
            return MarkPage(marks, key)
        record = decode_entry(key, unpack(OBJECTS, key, value))
        if record is not None:
            marks.append(
                Mark(
                    key[POLICY_SIZE_BYTES:PREFIX_SIZE_BYTES],
                    record.version_id,
                    record.payload_id,
                    record.changed,
                    record.state,
                    record.location.where,
                )
            )
    return MarkPage(marks, b"")


def damages(snapshot: Snapshot, after: bytes, limit: int) -> list[Damage]:
    """Return records whose payload is missing or damaged on the device, after a given key.

    Raises:
        DamagedError: an entry failed its check.
    """
    start = after + b"\0" if after else DAMAGES
    found = islice(walk(snapshot, TABLE, start, DAMAGES), limit)
    return [Damage(key, unpack_body(body)) for key, body in found]


def read_accepted_loss(snapshot: Snapshot) -> bytes:
    """Return the timestamp until which the device may lack writes that it should have."""
    body = lookup(snapshot, TABLE, ACCEPTED_LOSS)
    return ZERO if body is None else bytes(unpack_body(body))
