"""Commands ask again before they report a loss that a slow node could explain."""

from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
import trio

from storage.administration import durability_cli, health_cli
from storage.fleet import status_query
from storage.ledger import opened
from storage.ledger.copy_count import CopyCounts
from storage.placement.node_file import NodeIdentity
from tests.storage.fleet.fleet_samples import address, first_rings

BLIND, ALL = CopyCounts(silent={1, 2, 3}, unreadable=9), [0, 1, 2, 3]


@pytest.mark.parametrize(
    ("readings", "before", "after", "checks"),
    [
        ([BLIND, CopyCounts()], ALL, ALL, []),
        ([BLIND, CopyCounts()], [0], ALL, []),
        ([BLIND] * 3, ALL, ALL, ["devices_unreached"]),
        ([BLIND], ALL, [0], ["unreadable"]),
        ([CopyCounts(silent={0}, unreadable=9)], ALL, ALL, ["unreadable"]),
    ],
    ids=["one-late-count", "late-reports-too", "always-late", "nodes-died", "own-device"],
)
async def test_health_counts_again(autojump_clock, monkeypatch, readings, before, after, checks):
    async def read_copy_counts(*_):
        await trio.sleep(2)
        return next(remaining)

    remaining = iter(readings)
    here = SimpleNamespace(rings=first_rings(4), node=NodeIdentity("0" * 32, 0, address(0)))
    monkeypatch.setattr(opened, "open_below", lambda *_: nullcontext(here))
    monkeypatch.setattr(durability_cli, "read_copy_counts", read_copy_counts)
    later = AsyncMock(return_value={"readable_devices": after})
    monkeypatch.setattr(status_query, "look_at_fleet", later)
    reasons = await health_cli._count_copies(None, None, None, None, {"readable_devices": before})
    assert [reason.check for reason in reasons] == checks
    assert next(remaining, None) is None
