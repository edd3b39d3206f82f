"""An index that fills up leaves room for records: payloads go to files then, but for tiny ones."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import trio
from trio.testing import MockClock

from storage.device.lmdb_index import LmdbIndex
from storage.model.object import Where
from storage.node.node import INDEX_LOOK_INTERVAL_S, spare_indexes
from storage.proxy.engine import Attributes
from storage.proxy.settings import EngineSettings
from tests.storage.memory_store import BytesBody, memory_store

PLAIN = Attributes("text/plain", {}, {})
KIB = 1024


def test_an_index_tells_that_half_of_it_is_taken(tmp_path: Path) -> None:
    index = LmdbIndex(tmp_path, map_size_bytes=4 * KIB * KIB, writable=True, create=True)
    for number in range(40):
        assert index.is_half_full() == (number > 29)
        with index.batch() as batch:
            batch.put("inline", b"%d" % number, bytes(64 * KIB))
    index.close()


async def test_payloads_go_where_there_is_room(autojump_clock: MockClock) -> None:
    settings = EngineSettings(inline_size_bytes_max=64 * KIB)
    async with memory_store(settings=settings) as memory, trio.open_nursery() as nursery:
        store = memory.store
        await store.create_container("a", "c", {})
        container = await store.container("a", "c")
        assert container is not None
        index = SimpleNamespace(is_half_full=lambda: is_half_full)
        device = SimpleNamespace(index=index, replica=SimpleNamespace(failed=None))
        local = cast(Any, SimpleNamespace(by_number={0: device}))
        is_half_full = False
        nursery.start_soon(spare_indexes, local, store.payloads.intakes)

        async def place_of(size_bytes: int) -> int:
            await trio.sleep(INDEX_LOOK_INTERVAL_S + 1)
            await store.put_object(container, "o", PLAIN, BytesBody(bytes(size_bytes)))
            record = await store.object(container, "o")
            assert record is not None
            return record.location.where

        assert await place_of(64 * KIB) == Where.INLINE
        is_half_full = True
        assert await place_of(64 * KIB) == Where.FILE
        assert await place_of(16 * KIB) == Where.INLINE
        is_half_full = False
        assert await place_of(64 * KIB) == Where.INLINE
        nursery.cancel_scope.cancel()
