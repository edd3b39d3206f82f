"""A writer that loses a race sends its record again, so its fragments must still be there."""

from functools import partial

import pytest
import trio

from storage.duties.duty import free_duty
from storage.model.mutation import Authority, DropFragments, PutObject
from storage.model.object import tombstone
from storage.proxy.engine import Versioning
from storage.proxy.erasure.repair import debt_of
from storage.replica import reads
from storage.replicator.handoff_return import HandoffReturn
from storage.replicator.obsolete import ObsoleteRecords
from tests.storage.pauses import paused
from tests.storage.proxy.erasure.erasure_env import coded, some_bytes
from tests.storage.reconstructor.reconstruction import AGE_S, RESENT_S_MAX, Keeper
from tests.storage.reconstructor.test_reconstructor import bring_back, later, pull

DATA = some_bytes(5000)


@pytest.fixture
async def store():
    async with coded() as store:
        yield store


async def put(store, data):
    """Return the record as its first voter has it."""
    await store.put("o", data)
    await trio.sleep(1)
    replica = store.memory.devices[store.devices("o")[0]].replica
    return (await replica.read(reads.RECORDS, store.prefix("o")))[0]


async def resend(store, record, devices):
    now = store.memory.clock.now()
    record = record._replace(created=now, changed=now)
    request = PutObject(0, store.prefix("o")[2:], record, authority=Authority.PEER)
    for device in devices:
        await store.memory.devices[device].replica.commit([request], 5)


async def test_a_record_does_not_count_as_its_own_successor(autojump_clock, store):
    holder, silent, _lagging = store.devices("o")[:3]
    record = await put(store, DATA)
    await put(store, b"rival")
    await resend(store, record, (holder, silent))
    pull(store, silent)
    later(store, RESENT_S_MAX)
    await Keeper(store).settle()
    bring_back(store)
    assert await store.get("o") == DATA


async def test_a_write_that_lacks_a_fragment_gets_time_to_be_resent(autojump_clock, store):
    devices = store.devices("o")
    pull(store, devices[5])
    record = await put(store, DATA)
    bring_back(store)
    pull(store, devices[2])
    await put(store, b"rival")
    bring_back(store)
    await Keeper(store).settle()
    await resend(store, record, devices[:3])
    assert await store.get("o") == DATA


async def test_a_write_must_be_old_before_its_voters_are_asked(autojump_clock, store):
    record = await put(store, DATA)
    await put(store, b"rival")
    device, (fragment,) = store.held("o", record.write_id).popitem()
    settle = partial(Keeper(store).repairs.settle, debt_of(fragment, device))
    async with paused(settle, store.memory.voters, "read", after=True):
        await resend(store, record, store.devices("o")[:3])
        later(store, AGE_S + 1)
    assert await store.get("o") == DATA


async def test_a_silent_voter_may_hold_a_resent_record(autojump_clock, store):
    silent = store.devices("o")[1]
    record = await put(store, DATA)
    await put(store, b"rival")
    await resend(store, record, [silent])
    pull(store, silent)
    later(store, RESENT_S_MAX)
    await Keeper(store).settle()
    assert len(store.held("o", record.write_id)) == 6
    await put(store, b"newer than any resent record")
    await Keeper(store).settle()
    assert list(store.held("o", record.write_id)) == [silent]


async def test_a_resent_record_does_not_hide_the_loss_of_its_fragments(autojump_clock, store):
    record, devices = await put(store, DATA), store.devices("o")
    await resend(store, record, devices[1:3])
    drop = DropFragments(store.container.policy, store.prefix("o")[2:], record.write_id)
    for device in devices[3:]:
        await store.memory.devices[device].replica.commit([drop], 5)
    assert (await Keeper(store).sweep()).lost == 1


async def delete(store, versioned=Versioning.OFF):
    await store.memory.store.delete_object(store.container, "o", versioned=versioned)


@pytest.mark.parametrize("versioned", [Versioning.OFF, Versioning.SUSPENDED])
async def test_a_write_that_overtakes_a_deletion_is_readable(autojump_clock, store, versioned):
    silent = store.devices("o")[1]
    record = await put(store, DATA)
    await delete(store, versioned)
    await resend(store, record, [silent])
    pull(store, silent)
    later(store, RESENT_S_MAX)
    await Keeper(store).settle()
    bring_back(store)
    assert await store.get("o") == DATA


async def test_deleting_an_old_object_frees_space_during_an_outage(autojump_clock, store):
    silent = store.devices("o")[1]
    record = await put(store, DATA)
    pull(store, silent)
    later(store, RESENT_S_MAX)
    await delete(store)
    await Keeper(store).settle()
    assert list(store.held("o", record.write_id)) == [silent]


async def test_two_failed_deletions_do_not_add_up_to_a_majority(autojump_clock, store):
    """Between them, a round stored the object again on the voter that is silent now."""
    first, silent, last = store.devices("o")[:3]
    record = await put(store, DATA)
    later(store, RESENT_S_MAX)
    deletion = tombstone("AUTH_a", "c", "o", record.container_id, store.memory.clock.now())
    for device, failed in ((first, deletion), (silent, record), (last, deletion)):
        await resend(store, failed, [device])
    pull(store, silent)
    await Keeper(store).settle()
    bring_back(store)
    pull(store, last)
    assert await store.get("o") == DATA


@pytest.mark.parametrize("rejoins", [False, True])
@pytest.mark.parametrize("is_deleted", [False, True])
async def test_a_former_voter_does_not_bring_back_a_write_without_fragments(
    autojump_clock, store, monkeypatch, is_deleted, rejoins
):
    memory, former = store.memory, store.devices("o")[5]
    record = await put(store, DATA)
    await (delete(store) if is_deleted else put(store, b"rival"))
    expected = await memory.store.object(store.container, "o")
    await resend(store, record, [former])
    later(store, RESENT_S_MAX)
    await Keeper(store).settle()
    assert not store.held("o", record.write_id)

    replicas, obsolete = memory.voters.replicas, ObsoleteRecords(memory.store, 86400)
    duty = free_duty(memory.world.clock)
    handoffs = HandoffReturn(
        memory.placement, replicas, replicas[former], duty, memory.store.collector
    )
    if rejoins:
        voters = memory.placement.voters_of_objects(0)
        newcomers = [() if former in some else (former,) for some in voters]
        monkeypatch.setattr(memory.placement, "newcomers_of_objects", lambda _: newcomers)
        assert await handoffs.drop_obsolete(obsolete)
    else:
        await handoffs.run_once(obsolete)
    assert await memory.store.object(store.container, "o") == expected
    assert not await replicas[former].read(reads.RECORDS, store.prefix("o"))
