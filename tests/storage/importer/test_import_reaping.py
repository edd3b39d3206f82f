"""The reaper of a deleted account uses the trash in a bucket that is being imported."""

import pytest
import trio

from storage.reaper import reaper
from tests.storage.importer.migration import BUCKET


@pytest.mark.parametrize("versioned", [False, True])
async def test_what_a_wrong_proof_reaps_is_restored(both, autojump_clock, monkeypatch, versioned):
    async def wrong_proof(*_):
        return True

    memory, store = both.target.memory, both.target.memory.store
    for device in memory.devices.values():
        device.writer.trash.is_enabled = True
    await both.create(versioned=versioned)
    await both.start()
    await both.new.put("o", b"only here")
    container = await store.container("AUTH_test", BUCKET)
    assert container.is_importing
    monkeypatch.setattr(reaper, "_is_deleted", wrong_proof)
    monkeypatch.setattr(store, "list_objects" if versioned else "list_versions", no_entries)
    assert await reaper._reap_container(store, None, container) == 1
    monkeypatch.undo()
    await trio.sleep(1)
    assert await both.new.get("o") == b"only here"
    assert await both.new.keys() == ["o"]


async def no_entries(*_):
    return []
