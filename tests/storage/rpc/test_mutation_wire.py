"""Mutations and answers on the wire: they come out as they went in, and their bytes are known."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import msgpack
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from storage.model import mutation, mutation_wire
from storage.model.account import AccountRecord
from storage.model.container import ContainerRecord
from storage.model.event import Event
from storage.model.fragments import Fragment
from storage.model.mutation import ACCEPTED, Mutation, Outcome, Status
from storage.model.mutation_wire import pack_group, pack_outcomes, unpack_group, unpack_outcomes
from storage.model.object import Location, ObjectRecord
from storage.model.row import Row
from tests.storage.storage_samples import ACCOUNT_HASH, CONTAINER_HASH, CONTAINER_ID, Samples, at

PROPERTY = settings(max_examples=200, deadline=None, derandomize=True)
TEXT = st.text(max_size=8)
BYTES = st.binary(max_size=16)
NUMBERS = st.integers(0, 2**63 - 1)
STRINGS = st.dictionaries(TEXT, TEXT, max_size=3)
METADATA = st.dictionaries(TEXT, st.tuples(TEXT, BYTES), max_size=3)
LOCATIONS = st.builds(Location, st.integers(0, 4), BYTES)
OBJECTS = st.builds(
    ObjectRecord, NUMBERS, TEXT, TEXT, TEXT, BYTES, BYTES, BYTES, BYTES, NUMBERS, NUMBERS, TEXT,
    TEXT, STRINGS, STRINGS, BYTES, st.booleans(), NUMBERS, LOCATIONS,
)  # fmt: skip
ROWS = st.builds(
    Row, BYTES, st.booleans(), NUMBERS, NUMBERS, TEXT, TEXT, NUMBERS, st.none() | STRINGS
)
CONTAINERS = st.builds(
    ContainerRecord, NUMBERS, TEXT, TEXT, BYTES, NUMBERS, BYTES, BYTES, BYTES, NUMBERS, METADATA
)
ACCOUNTS = st.builds(AccountRecord, NUMBERS, TEXT, BYTES, NUMBERS, BYTES, BYTES, BYTES, METADATA)
MAYBE = st.none() | BYTES
EVENTS = st.builds(
    Event, BYTES, TEXT, TEXT, TEXT, BYTES, TEXT, TEXT, NUMBERS, TEXT, TEXT, TEXT, TEXT
)

FRAGMENTS = st.builds(
    Fragment, NUMBERS, NUMBERS, BYTES, BYTES, NUMBERS, NUMBERS, NUMBERS, NUMBERS, NUMBERS, BYTES,
    BYTES, st.booleans(),
)  # fmt: skip

MUTATIONS: dict[type, st.SearchStrategy[Any]] = {
    mutation.PutObject: st.builds(
        mutation.PutObject, NUMBERS, BYTES, OBJECTS, BYTES, MAYBE, MAYBE, MAYBE, NUMBERS, BYTES
    ),
    mutation.AmendObject: st.builds(
        mutation.AmendObject, NUMBERS, BYTES, OBJECTS, BYTES, st.booleans(), NUMBERS, BYTES
    ),
    mutation.WithdrawObject: st.builds(mutation.WithdrawObject, NUMBERS, BYTES, BYTES, BYTES),
    mutation.MarkDamaged: st.builds(mutation.MarkDamaged, NUMBERS, BYTES, BYTES, NUMBERS),
    mutation.DiscardPayload: st.builds(mutation.DiscardPayload, NUMBERS, BYTES, BYTES),
    mutation.PutRow: st.builds(mutation.PutRow, BYTES, BYTES, BYTES, TEXT, ROWS, BYTES),
    mutation.PutContainer: st.builds(
        mutation.PutContainer, BYTES, BYTES, CONTAINERS, MAYBE, st.booleans(), BYTES
    ),
    mutation.DeleteContainer: st.builds(mutation.DeleteContainer, BYTES, BYTES, BYTES, BYTES),
    mutation.PutAccount: st.builds(mutation.PutAccount, BYTES, ACCOUNTS),
    mutation.ClearOutbox: st.builds(mutation.ClearOutbox, BYTES, BYTES),
    mutation.ClearDue: st.builds(mutation.ClearDue, BYTES),
    mutation.ForgetObject: st.builds(mutation.ForgetObject, NUMBERS, BYTES, BYTES, BYTES),
    mutation.ForgetRow: st.builds(mutation.ForgetRow, BYTES, BYTES, TEXT, BYTES),
    mutation.Prove: st.builds(mutation.Prove, BYTES, BYTES),
    mutation.WithdrawRow: st.builds(mutation.WithdrawRow, BYTES, BYTES, BYTES, TEXT, BYTES),
    mutation.OweEvent: st.builds(mutation.OweEvent, EVENTS),
    mutation.ClearEvents: st.builds(mutation.ClearEvents, st.lists(NUMBERS).map(tuple)),
    mutation.WithdrawEvent: st.builds(mutation.WithdrawEvent, BYTES),
    mutation.PutFragment: st.builds(mutation.PutFragment, FRAGMENTS),
    mutation.DropFragments: st.builds(
        mutation.DropFragments, NUMBERS, BYTES, BYTES, st.none() | NUMBERS
    ),
    mutation.MarkFragmentDamaged: st.builds(
        mutation.MarkFragmentDamaged, NUMBERS, BYTES, BYTES, NUMBERS, NUMBERS
    ),
    mutation.ClearFragmentDebt: st.builds(mutation.ClearFragmentDebt, BYTES, BYTES),
    mutation.Promise: st.builds(mutation.Promise, BYTES, BYTES, st.booleans()),
    mutation.DropCollection: st.builds(mutation.DropCollection, BYTES, BYTES),
    mutation.OweListing: st.builds(mutation.OweListing, NUMBERS, st.lists(NUMBERS).map(tuple)),
    mutation.PutStretch: st.builds(mutation.PutStretch, BYTES, st.booleans()),
    mutation.PutRows: st.builds(mutation.PutRows, BYTES, BYTES, BYTES, BYTES, BYTES),
    mutation.OweRow: st.builds(mutation.OweRow, BYTES, TEXT, TEXT, BYTES, TEXT, BYTES),
    mutation.CopyRows: st.builds(
        mutation.CopyRows, BYTES, BYTES, BYTES, BYTES, st.lists(st.tuples(BYTES, ROWS)).map(tuple)
    ),
    mutation.PurgeRows: st.builds(mutation.PurgeRows, BYTES),
    mutation.SumSubranges: st.builds(mutation.SumSubranges, st.integers(0, 255)),
    mutation.PackFragment: st.builds(
        mutation.PackFragment, FRAGMENTS, BYTES, st.booleans(), st.booleans()
    ),
    mutation.UpdateChangeLog: st.builds(
        mutation.UpdateChangeLog, st.tuples(BYTES), st.none() | BYTES, st.just(("AUTH_a",))
    ),
    mutation.TrashObject: st.builds(mutation.TrashObject, NUMBERS, BYTES, BYTES, BYTES),
    mutation.TrashFragments: st.builds(
        mutation.TrashFragments, NUMBERS, BYTES, BYTES, st.none() | NUMBERS
    ),
    mutation.RestoreObject: st.builds(
        mutation.RestoreObject, NUMBERS, BYTES, OBJECTS, st.booleans()
    ),
    mutation.RestoreFragment: st.builds(mutation.RestoreFragment, BYTES),
    mutation.LogVersions: st.builds(
        mutation.LogVersions, versions=st.tuples(st.tuples(BYTES, BYTES))
    ),
    mutation.WriteEarly: st.builds(mutation.WriteEarly, name=BYTES, image=BYTES),
}


def test_every_kind_is_known() -> None:
    assert list(MUTATIONS) == list(mutation_wire._KINDS)


@PROPERTY
@given(number=NUMBERS, group=st.lists(st.one_of(*MUTATIONS.values()), max_size=4))
def test_groups_come_out_as_they_went_in(number: int, group: list[Mutation]) -> None:
    found_number, found = unpack_group(pack_group(number, group))
    assert found_number == number
    assert [type(one) for one in found] == [type(one) for one in group]
    assert found == group, "pairs of metadata are tuples, as they were"
    for one, sent in zip(found, group, strict=True):
        assert [type(value) for value in one] == [type(value) for value in sent]


@PROPERTY
@given(NUMBERS, st.lists(st.builds(Outcome, st.sampled_from(Status), BYTES), max_size=4))
def test_answers_come_out_as_they_went_in(number: int, outcomes: list[Outcome]) -> None:
    assert unpack_outcomes(pack_outcomes(number, outcomes)) == (number, outcomes)


@PROPERTY
@given(
    group=st.lists(st.one_of(*MUTATIONS.values()), min_size=1, max_size=2),
    at_byte=st.integers(0, 10_000),
    value=st.integers(0, 255),
)
def test_what_is_no_group_is_refused_in_one_way(
    group: list[Mutation], at_byte: int, value: int
) -> None:
    """The service closes the connection on these errors, and on no others."""
    data = bytearray(pack_group(1, group))
    data[at_byte % len(data)] = value
    try:
        unpack_group(bytes(data))
    except (ValueError, TypeError, IndexError):
        pass


# One line for each: its name, a colon, its bytes.
GOLDEN = dict(
    line.split(": ")
    for line in (Path(__file__).parent / "golden_groups.txt").read_text().splitlines()
)


def samples() -> dict[str, Any]:
    made = Samples()
    account, container = made.account(), made.container()
    put, row = made.put("né", b"payload")
    tombstone, _ = made.delete("gone")
    assert isinstance(put, mutation.PutObject)
    return {
        "PutObject": put._replace(expected=at(9)),
        "PutObject of a deletion": tombstone,
        "AmendObject": mutation.AmendObject(0, put.name_hash, put.record, at(9)),
        "WithdrawObject": mutation.WithdrawObject(1, put.name_hash, at(1), at(2)),
        "MarkDamaged": mutation.MarkDamaged(1, put.name_hash, at(1)),
        "DiscardPayload": mutation.DiscardPayload(1, put.name_hash, at(1)),
        "PutRow": row,
        "PutContainer": container._replace(expected=at(0)),
        "DeleteContainer": mutation.DeleteContainer(
            ACCOUNT_HASH, CONTAINER_HASH, CONTAINER_ID, at(3)
        ),
        "PutAccount": account,
        "ClearOutbox": mutation.ClearOutbox(b"key", at(1)),
        "ClearDue": mutation.ClearDue(b"key"),
        "ForgetObject": mutation.ForgetObject(1, put.name_hash, b"null", at(1)),
        "ForgetRow": mutation.ForgetRow(CONTAINER_HASH, CONTAINER_ID, "né", at(1)),
        "Prove": mutation.Prove(b"proof", bytes(4)),
        "WithdrawRow": mutation.WithdrawRow(
            ACCOUNT_HASH, CONTAINER_HASH, CONTAINER_ID, "né", at(1)
        ),
        "PutFragment": mutation.PutFragment(
            Fragment(1, 1, put.name_hash, at(1), 5, 4, 2, 262144, 999, bytes(16), bytes(32))
        ),
        "DropFragments": mutation.DropFragments(1, put.name_hash, at(1)),
        "MarkFragmentDamaged": mutation.MarkFragmentDamaged(1, put.name_hash, at(1), 5),
        "ClearFragmentDebt": mutation.ClearFragmentDebt(b"key", b"short"),
        "Promise": mutation.Promise(b"key", at(1)),
        "DropCollection": mutation.DropCollection(CONTAINER_HASH, at(1)),
        "OweListing": mutation.OweListing(1, (5, 4095)),
        "PutStretch": mutation.PutStretch(b"entries", is_decided=True),
        "CopyRows": mutation.CopyRows(
            ACCOUNT_HASH, CONTAINER_HASH, CONTAINER_ID, at(1), ((b"name", row.row),)
        ),
        "PurgeRows": mutation.PurgeRows(CONTAINER_HASH),
        "SumSubranges": mutation.SumSubranges(1),
        "UpdateChangeLog": mutation.UpdateChangeLog((b"k",), b"t", ("a",)),
        "PutRows": mutation.PutRows(
            ACCOUNT_HASH, CONTAINER_HASH, CONTAINER_ID, bytes(16), b"entries"
        ),
    }


@pytest.mark.parametrize("name", samples())
def test_golden_groups(name: str) -> None:
    assert pack_group(258, [samples()[name]]).hex() == GOLDEN[name]


def test_golden_answers() -> None:
    outcomes = [ACCEPTED, Outcome(Status.STALE, at(1)), Outcome(Status.SKIPPED)]
    packed = pack_outcomes(258, outcomes)
    assert packed.hex() == GOLDEN["answers"]
    assert msgpack.unpackb(packed)[1][1] == [1, at(1)]
    assert [int(one) for one in Status] == list(range(17))
