"""The call with which one node starts the replacement of another node's disk."""

from types import SimpleNamespace

import pytest

from atoll.world import DiskError, real_world
from storage.fleet import remote_replacement
from storage.rpc.errors import CallRefusedError


async def test_a_disk_that_cannot_be_formatted_is_refused_with_the_reason(tmp_path, monkeypatch):
    async def carry_out(_on_formatted):
        raise DiskError("create", tmp_path, "Permission denied")

    replacement = SimpleNamespace(carry_out=carry_out)
    monkeypatch.setattr("storage.fleet.devices.Replacement", lambda *_: replacement)
    running = SimpleNamespace(world=real_world(), data=tmp_path)
    with pytest.raises(CallRefusedError, match="Permission denied"):
        await remote_replacement._handle(running, None, (1, False), b"")
