"""What a device takes once it gave its promise to a round of agreement."""

from __future__ import annotations

from pathlib import Path

import pytest

from atoll.world.simulated import MemoryDisk, SimulatedClock
from storage.device.memory_index import MemoryIndex
from storage.device.payload import PayloadFolder
from storage.device.transaction import PROMISE_AGE_S, PROMISES
from storage.model.fragments import Fragment
from storage.model.mutation import (
    ACCEPTED,
    AmendObject,
    Authority,
    Mutation,
    Outcome,
    Promise,
    PutFragment,
    PutObject,
    Status,
)
from storage.model.object import Location, State, object_prefix
from storage.model.timestamp import Timestamp, at_milliseconds
from storage.writer.writer import Writer
from tests.storage.storage_samples import EPOCH_MS, Samples, at

KEY = object_prefix(0, Samples.name_hash("o"))
FRAGMENT = Fragment(1, 0, bytes(16), at(1100), 3, 2, 2, 262144, 999, bytes(16), bytes(32))
REFUSED = Outcome(Status.PROMISED, at(500))


@pytest.fixture
def writer() -> Writer:
    payloads = PayloadFolder(MemoryDisk(), Path("/d0"))
    payloads.format()
    clock = SimulatedClock()
    clock.offset_ns = EPOCH_MS * 1_000_000 - clock.wall_ns()
    made = Writer(
        MemoryIndex(), payloads, reclaim_age_s=3600, reserve_bytes=4096, clock=clock,
        drift_ms_max=1000,
    )  # fmt: skip
    samples = Samples()
    assert made.apply([[samples.account(), samples.container()]]) == [[ACCEPTED] * 2]
    return made


def put(timestamp: Timestamp, **fields: object) -> PutObject:
    ask, _ = Samples().put("o", b"payload")
    assert isinstance(ask, PutObject)
    record = ask.record._replace(write_id=timestamp, created=timestamp, changed=timestamp)
    return ask._replace(record=record, **fields)


def answer(writer: Writer, ask: Mutation) -> Outcome:
    [[outcome]] = writer.apply([[ask]])
    return outcome


@pytest.mark.parametrize("authority", [Authority.CLIENT, Authority.BYPASS, Authority.PEER])
def test_nothing_older_is_taken(writer: Writer, authority: Authority) -> None:
    """Neither from writers nor from readers that want to finish a write."""
    assert answer(writer, Promise(KEY, at(500))) == ACCEPTED
    assert answer(writer, put(at(400), authority=authority)) == REFUSED
    assert answer(writer, put(at(600), authority=authority)) == ACCEPTED


@pytest.mark.parametrize(
    ("authority", "is_held", "is_taken"),
    [
        (Authority.PEER, False, True),
        (Authority.PEER, True, False),
        (Authority.CLIENT, False, False),
    ],
)
def test_the_tombstone_of_nothing_is_taken_from_a_peer(
    writer: Writer, authority: Authority, is_held: bool, is_taken: bool
) -> None:
    """Who held it for the device could not give it back otherwise."""
    if is_held:
        assert answer(writer, put(at(300))) == ACCEPTED
    assert answer(writer, Promise(KEY, at(500))) == ACCEPTED
    grave = put(at(400), authority=authority, payload=b"")
    record = grave.record._replace(state=State.TOMBSTONE, location=Location())
    found = answer(writer, grave._replace(record=record))
    assert found == (ACCEPTED if is_taken else REFUSED)


def test_what_a_majority_holds_is_taken(writer: Writer) -> None:
    assert answer(writer, Promise(KEY, at(500))) == ACCEPTED
    assert answer(writer, put(at(400), authority=Authority.MAJORITY)) == ACCEPTED


def test_only_the_last_round_may_write(writer: Writer) -> None:
    assert answer(writer, put(at(300), ballot=at(300))).status == Status.PROMISED
    assert answer(writer, Promise(KEY, at(400))) == ACCEPTED
    assert answer(writer, Promise(KEY, at(500))) == ACCEPTED
    assert answer(writer, Promise(KEY, at(500))) == REFUSED
    assert answer(writer, Promise(KEY, at(450))) == REFUSED
    assert answer(writer, put(at(400), ballot=at(400))) == REFUSED
    assert answer(writer, put(at(500), ballot=at(500))) == ACCEPTED


def test_amendments_obey(writer: Writer) -> None:
    held = put(at(300))
    assert answer(writer, held) == ACCEPTED
    assert answer(writer, Promise(KEY, at(500))) == ACCEPTED
    later = AmendObject(0, held.name_hash, held.record._replace(changed=at(400)), at(300))
    assert answer(writer, later) == REFUSED
    copied = put(at(300), authority=Authority.PEER)
    changed = copied.record._replace(changed=at(400))
    assert answer(writer, copied._replace(record=changed)) == REFUSED
    led = later._replace(record=changed._replace(changed=at(500)), ballot=at(500))
    assert answer(writer, led) == Outcome(Status.ACCEPTED, held.record.changed)


def test_a_promise_is_for_one_name(writer: Writer) -> None:
    assert answer(writer, Promise(object_prefix(0, bytes(16)), at(500))) == ACCEPTED
    assert answer(writer, put(at(400))) == ACCEPTED


def test_nothing_from_the_future_is_taken(writer: Writer) -> None:
    """Neither promised nor stored; but what a majority holds was not refused by it."""
    ahead = Outcome(Status.AHEAD)
    assert answer(writer, Promise(KEY, at(1100))) == ahead
    assert answer(writer, Promise(KEY, at(900))) == ACCEPTED
    for authority in (Authority.CLIENT, Authority.PEER):
        assert answer(writer, put(at(1100), authority=authority)) == ahead
    assert answer(writer, put(at(1100), authority=Authority.MAJORITY)) == ACCEPTED
    assert answer(writer, put(at(1200))).status == Status.ACCEPTED, "its own clock was set back"


@pytest.mark.parametrize("kind", ["fragment", "account"])
def test_what_anybody_may_bring_makes_no_future_credible(writer: Writer, kind: str) -> None:
    """A writer whose clock is ahead leaves more than records; a device never believes it for that.

    It would promise rounds of the future, and no name could be written to before that has come.
    """
    writer._payloads.create(FRAGMENT.file_name).publish({})
    account = Samples().account()
    changed = account.record._replace(changed=at(1100))
    brought = {
        "fragment": PutFragment(FRAGMENT),
        "account": account._replace(record=changed),
    }
    assert answer(writer, brought[kind]) == ACCEPTED
    assert answer(writer, Promise(KEY, at(1100))).status == Status.AHEAD


def test_old_promises_are_forgotten(writer: Writer) -> None:
    """Some with each new one, so that they never are many more than those of the last while."""
    for number in range(200):
        age_ms = (200 - number) * PROMISE_AGE_S * 50  # 20 in the time that one is kept
        ballot = at_milliseconds(EPOCH_MS - age_ms)
        assert answer(writer, Promise(Samples.name_hash(str(number)), ballot)) == ACCEPTED
    with writer._index.snapshot() as snapshot:
        kept = len(list(snapshot.scan(PROMISES, b"")))
    assert 20 <= kept <= 60
