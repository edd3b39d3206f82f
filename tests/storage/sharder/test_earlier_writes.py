"""A row that only the old shard has does not count as listed, whichever map a request knows."""

from unittest.mock import patch

import pytest

from storage.duties.duty import free_duty
from storage.model.errors import ContainerNotEmptyError, OutcomeUnknownError
from storage.model.shards import shard_map
from storage.placement.epochs import Epochs
from storage.proxy.earlier_writes import list_current
from storage.proxy.registers.listing_repair import ListingRepair
from storage.sharder.copier import ShardCopier
from tests.storage.memory_store import memory_store
from tests.storage.sharder.shard_steps import current, names_in, put, split, start
from tests.storage.unlisted import without_rows


@pytest.mark.parametrize("has_split_ended", [False, True])
@pytest.mark.parametrize("knows_of_split", [False, True])
async def test_a_write_that_failed_between_two_shards_is_listed(
    autojump_clock, knows_of_split, has_split_ended
):
    async with memory_store(devices=4, replicas=3) as memory:
        store = memory.store
        await store.create_container("a", "c", {})
        before = await current(store)
        root = await start(store, b"d")
        await ShardCopier(store, root, Epochs(), free_duty(store.world.clock)).run(root)
        failure = OutcomeUnknownError("the new shard does not answer")
        with (
            patch.object(store.records.writes, "_list_in_shards", side_effect=failure),
            pytest.raises(OutcomeUnknownError),
        ):
            await put(store, root, "o")
        if has_split_ended:
            await store.containers.replace_map(root, shard_map(root).finished())
        await list_current(store, root if knows_of_split else before, "o")
        await store.containers.replace_map(root, shard_map(root).finished())
        assert await names_in(store) == ["o"]
        with pytest.raises(ContainerNotEmptyError):
            await store.delete_container("a", "c")


async def test_a_split_during_the_check_of_the_row_is_noticed(autojump_clock):
    async with memory_store(devices=4, replicas=3) as memory:
        store = memory.store
        await store.create_container("a", "c", {})
        before = await current(store)
        with without_rows(store, "c"):
            await put(store, before, "o")

        async def find_row_in_old_shard(*_):
            await split(store, b"d")
            return True

        with patch.object(ListingRepair, "is_listed", side_effect=find_row_in_old_shard):
            await list_current(store, before, "o")
        assert await names_in(store) == ["o"]
