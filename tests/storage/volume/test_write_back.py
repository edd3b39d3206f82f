"""The owner's disk starts on large writes before their flush, if mirrors do so too."""

import pytest
import trio

from atoll.world.memory_disk import MemoryBlockFile
from native.volume import BLOCK_BYTES
from storage.volume.segments.layout import PIECE_BLOCKS, Layout
from tests.storage.volume.volume_rig import A, nodes


@pytest.mark.slow
@pytest.mark.parametrize(("count", "expected"), [(1, 0), (3, 2)])
async def test_each_piece_is_written_back_but_not_counted_as_synced(
    autojump_clock, monkeypatch, count, expected
):
    calls = []
    monkeypatch.setattr(MemoryBlockFile, "start_write_back", lambda _: calls.append(None))
    async with nodes(count, layout=Layout(blocks=2048, short_blocks=2048)) as (node, *_):
        await node.volumes.resize(A, PIECE_BLOCKS * BLOCK_BYTES)
        name = await node.attach()
        for number in (1, 2):
            await node.write(name, 0, number, PIECE_BLOCKS, flushes=False)
            await trio.sleep(0.1)
        (volume,) = node.volumes.owner.open.values()
        assert len(calls) == expected
        assert volume.log.synced() < PIECE_BLOCKS
