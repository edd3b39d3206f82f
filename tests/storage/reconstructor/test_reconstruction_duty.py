"""When the keeper sweeps during a change of the rings."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest
import trio

from storage.duties.duty import Budget, Duty
from storage.placement.epochs import Epochs
from storage.placement.rings_file import Stage
from storage.proxy.engine import Versioning
from storage.reconstructor import reconstructor
from storage.reconstructor.duty import ReconstructionDuty
from storage.settings import StorageSettings
from tests.storage.proxy.erasure.erasure_env import coded, some_bytes
from tests.storage.reconstructor.test_concurrent_repairs import pause_before
from tests.storage.reconstructor.test_reconstructor import bring_back, places, pull
from tests.storage.reconstructor.test_relocation import misplaced_write


def emptying(memory, local, leaving):
    """Return the duty of a node with these devices, in the last step of a change."""
    file = SimpleNamespace(stage=Stage.EMPTYING, epoch=1)
    rings = SimpleNamespace(file=file, devices=memory.devices, leaving=leaving)
    node = SimpleNamespace(
        store=memory.store,
        placement=memory.placement,
        epochs=Epochs(),
        devices={number: memory.devices[number] for number in local},
        replicas=memory.voters.replicas,
        follower=SimpleNamespace(
            rings=rings, step_epoch=1, shorten=lambda pause_s: min(pause_s, 5)
        ),
        peers=SimpleNamespace(known={}),
    )
    node.epochs.enter(1, 0)
    clock = memory.world.clock
    duty = Duty("reconstructor", clock, Budget(clock, 2**30))
    return ReconstructionDuty(memory.world, node, StorageSettings(), Mock(), duty)


async def test_a_leaving_device_returns_a_fragment_that_it_got_after_its_sweep(autojump_clock):
    async with coded(devices=7) as store, trio.open_nursery() as nursery:
        memory, own = store.memory, store.devices("o")
        (leaving,) = memory.devices.keys() - set(own)
        reconstruction = emptying(memory, [leaving], {leaving})
        nursery.start_soon(reconstruction._sweep)  # a repair that uses a handoff notes no debt
        await trio.sleep(10)
        pull(store, own[5])
        record = await store.put("o", some_bytes(100_000))
        assert places(store, record)[5] == [leaving]
        await trio.sleep(60)
        bring_back(store)
        await trio.sleep(60)
        assert places(store, record)[5] == [own[5]]
        nursery.cancel_scope.cancel()


async def test_a_duplicate_that_a_fence_spared_is_removed_soon(autojump_clock):
    async with misplaced_write() as write, trio.open_nursery() as nursery:
        reconstruction = emptying(write.store.memory, [write.leaving], set())
        resume = pause_before(reconstruction.repairs, "_remove_duplicates")
        nursery.start_soon(reconstruction._sweep)
        await trio.sleep(5)
        reconstruction._node.epochs.enter(2, 0)
        resume.set()
        await trio.sleep(10)
        assert places(write.store, write.record)[5] == [write.own[5]]
        nursery.cancel_scope.cancel()


@pytest.mark.slow
async def test_a_backlog_of_missing_fragments_is_rebuilt_without_pauses(autojump_clock):
    async with coded(devices=6) as store, trio.open_nursery() as nursery:
        own = store.devices("o")
        pull(store, own[5])
        count = reconstructor.DEBTS_A_ROUND + 1
        for _ in range(count):
            await store.put("o", some_bytes(2000), Versioning.ENABLED)
        bring_back(store)
        reconstruction = emptying(store.memory, own[:1], set())
        nursery.start_soon(reconstruction._settle_debts)
        await trio.sleep(0.9 * StorageSettings().keeper_interval_s)
        assert reconstruction.repairs.made == count
        nursery.cancel_scope.cancel()
