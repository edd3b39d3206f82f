"""Changes of the rings that meet lost objects or full devices, or are repeated or cancelled."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
import trio

from storage.fleet.proof import prove_whole
from storage.ledger.ledger import Ledger
from storage.node.change import next_step
from storage.node.planning import remove_devices
from storage.node.report import facts_of
from storage.placement.rings import open_rings
from storage.placement.rings_file import Stage
from tests.storage.fleet.fleet_samples import address, begin, first_rings


async def test_no_device_is_safe_to_remove_while_an_object_is_lost(autojump_clock, monkeypatch):
    counts, lines = SimpleNamespace(short=1, lost=1, silent=set()), []
    monkeypatch.setattr(Ledger, "read", AsyncMock(return_value=counts))
    with trio.move_on_after(5) as waiting:
        await prove_whole(Mock(), lines.append)
    assert waiting.cancelled_caught
    assert "lost objects: 1; keep the old disks" in lines[0]


@pytest.mark.parametrize("status", [{"free_bytes": 5}, {"is_full": True}], ids=["disk", "index"])
@pytest.mark.parametrize("stage", [Stage.FILLING, Stage.EMPTYING])
def test_a_waiting_change_names_the_full_device(stage, status):
    file = begin(first_rings(7), remove_devices([1])).file
    if stage is Stage.EMPTYING:
        file = replace(file, stage=stage, joined=1, rings=file.other, other=file.rings)
    rings = open_rings(file, "test")

    def waiting(full):
        nodes = {}
        for number in rings.devices:
            disk = {"device": number, "fragments": 3, "total_bytes": 100, "free_bytes": 50}
            statuses = {"disk": disk | status if number == full else disk}
            statuses["keeper"] = {"rings": file.epoch}
            roles = [{"role": k, "phase": "running", "status": v} for k, v in statuses.items()]
            nodes[address(number)] = facts_of({"roles": roles})
        return next_step(rings, rings.placement(), nodes).waiting

    assert "device 2 is full or nearly full" in waiting(2)
    assert "full" not in waiting(1)  # it receives nothing
