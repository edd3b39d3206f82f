"""All that a device answers from its index: `await replica.read(reads.NEWEST, prefix)`.

A read is a function of a snapshot, and one entry here. That serves devices near and far.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from itertools import islice
from typing import Any, Final, Generic, NamedTuple, TypeVar, TypeVarTuple

from atoll.world import DiskError
from storage.container.bans import BanPage, read_bans
from storage.container.shards import SourcePage, Survey, continue_survey, read_source_page
from storage.container.stretch import RowStretch, read_row_stretch
from storage.device.change_log import LogPage, read_log
from storage.device.comparison import (
    CollectionDigest,
    Copy,
    NameDigest,
    bundle,
    collections_after,
    names_of_ranges,
    range_digests,
    shared_digests,
)
from storage.device.container_names import NamePage, names_in
from storage.device.events import OwedEvent, read_events
from storage.device.ledger import (
    Damage,
    Mark,
    MarkPage,
    RangeState,
    States,
    damages,
    marks_of_range,
    range_states,
    read_accepted_loss,
)
from storage.device.packed_snapshot import read_inline
from storage.model.account import AccountRecord, account_names, read_account
from storage.model.checksum import DamagedError, unpack_body
from storage.model.container import ContainerRecord, read_container
from storage.model.due import Due, read_due
from storage.model.event import Event
from storage.model.fragments import (
    Fragment,
    FragmentDebt,
    read_debts,
    read_fragments,
    scan_fragments,
)
from storage.model.index import Snapshot, lookup, walk
from storage.model.listing import Entry, Query, Source, list_rows
from storage.model.object import (
    POLICY_SIZE_BYTES,
    PREFIX_SIZE_BYTES,
    TABLE,
    Location,
    ObjectRecord,
    Where,
)
from storage.model.paging import PageRequest, Run, count_ranges, read_page
from storage.model.refunds import Refund, read_refunds
from storage.model.row import Counters, Row, decode_counters, read_row, scan_rows, scan_rows_back
from storage.model.shards import is_plain
from storage.model.sites import Subject
from storage.model.sparse_rows import SparseSnapshot
from storage.model.sums import read_subrange_cursor
from storage.model.trash import TrashEntry, entries_after, entries_of_name, entries_of_write
from storage.model.version_rows import VersionEntry, VersionQuery, list_versions, versions_id
from storage.model.versions import (
    Sight,
    Standing,
    decode_entry,
    find_version,
    find_version_or_trash,
    newest,
    read_records,
    read_sight,
    read_standing,
)
from storage.object.stretch import Agreed, Stretch, read_stretch
from storage.replica.decoding import Decode, both, many, maybe, named, plain

Answer = TypeVar("Answer")
Arguments = TypeVarTuple("Arguments")


class Read(Generic[Answer, *Arguments]):
    """A question to a device.

    Args:
        name: in calls between nodes, so it never changes.
        function: answers it.
        arguments: decode each argument that came from another node.
        answer: decodes the answer of another node.
        is_vote: whether the answer counts in a quorum; a device must be filled to give it.
        reads_ahead: whether its callers go on to read the whole index.
        is_optional: whether only nodes that announce its name as a feature answer it.
    """

    def __init__(
        self,
        name: str,
        function: Callable[[Snapshot, *Arguments], Answer],
        arguments: tuple[Decode, ...],
        answer: Decode,
        *,
        is_vote: bool = True,
        reads_ahead: bool = False,
        is_optional: bool = False,
    ) -> None:
        self.name = name
        self.function = function
        self.arguments = arguments
        self.answer = answer
        self.is_vote = is_vote
        self.reads_ahead = reads_ahead
        self.is_optional = is_optional
        BY_NAME[name] = self


BY_NAME: Final[dict[str, Any]] = {}
"""Every `Read`."""


class Debt(NamedTuple):
    """A report that a device owes to an account: what a container holds now.

    Attributes:
        stamp: the stamp of the entry when it was read.
        account: name of the account.
        container: name of the container.
    """

    key: bytes
    stamp: bytes
    account: str
    container: str


class CodedPage(NamedTuple):
    """A page of records whose payloads are in fragments.

    Attributes:
        records: each with the prefix of its name.
        next: where the next page begins; empty if there is none.
    """

    records: list[tuple[bytes, ObjectRecord]]
    next: bytes


def _source(snapshot: Snapshot, owner_id: bytes) -> Source:
    return Source(
        lambda start: scan_rows(snapshot, owner_id, start),
        lambda end: scan_rows_back(snapshot, owner_id, end),
    )


def _entries(snapshot: Snapshot, owner_id: bytes, query: Query) -> list[Entry]:
    return list_rows(_source(SparseSnapshot(snapshot), owner_id), query)


def _unsharded_entries(
    snapshot: Snapshot, name_hash: bytes, owner_id: bytes, query: Query
) -> list[Entry] | None:
    record = read_container(snapshot, name_hash)
    if record is None or not record.alive or record.id != owner_id or not is_plain(record):
        return None
    return _entries(snapshot, owner_id, query)


def _version_entries(
    snapshot: Snapshot, owner_id: bytes, query: VersionQuery, marked: bytes | None
) -> list[VersionEntry]:
    snapshot = SparseSnapshot(snapshot)
    versions = _source(snapshot, versions_id(owner_id))
    return list_versions(_source(snapshot, owner_id), versions, query, marked)


def _page(snapshot: Snapshot, owner_id: bytes, request: PageRequest) -> list[Run]:
    return read_page(_source(snapshot, owner_id), request)


def _ranges(
    snapshot: Snapshot, owner_id: bytes, start: bytes, stops: Sequence[bytes] | None
) -> list[tuple[bytes, Counters]]:
    return count_ranges(_source(snapshot, owner_id), start, stops)


def _sparse_page(snapshot: Snapshot, owner_id: bytes, request: PageRequest) -> list[Run]:
    return _page(SparseSnapshot(snapshot), owner_id, request)


def _sparse_ranges(
    snapshot: Snapshot, owner_id: bytes, start: bytes, stops: Sequence[bytes] | None
) -> list[tuple[bytes, Counters]]:
    return count_ranges(_source(SparseSnapshot(snapshot), owner_id), start, stops, is_sparse=True)


def _row(snapshot: Snapshot, owner_id: bytes, name: str) -> Row | None:
    return read_row(snapshot, owner_id, name.encode())


def _counters(snapshot: Snapshot, owner_id: bytes) -> Counters:
    body = lookup(snapshot, "counters", owner_id)
    if body is None:
        raise DamagedError("counters", owner_id, "a collection has no counters")
    return decode_counters(unpack_body(body))


def _all_counters(snapshot: Snapshot, owner_ids: Sequence[bytes]) -> list[Counters]:
    return [_counters(snapshot, owner_id) for owner_id in owner_ids]


def _standing_with_payload(snapshot: Snapshot, prefix: bytes) -> tuple[Standing, bytes | None]:
    standing = read_standing(snapshot, prefix)
    record = standing.head
    if record is None or record.location.where != Where.INLINE:
        return standing, None
    try:
        return standing, read_inline(snapshot, record.payload_id)
    except (DamagedError, DiskError):
        return standing, None  # the caller opens the payload, finds the damage and reports it


def _standings(
    snapshot: Snapshot, prefixes: Sequence[bytes], payload_bytes: int
) -> list[tuple[Standing, bytes | None]]:
    answers: list[tuple[Standing, bytes | None]] = []
    for prefix in prefixes:
        if payload_bytes > 0:
            answers.append(_standing_with_payload(snapshot, prefix))
            payload_bytes -= len(answers[-1][1] or b"")
        else:
            answers.append((read_standing(snapshot, prefix), None))
    return answers


def _due(snapshot: Snapshot, now_s: int, limit: int) -> list[Due]:
    return list(read_due(snapshot, now_s, limit))


def _due_from(snapshot: Snapshot, now_s: int, limit: int, start: bytes) -> list[Due]:
    return list(read_due(snapshot, now_s, limit, start))


def _debts(snapshot: Snapshot, account_hash: bytes, limit: int) -> list[Debt]:
    debts: list[Debt] = []
    for key, body in walk(snapshot, "outbox", account_hash, account_hash):
        if len(debts) >= limit:
            break
        debts.append(Debt(key, *unpack_body(body)))
    return debts


def _fragment_page(
    snapshot: Snapshot, policy: int, start: bytes, stop: bytes, limit: int
) -> list[Fragment]:
    return list(islice(scan_fragments(snapshot, policy, start, stop), limit))


def _coded_page(snapshot: Snapshot, policy: int, start: bytes, limit: int) -> CodedPage:
    prefix = policy.to_bytes(POLICY_SIZE_BYTES)
    records: list[tuple[bytes, ObjectRecord]] = []
    for seen, (key, body) in enumerate(walk(snapshot, TABLE, max(start, prefix), prefix)):
        if seen == limit:
            return CodedPage(records, key)
        record = decode_entry(key, unpack_body(body))
        if record is not None and record.is_visible and record.location.where == Where.FRAGMENTS:
            records.append((key[:PREFIX_SIZE_BYTES], record))
    return CodedPage(records, b"")


OBJECT = named(ObjectRecord, location=named(Location))
_MAYBE_OBJECT = maybe(OBJECT)
_STANDING = named(Standing, head=_MAYBE_OBJECT)
_ROW = named(Row)
_FRAGMENTS = many(named(Fragment))

NEWEST = Read("newest", newest, (plain,), _MAYBE_OBJECT)
"""The newest visible version of a name."""

STANDING: Read[Standing, bytes] = Read("standing", read_standing, (plain,), _STANDING)
"""The state of a name, on which replicas must agree before it may be used."""

STANDING_WITH_PAYLOAD = Read(
    "standing_with_payload", _standing_with_payload, (plain,), both(_STANDING, plain)
)
"""What `STANDING` tells, and the newest version's payload if that costs nothing."""

STANDINGS = Read(
    "standings", _standings, (plain, plain), many(both(_STANDING, plain)), is_optional=True
)
"""`STANDING_WITH_PAYLOAD` of several names.

Args:
    prefixes: of the names.
    payload_bytes: once the answer has this many bytes of payloads, further ones are omitted.
"""

VERSION = Read("version", find_version, (plain, plain), _MAYBE_OBJECT)
"""A version of a name, even if it is a tombstone."""

VERSION_OR_TRASH = Read(
    "version_or_trash", find_version_or_trash, (plain, plain), both(_MAYBE_OBJECT, plain)
)
"""`VERSION`, and whether that version may be in the trash. It needs the feature `trash`."""

SIGHT = Read(
    "sight",
    read_sight,
    (plain, plain),
    named(
        Sight,
        standing=_STANDING,
        null=_MAYBE_OBJECT,
        version=_MAYBE_OBJECT,
        following=_MAYBE_OBJECT,
    ),
)
"""What a writer has to know of a name with versions."""

RECORDS = Read("records", read_records, (plain,), many(OBJECT))
"""All records of a name, with tombstones. The expensive way to compare replicas."""

CONTAINER = Read("container", read_container, (plain,), maybe(named(ContainerRecord)))
"""A container's record, even if it is deleted."""

BANS = Read("bans", read_bans, (plain,), named(BanPage), is_vote=False, is_optional=True)
"""One page of the containers whose new rows the device refuses."""

ACCEPTED_LOSS = Read("loss", read_accepted_loss, (), plain, is_vote=False, is_optional=True)
"""See `storage.replicator.losses`."""

ACCOUNT = Read("account", read_account, (plain,), maybe(named(AccountRecord)))
"""An account's record, even if it is deleted."""

COUNTERS = Read("counters", _counters, (plain,), named(Counters))
"""The counters of a container or account."""

ALL_COUNTERS = Read("all_counters", _all_counters, (plain,), many(named(Counters)))
"""The counters of several shards."""

ROW = Read("row", _row, (plain, plain), maybe(_ROW))
"""One listing row, even if it is deleted."""

DUE = Read("due", _due, (plain, plain), many(named(Due)), is_vote=False)
"""The entries that are due by now, oldest first."""

DUE_FROM = Read("due_from", _due_from, (plain, plain, plain), many(named(Due)), is_vote=False)
"""Only for a node's own devices: 0.3.0 does not answer it."""

REFUNDS = Read("refunds", read_refunds, (plain, plain, plain), many(named(Refund)), is_vote=False)

ENTRIES = Read("entries", _entries, (plain, named(Query)), many(named(Entry, row=maybe(_ROW))))
"""A page of a listing, from this replica's rows."""

UNSHARDED_ENTRIES = Read(
    "unsharded_entries",
    _unsharded_entries,
    (plain, *ENTRIES.arguments),
    maybe(ENTRIES.answer),
    is_optional=True,
)
"""`ENTRIES` of a container; None if it is deleted, or has begun to split."""

VERSION_ENTRIES = Read(
    "version_entries",
    _version_entries,
    (plain, named(VersionQuery), plain),
    many(named(VersionEntry, row=maybe(_ROW))),
)
"""A page of a listing of versions, from this replica's rows.

Args:
    owner_id: of the container.
    query: what to list.
    marked: see `storage.model.version_rows.list_versions`.
"""

PAGE = Read(
    "page",
    _page,
    (plain, named(PageRequest)),
    many(named(Run, rows=many(both(plain, _ROW)))),
    is_vote=False,
)
"""Rows of a container or account, including deleted ones."""

RANGES = Read(
    "ranges", _ranges, (plain, plain, plain), many(both(plain, named(Counters))), is_vote=False
)
"""The counts of rows, range by range; see `storage.model.paging.count_ranges`."""

SPARSE_PAGE = Read(
    "sparse_page", _sparse_page, PAGE.arguments, PAGE.answer, is_vote=False, is_optional=True
)
"""`PAGE` without most deleted rows; see `storage.model.sparse_rows`."""

SPARSE_RANGES = Read(
    "sparse_ranges",
    _sparse_ranges,
    RANGES.arguments,
    RANGES.answer,
    is_vote=False,
    is_optional=True,
)
"""`RANGES` of the living rows."""

SOURCE_PAGE = Read(
    "source_page",
    read_source_page,
    (plain, plain, plain),
    named(SourcePage, rows=many(both(plain, _ROW))),
)
"""Rows of a shard that is being replaced, with the timestamp of its record."""

SURVEY = Read("survey", continue_survey, (plain, named(Survey), plain), named(Survey))
"""The next step of a search for the boundaries of new shards."""

SHARED_DIGESTS = Read(
    "shared_digests", shared_digests, (many(both(plain, plain)),), many(plain), is_vote=False
)
"""One digest for each share; see `storage.device.comparison`.

A device that waits to be filled returns no digests.
"""

RANGE_DIGESTS = Read("range_digests", range_digests, (plain, plain), plain, is_vote=False)
"""The digest of each range that has records."""

RANGE_STATES: Read[States, bytes, bytes] = Read(
    "range_states",
    range_states,
    (plain, plain),
    named(States, states=many(named(RangeState))),
    is_vote=False,
)
"""The state of each range; see `storage.device.ledger`.

Args:
    ring: key of the ring.
    known: digest of an earlier answer, whose states need not be sent again; empty for none.
"""

SUBRANGE_STATES: Read[States, bytes, bytes] = Read(
    "subrange_states",
    partial(range_states, is_split=True),
    RANGE_STATES.arguments,
    RANGE_STATES.answer,
    is_vote=False,
)
"""`RANGE_STATES` for a ring that was split."""

SUBRANGE_CURSOR = Read("subrange_cursor", read_subrange_cursor, (plain,), plain, is_vote=False)
"""The hash below which the device has summed a ring's subranges."""

MARKS = Read(
    "marks",
    marks_of_range,
    (plain, plain, plain),
    named(MarkPage, marks=many(named(Mark))),
    is_vote=False,
)
"""One page of the versions that the device has in a range.

Args:
    policy: storage policy.
    number: of the range.
    start: the `next` of the previous page; empty for the first page.
"""

DAMAGES = Read("damages", damages, (plain, plain), many(named(Damage)), is_vote=False)
"""Records whose payload is missing or damaged on the device, after a given key."""

NAMES_OF_RANGES = Read(
    "names_of_ranges",
    names_of_ranges,
    (plain, plain, plain),
    many(named(NameDigest)),
    is_vote=False,
)
"""One page of the names in several ranges."""

NAMES_IN = Read("names_in", names_in, (plain, plain, plain, plain), named(NamePage), is_vote=False)
"""One page of the names of a container of which the device has records."""

BUNDLE = Read(
    "bundle", bundle, (plain, list), both(plain, many(named(Copy, record=OBJECT))), is_vote=False
)
"""The records of names, with their small payloads."""

STRETCH = Read(
    "stretch",
    read_stretch,
    (plain, many(named(Agreed)), plain, plain),
    named(Stretch),
    is_vote=False,
    reads_ahead=True,
)
"""The names of ranges on which a majority agrees, in their stored form."""

ROW_STRETCH = Read(
    "row_stretch", read_row_stretch, (plain, plain, plain), named(RowStretch), is_vote=False
)
"""The rows of a container between two names, in their stored form."""

COLLECTIONS = Read(
    "collections",
    collections_after,
    (plain, plain, plain),
    many(named(CollectionDigest)),
    is_vote=False,
)
"""One page of the containers or accounts in several ranges."""

OWED = Read("owed", _debts, (plain, plain), many(named(Debt)), is_vote=False)
"""Reports that this device owes; an empty hash selects all accounts."""

EVENTS = Read(
    "events",
    read_events,
    (plain, plain),
    many(named(OwedEvent, event=maybe(named(Event)))),
    is_vote=False,
)
"""Events that must be delivered, in order, with numbers greater than `after`."""

CHANGES = Read(
    "changes", read_log, (plain, plain), named(LogPage, entries=many(both(plain, named(Subject))))
)
"""The changes for a standby site, after a key. Like the next, it needs the feature `sites`."""

ACCOUNT_NAMES = Read("account_names", account_names, (), many(plain))

FRAGMENTS = Read("fragments", read_fragments, (plain, plain), _FRAGMENTS, is_vote=False)
"""The fragments of a payload that the device has, including damaged ones."""

FRAGMENT_PAGE = Read(
    "fragment_page", _fragment_page, (plain, plain, plain, plain), _FRAGMENTS, is_vote=False
)
"""Fragments of a policy in the order of their keys.

Args:
    policy: storage policy.
    start: a key, or a prefix of one.
    stop: the page ends before this key; empty for no end.
    limit: maximum number of entries; if fewer are returned, there are no more.
"""

CODED_PAGE = Read(
    "coded_page",
    _coded_page,
    (plain, plain, plain),
    named(CodedPage, records=many(both(plain, OBJECT))),
)
"""Records of payloads in fragments, in the order of their keys.

Args:
    policy: storage policy.
    start: a key, or a prefix of one.
    limit: maximum number of entries to examine.
"""

FRAGMENT_DEBTS = Read("fragment_debts", read_debts, (plain, plain), many(named(FragmentDebt)))
"""Writes whose fragments must be checked, starting at a key."""

_TRASHED = many(named(TrashEntry, record=_MAYBE_OBJECT, fragment=maybe(named(Fragment))))
TRASH_PAGE = Read("trash_page", entries_after, (plain,), _TRASHED, is_vote=False)
TRASH_OF_NAME = Read("trash_of_name", entries_of_name, (plain, plain), _TRASHED, is_vote=False)
TRASH_OF_WRITE = Read("trash_of_write", entries_of_write, (plain,), _TRASHED, is_vote=False)
"""These three need the feature `trash`; see `storage.model.trash`."""

SCANS: Final[set[object]] = {
    RANGE_STATES.function, SUBRANGE_STATES.function, SHARED_DIGESTS.function,
    RANGE_DIGESTS.function, RANGES.function, STRETCH.function, ROW_STRETCH.function, BANS.function,
}  # fmt: skip
"""The functions of the reads that run through `storage.replica.scans`."""
