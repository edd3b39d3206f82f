"""Leaves and locations are ready before a sequential reader needs them."""

from unittest.mock import AsyncMock

import pytest
import trio

from native.volume import BLOCK_BYTES, BLOCKS_MAX, PageMap, Place
from storage.volume.errors import UnreachableError
from storage.volume.segments.lookahead import Lookahead
from storage.volume.segments.reading import AROUND_BLOCKS
from tests.storage.volume.volume_rig import A, nodes


async def miss(reader, page_map, addresses, count=256):
    async with trio.open_nursery() as nursery:
        lookahead = Lookahead(reader, nursery)
        for address in addresses:
            lookahead.record_miss(page_map, address, count)
            await trio.sleep(0.001)


@pytest.mark.parametrize(
    ("addresses", "count", "is_prepared"),
    [
        pytest.param(range(0, 2048, 256), 256, True, id="a scan"),
        pytest.param(range(8), 1, False, id="small reads"),
        pytest.param([0, 10_000, 256, 12_000] * 2, 256, False, id="random reads"),
        pytest.param(range(BLOCKS_MAX - 2048, BLOCKS_MAX, 256), 256, False, id="the map's end"),
    ],
)
async def test_only_a_scan_prepares_the_next_region(autojump_clock, addresses, count, is_prepared):
    async with nodes() as (node,):
        await node.volumes.resize(A, 2 * AROUND_BLOCKS * BLOCK_BYTES)
        await node.write(A, AROUND_BLOCKS, 1, 64)
        await node.close_all()
        register, readers = await node.register(), node.volumes.readers
        reader, page_map = readers.of(register.family), PageMap(register.root)
        readers.evict(0)
        await miss(reader, page_map, addresses, count)
        assert (page_map.gap(AROUND_BLOCKS, 64) is None) == is_prepared
        for place in page_map.read(AROUND_BLOCKS, 64) if is_prepared else ():
            assert (reader, Place.of(place).segment) in readers.opened


async def test_each_region_is_tried_once_even_after_an_error(autojump_clock):
    reader = AsyncMock()
    reader.prepare.side_effect = [None, None, UnreachableError("no majority"), None]
    await miss(reader, PageMap(), range(0, 2 * AROUND_BLOCKS, 256))
    assert [call.args[1] // AROUND_BLOCKS for call in reader.prepare.mock_calls] == [0, 1, 2, 3]
