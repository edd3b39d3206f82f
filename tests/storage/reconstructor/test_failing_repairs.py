"""A repair that cannot finish, or whose evidence changes, removes no fragment."""

from functools import partial

from storage.model.mutation import Authority, DropFragments, PutObject
from storage.placement.voters import Placement
from storage.proxy.erasure.repair import Finding, debt_of
from tests.storage.memory_store import build_ring
from tests.storage.pauses import paused
from tests.storage.proxy.erasure.erasure_env import coded, some_bytes
from tests.storage.reconstructor.reconstruction import AGE_S, Keeper
from tests.storage.reconstructor.test_reconstructor import bring_back, later, places, pull
from tests.storage.reconstructor.test_relocation import misplaced_write


def fragment_on(write, device):
    (fragment,) = write.store.held("o", write.record.write_id)[device]
    return fragment


async def repair(keeper, write, expected):
    assert await keeper.repairs.repair(write.store.prefix("o"), write.record) is expected


async def test_a_node_that_lacks_the_policy_decides_nothing(autojump_clock):
    async with misplaced_write() as write:
        store, ring = write.store, build_ring(7, 3)
        before, keeper = store.files(), Keeper(store, placement=Placement(ring, ring, {0: ring}))
        later(store, AGE_S + 1)
        debt = debt_of(fragment_on(write, write.leaving), write.leaving)
        assert await keeper.repairs.settle(debt) is Finding.UNSETTLED
        assert store.files() == before


async def test_a_record_that_arrives_before_the_proof_keeps_a_misplaced_fragment(autojump_clock):
    async def settle():
        debt = debt_of(fragment_on(write, write.leaving), write.leaving)
        assert await repairs.settle(debt) is Finding.UNSETTLED

    async with misplaced_write() as write:
        await write.withdraw(write.own[:3])
        later(write.store, AGE_S + 1)
        before, repairs = write.store.files(), Keeper(write.store).repairs
        async with paused(settle, repairs.collector, "collect"):
            put = PutObject(*write.name, write.record, authority=Authority.PEER)
            await write.replica(write.own[0]).take([put], 5)
        assert write.store.files() == before


async def test_a_handoff_stays_if_its_own_device_fails_before_the_rebuild(autojump_clock):
    async with misplaced_write() as write:
        store, keeper = write.store, Keeper(write.store)
        async with paused(partial(repair, keeper, write, Finding.WHOLE), keeper.repairs, "_make"):
            pull(store, write.own[5])
        assert places(store, write.record)[5] == [write.leaving]
        assert keeper.purse.spent == 0
        bring_back(store)
        await repair(keeper, write, Finding.WHOLE)
        assert places(store, write.record)[5] == [write.own[5]]


async def test_a_fragment_of_a_device_that_left_the_cluster_is_rebuilt(autojump_clock):
    async with misplaced_write() as write:
        del write.store.memory.voters.replicas[write.leaving]
        await repair(Keeper(write.store), write, Finding.WHOLE)
        assert fragment_on(write, write.own[5]).number == 5
        pull(write.store, *write.own[3:5])
        assert await write.store.get("o") == some_bytes(5000)


async def test_a_loss_is_reported_even_if_the_voters_then_fail(autojump_clock):
    async with misplaced_write() as write:
        for number in write.own[:3]:
            await write.replica(number).take([DropFragments(*write.name, write.record.write_id)], 5)
        keeper = Keeper(write.store)
        task = partial(repair, keeper, write, Finding.LOST)
        async with paused(task, keeper.repairs, "_is_superseded"):
            pull(write.store, *write.own[:2])
        assert list(places(write.store, write.record)) == [3, 4, 5]


async def test_a_fragment_on_its_own_device_is_not_its_own_duplicate(autojump_clock):
    """The rings may give it back to a device that was leaving when the sweep started."""
    async with misplaced_write() as write:
        await write.withdraw(write.own[:3])
        await Keeper(write.store).sweep({write.own[4]})
        assert places(write.store, write.record)[4] == [write.own[4]]


async def test_an_inline_payload_needs_no_repair(autojump_clock):
    async with coded() as store:
        record = await store.put("o", b"inline")
        assert await Keeper(store).repairs.repair(store.prefix("o"), record) is Finding.WHOLE
        assert await store.get("o") == b"inline"
