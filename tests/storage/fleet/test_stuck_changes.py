"""Changes of the rings that meet lost objects or full devices, or are repeated or cancelled."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import trio

from storage.fleet.proof import prove_whole
from storage.ledger.ledger import Ledger


async def test_no_device_is_safe_to_remove_while_an_object_is_lost(autojump_clock, monkeypatch):
    counts, lines = SimpleNamespace(short=1, lost=1, silent=set()), []
    monkeypatch.setattr(Ledger, "read", AsyncMock(return_value=counts))
    with trio.move_on_after(5) as waiting:
        await prove_whole(Mock(), lines.append)
    assert waiting.cancelled_caught
    assert "lost objects: 1; keep the old disks" in lines[0]
