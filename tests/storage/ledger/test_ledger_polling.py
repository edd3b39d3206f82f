"""A slow read of the ledger is followed by a long pause, but not if the result is outdated."""

from types import SimpleNamespace

import pytest
import trio

from storage.ledger.copy_count import Stock
from storage.ledger.polling import poll_ledger


@pytest.mark.parametrize(
    ("change", "at_s", "next_read_s"),
    [
        ({}, 15, 62),
        ({"epoch": 2}, 3, 4),
        ({"is_reachable": False}, 15, 16),
        ({"is_reachable": False}, 1, 12),
    ],
    ids=["nothing", "new-rings", "failure", "failure-during-the-read"],
)
async def test_a_change_shortens_the_pause(autojump_clock, change, at_s, next_read_s):
    state, starts_s = SimpleNamespace(is_reachable=True, epoch=1), []

    async def read():
        starts_s.append(trio.current_time())
        await trio.sleep(2)
        return Stock()

    with trio.move_on_after(63):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(poll_ledger, read, {0: state}, lambda: state.epoch)
            await trio.sleep(at_s)
            vars(state).update(change)
    assert starts_s == [0, next_read_s]
