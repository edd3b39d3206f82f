"""Work that copies or judges data, and then deletes it, must not take an outage for a loss."""

import itertools
from contextlib import contextmanager, suppress

import pytest

from atoll.world import DiskError
from storage.model.errors import ObjectMissingError, PayloadLostError, StoreError, UnavailableError
from tests.storage.proxy.erasure.erasure_env import coded
from tests.storage.proxy.moving_env import BIG, CONTAINER, moving
from tests.storage.proxy.multipart.multipart_env import ACCOUNT, BUCKET, multipart_env
from tests.storage.proxy.multipart.test_multipart import WHOLE, fill
from tests.storage.proxy.test_transitions import sweep
from tests.storage.reconstructor.reconstruction import Keeper
from tests.storage.reconstructor.test_reconstructor import bring_back, places, pull
from tests.storage.stored_payloads import lose

pytestmark = pytest.mark.slow
OPERATIONS = ("open", "read", "create", "write", "sync", "link")


@contextmanager
def failing(memory, operation, successes=0):
    """Make one kind of operation fail on all disks, after some have succeeded."""
    calls, before = itertools.count(), memory.disk.before

    def fail(attempted, path):
        if attempted == operation and next(calls) >= successes:
            raise DiskError(operation, path, "Input/output error")

    for device in memory.devices.values():
        device.writer.appender.close()  # or a packed payload would need no new file
    memory.disk.before = fail
    yield
    memory.disk.before = before
    for device in memory.devices.values():
        device.replica.failed = None
    assert next(calls) > successes, "nothing failed"


@pytest.mark.parametrize(("source", "target"), [("three", "coded"), ("coded", "three")])
@pytest.mark.parametrize(
    ("operation", "successes"), [*((one, 0) for one in OPERATIONS), ("read", 1), ("link", 1)]
)
async def test_a_move_and_a_transition_survive_disk_errors(
    source, target, operation, successes, autojump_clock
):
    async with moving(policy=source) as env:
        record, policy = await env.put("k", BIG), env.store.policies.find(target).number
        with failing(env.memory, operation, successes), pytest.raises(StoreError):
            await env.store.transitions.move(await env.container(), record, "GLACIER", policy)
        await sweep(env.memory)
        await env.order(target)
        with failing(env.memory, operation, successes):
            await env.mover().run_once()
        assert await env.get("k") == BIG
        await env.move(target)
        assert await env.get("k") == BIG


async def test_a_lost_payload_stays_an_error_and_does_not_stop_a_move(autojump_clock):
    async with moving() as env:
        lost, _ = await env.put("lost", BIG), await env.put("kept", BIG)
        for device in env.memory.devices.values():
            lose(device.payloads, lost.payload_id)
        await env.move("two")
        assert (await env.names(), await env.get("kept")) == (["kept", "lost"], BIG)
        with pytest.raises(PayloadLostError):
            await env.get("lost")


@pytest.mark.parametrize("operation", OPERATIONS)
async def test_a_handoff_keeps_its_fragment_until_the_repair_has_succeeded(
    operation, autojump_clock
):
    async with coded(devices=9) as store:
        pull(store, away := store.devices("o")[5])
        record = await store.put("o", BIG)
        before = places(store, record)
        bring_back(store)
        with failing(store.memory, operation):
            await Keeper(store).sweep()
        assert places(store, record) == before
        await Keeper(store).sweep()
        assert (places(store, record)[5], await store.get("o")) == ([away], BIG)


@pytest.mark.parametrize("lagging", range(3))
@pytest.mark.parametrize("policy", ["three", "coded"])
async def test_a_replica_that_missed_a_write_does_not_prove_a_deletion(
    policy, lagging, autojump_clock
):
    async with moving(policy=policy) as env:
        container = await env.container()
        name_hash = env.memory.hasher(container.account, CONTAINER, "k")
        voters = env.memory.placement.object(container.policy, name_hash)
        pull(env, voters[lagging])
        record = await env.put("k", BIG)
        bring_back(env)
        pull(env, voters[lagging - 1])
        with failing(env.memory, "open"), pytest.raises(UnavailableError):
            async with env.store.payloads.open(record, container.policy, name_hash):
                pass


@pytest.mark.parametrize("error", [ObjectMissingError, PayloadLostError, UnavailableError])
async def test_parts_stay_while_their_manifest_cannot_be_read(error, monkeypatch, autojump_clock):
    async def fail(*_):
        raise error("k")

    async with multipart_env(devices=3, replicas=3) as env:
        upload, parts = await fill(env)
        await env.complete(upload, parts)
        with monkeypatch.context() as patch, suppress(StoreError):
            patch.setattr(env.store, "manifest", fail)
            await env.multipart.reclaim_parts(ACCOUNT, BUCKET, "k", upload.id)
        assert await env.get("k") == WHOLE
