"""Whoever changes what was counted is found, and what they changed is named."""

from dataclasses import replace
from uuid import UUID

import pytest
from sqlalchemy import Executable, delete, insert, update

from atoll.usage import Usage
from metering import model
from metering.service import ledger as ledgers
from metering.service.counters import HOUR_MS, drop_over
from metering.usage.readings import Reading, Signer
from tests.metering.ledger_in_memory import Ledger, Machine

READINGS, BATCHES = model.readings, model.batches
STRAY = {
    "resource_id": str(UUID(int=1)),
    "project_id": "demo",
    "at_ms": 0,
    "duration_ms": 1,
    "amounts": {"size": 1},
}


@pytest.fixture
def ledger() -> Ledger:
    """Three hours of two volumes, and the end of one."""
    machine = Machine()
    ledger = Ledger(machine)
    for number in (1, 2):
        usage = Usage(
            kind="volume", id=str(UUID(int=number)), project_id="demo", amounts={"size": 3}
        )
        ledger.hear(usage, machine.now())
    for _ in range(3):
        machine.true_ms += HOUR_MS
        ledger.count()
    ledger.hear(replace(usage, amounts={}), machine.now())
    return ledger


def meddle(ledger: Ledger, statement: Executable) -> None:
    with ledger.transaction() as tx:
        assert tx.connection.execute(statement).rowcount


def test_all_is_well_as_long_as_nobody_meddles(ledger: Ledger) -> None:
    proof = ledger.verify()
    assert proof.problems == []
    assert proof.readings == ledger.written() > 5


@pytest.mark.parametrize(
    ("statement", "complaint"),
    [
        (
            update(READINGS).where(READINGS.c.number == 3).values(amounts={"size": 1}),
            "reading 3 was changed",
        ),
        (
            update(READINGS).where(READINGS.c.number == 4).values(project_id="other"),
            "reading 4 was changed",
        ),
        (delete(READINGS).where(READINGS.c.number == 2), "reading 2 was removed"),
        (insert(READINGS).values(number=99, **STRAY), "reading 99 was inserted"),
        (insert(READINGS).values(number=0, **STRAY), "reading 0 was inserted"),
        (
            update(BATCHES).where(BATCHES.c.number == 2).values(sealed_ms=1),
            "batch 2 was not signed by this cluster",
        ),
        (delete(BATCHES).where(BATCHES.c.number == 2), "batches from 2 to 2 were removed"),
        (
            update(BATCHES).where(BATCHES.c.number == 1).values(digests=b""),
            "the readings of batch 1 were removed",
        ),
        (update(model.totals).values(amount="7"), "the total of size of project demo in 2026-12"),
        (
            update(model.rollups).values(total=model.rollups.c.total + 1),
            "the rollup of metric",
        ),
    ],
)
def test_what_was_changed_is_named(ledger: Ledger, statement: Executable, complaint: str) -> None:
    meddle(ledger, statement)
    assert any(one.startswith(complaint) for one in ledger.verify().problems)


def test_an_end_that_was_cut_off_is_missed_by_who_noted_it(ledger: Ledger) -> None:
    head = ledger.verify().head
    assert ledger.verify(head).problems == []
    last = int(head.partition(":")[0])
    meddle(ledger, delete(BATCHES).where(BATCHES.c.number == last))
    complaint = f"batch {last} does not match the given head, or was removed"
    assert complaint in ledger.verify(head).problems


def test_another_key_signs_nothing_here(ledger: Ledger) -> None:
    problems = ledger.verify(signer=Signer(bytes(31) + b"x")).problems
    assert problems[0] == "batch 1 was not signed by this cluster"


def test_old_batches_go_and_the_chain_has_a_new_beginning(ledger: Ledger) -> None:
    readings, keep_ms = ledger.written(), 62 * 24 * HOUR_MS
    ledger.machine.true_ms += 2 * keep_ms
    usage = Usage(kind="volume", id=str(UUID(int=9)), project_id="demo", amounts={"size": 1})
    ledger.hear(usage, ledger.machine.now())
    ledger.machine.true_ms += HOUR_MS
    ledger.count()
    with ledger.transaction() as tx:
        before_ms = tx.moment.wall_ms - keep_ms
        assert ledgers.drop_old(tx.connection, before_ms) > 1
        assert ledgers.drop_old(tx.connection, before_ms) == 0
        assert drop_over(tx, before_ms) == 1
    proof = ledger.verify()
    assert proof.problems == []
    assert (proof.dropped, proof.readings > 0) == (readings, True)
    meddle(ledger, delete(BATCHES).where(BATCHES.c.digests == b""))
    assert "were removed" in ledger.verify().problems[0]


def test_the_bytes_that_are_signed_stay_as_they_are() -> None:
    """Ledgers are kept for years: what was sealed once must be found as good by later versions."""
    reading = Reading(7, str(UUID(int=1)), "demo", 1_798_761_600_000, 90_000, {"b": 2, "a": 1})
    assert reading.digest().hex() == "af9d08d10f9f2f3b1cba84c26ee3c3d0"
    batch = Signer(bytes(32)).seal(None, [reading], 1_798_761_690_000)
    assert batch.digest().hex() == (
        "ff5f0527cf7cd321c9312bf283732ae22810c0793b4de41f7c3a7ac7325dfadc"
    )
    assert batch.signature.hex() == (
        "2469598ac69149456d2a3fde5a9fa2bbdae31aec563fe914d8ceabd7309fea58"
        "1f4c62d9e2c8c63e3032107b9c51b03d56608161fc95c0c97c02bcb30bf46302"
    )
    later = Signer(bytes(32)).seal(batch, [replace(reading, number=8)], 1_798_761_700_000)
    assert (later.number, later.first, later.previous) == (2, 8, batch.digest())
