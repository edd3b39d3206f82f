"""A store that fails a load is named, and no target is judged without it."""

from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from benchmarks import against
from benchmarks.load import RefusedRequestError
from benchmarks.peers import contest
from benchmarks.peers.client import Answered
from benchmarks.peers.stores import Peer
from benchmarks.peers.work import SMALL, Work


class FixedRate(Work):
    """A load whose client is a number: its rate, or 0 for a store that fails."""

    def do(self, client, turn, under=(), duration_s=1):
        if not client:
            raise RefusedRequestError("503")
        return Answered(client, 1, 1)


@pytest.fixture
def rows(monkeypatch, tmp_path):
    def rows(ours, **peers):
        monkeypatch.setattr(contest, "filled", lambda *_: ours)
        compared = contest.Contest(SimpleNamespace(processes=list), tmp_path, False, (), None)
        compared._peers = {Peer(name, None): rate for name, rate in peers.items()}
        return list(compared.rows(FixedRate("GET", SMALL, 1, 1)))

    return rows


def test_a_row_has_no_target_if_a_peer_failed(rows):
    (complete,) = rows(10, slow=5, fast=8)
    assert (complete["ratio"], complete["ok"]) == (1.25, True)
    partial, remark = rows(10, slow=5, fast=0)
    assert (partial["ratio"], partial["ok"]) == (2, None)
    assert remark["name"].endswith("failed GET 4 KiB, 1 client: fast")


def test_a_failure_of_atoll_ends_the_suite(rows):
    with pytest.raises(RefusedRequestError, match="Atoll failed GET 4 KiB, 1 client: 503"):
        rows(0, slow=5)


def test_a_bucket_may_be_created_by_a_request_that_failed(monkeypatch, tmp_path):
    """MinIO's cluster can do that while it starts."""
    errors = ["503 XMinioServerNotInitialized", "409 BucketAlreadyOwnedByYou"]

    def exchange(*_):
        raise RefusedRequestError(errors.pop(0))

    monkeypatch.setattr(contest, "exchange", exchange)
    contest.filled(SimpleNamespace(port=0, head=lambda *_: b""), tmp_path, sizes=())
    assert errors == []


@pytest.mark.parametrize(
    ("ratios", "duration_s", "rounds"),
    [([1.0], 60, 6), ([0.9], 60, 6), ([1.0, 0.9, 1.0], 60, 16), ([1.0, 0.9], 0, 1)],
)
def test_a_row_near_its_limit_gets_more_rounds(ratios, duration_s, rounds):
    def measure(side, number):
        order.append(side)
        return 1.0 if side else ratios[number % len(ratios)]

    order = []
    ours, theirs = against.alternate(measure, float, duration_s)
    assert len(ours) == len(theirs) == rounds
    assert order == ([0, 1, 1, 0] * rounds)[: 2 * rounds]


@pytest.mark.parametrize(("speed", "is_met"), [(1.0, True), (0.9, False)])
def test_the_store_that_is_filled_first_has_no_disadvantage(monkeypatch, speed, is_met):
    def filled(program, *_):
        handicap = 0.5 if len(order) % 2 == 0 else 1
        order.append(program)
        return handicap * (speed if program == against.ATOLL else 1)

    def cloud(*_, program):
        return MagicMock(signer=lambda: program)

    order = []
    monkeypatch.setattr(against, "Cloud", cloud)
    monkeypatch.setattr(against, "filled", filled)
    monkeypatch.setattr(against, "SHAPES", [("", (), [FixedRate("GET", SMALL, 1)])])
    for name in ("_volume_rows", "_copied_volume_rows"):
        monkeypatch.setattr(against, name, lambda *_: ())
    [row] = against.run("0.4.0", "released", quick=False)
    assert (row["ratio"], row["ok"]) == (pytest.approx(speed), is_met)
    assert row["name"].endswith(f"({speed / 2:g} and {speed * 2:g})")


def test_the_volumes_keep_their_sides_in_both_orders(monkeypatch):
    def running(_nodes, program):
        rate = 3 if program == against.ATOLL else 1
        return nullcontext(MagicMock(attach=lambda *_: rate, close_segments=lambda _: rate))

    def rate_of(uri, *_):
        return uri

    monkeypatch.setattr(
        against, "volume", MagicMock(running=running, run_load=rate_of, fio=rate_of)
    )
    monkeypatch.setattr(against, "SHAPES", ())
    monkeypatch.setattr(against.os, "sync", lambda: None)
    *rows, _timed_by_the_clock = against.run("0.4.0", "released", quick=False)
    assert len(rows) == len(against.VOLUME_LOADS) + len(against.COPIED_LOADS)
    assert all(row["name"].endswith("(3 and 3)") for row in rows)
