"""A former voter's record that all voters lack is a failed write, unless they have lost data."""

from unittest.mock import AsyncMock, MagicMock

import pytest

from storage.auditor.trash_review import TrashReview
from storage.device.comparison import Copy
from storage.duties.duty import free_duty
from storage.fleet import devices, recovery
from storage.model.mutation import Authority, PutObject, WithdrawObject
from storage.placement.epochs import Epochs
from storage.replica import reads
from storage.replica.interface import ReadNotOfferedError
from storage.replicator.handoff_return import HandoffReturn
from storage.replicator.losses import record_loss
from storage.replicator.obsolete import ObsoleteRecords
from storage.settings import StorageSettings
from storage.writer.client import DeviceUnavailableError
from tests.storage.pauses import paused
from tests.storage.proxy.erasure.erasure_env import coded
from tests.storage.proxy.erasure.test_resent_records import DATA, put, resend
from tests.storage.reconstructor.reconstruction import RESENT_S_MAX, Keeper
from tests.storage.reconstructor.test_reconstructor import later
from tests.storage.replicator.test_replicator import replicator_of


@pytest.fixture
async def env(autojump_clock):
    async with coded() as env:
        replicas = [env.memory.voters.replicas[number] for number in env.devices("o")]
        env.voters, env.former = replicas[:3], replicas[5]
        yield env


async def leave_last_copy(env):
    """The voters fall back to the previous write, as if they were filled from a stale survivor."""
    stale, record, name_hash = await put(env, DATA[::-1]), await put(env, DATA), env.prefix("o")[2:]
    await env.former.take([PutObject(0, name_hash, record, authority=Authority.PEER)], 5)
    for voter in env.voters:
        await voter.take([WithdrawObject(0, name_hash, record.write_id, record.changed)], 5)
        await voter.take([PutObject(0, name_hash, stale, authority=Authority.MAJORITY)], 5)
        assert await voter.read(reads.RECORDS, env.prefix("o")) == [stale]


async def hand_on(env):
    """Return how many copies the voters got."""
    memory, duty = env.memory, free_duty(env.memory.world.clock)
    parts = memory.placement, memory.voters.replicas, env.former, duty, memory.store.collector
    report = await HandoffReturn(*parts).run_once(ObsoleteRecords(memory.store, 86400))
    return report.records_pushed


async def accept_loss(running, number, monkeypatch):
    folder = MagicMock(failure=lambda: None, is_filled=lambda: False)
    monkeypatch.setattr(devices, "DeviceFolder", lambda *_: folder)
    monkeypatch.setattr(devices, "ask_nodes", AsyncMock(return_value={}))
    await devices.Replacement(running, number).accept_loss()


async def recover(running, _number, monkeypatch):
    monkeypatch.setattr(recovery, "RingsFile", MagicMock())
    monkeypatch.setattr(recovery, "_install_here", MagicMock())
    await recovery._handle(running, None, (), b"")


@pytest.mark.parametrize("command", [accept_loss, recover])
async def test_the_last_copy_returns_after_a_loss(
    env, command, monkeypatch, tmp_path, autojump_clock
):
    await leave_last_copy(env)
    memory, new = env.memory, env.voters[1]
    node = MagicMock(store=memory.store, placement=memory.placement, replicas={new.number: new})
    node.local.by_number = node.follower.rings.devices = node.replicas
    node.follower.rings.out, new.is_filled = set(), False
    await command(MagicMock(node=node, world=memory.world, data=tmp_path), new.number, monkeypatch)
    new.is_filled = True
    assert await hand_on(env) == 3
    assert await env.get("o") == DATA


async def test_the_last_copy_stays_while_new_disks_have_no_vote(env, autojump_clock):
    await leave_last_copy(env)
    env.voters[1].is_filled = env.voters[2].is_filled = False
    await hand_on(env)
    assert await env.former.read(reads.RECORDS, env.prefix("o"))


async def test_a_new_disk_inherits_the_loss(env, autojump_clock):
    await leave_last_copy(env)
    await record_loss(env.memory.store, env.former)
    env.voters[0].is_filled = False
    await replicator_of(env.memory, env.voters[0].number).run_once()
    env.voters[0].is_filled = True
    assert await hand_on(env) == 3


async def test_an_older_node_may_have_accepted_a_loss(env, autojump_clock):
    await leave_last_copy(env)
    old = env.voters[1]

    async def read(what, *arguments):
        if what is reads.ACCEPTED_LOSS:
            raise ReadNotOfferedError(old.number, "0.4.0")
        return await type(old).read(old, what, *arguments)

    old.read = read
    env.voters[0].is_filled = False
    report = await replicator_of(env.memory, env.voters[0].number).run_once()
    assert (report.silent, report.records_failed) == (set(), 0)
    env.voters[0].is_filled = True
    assert await hand_on(env) == 3


async def test_a_loss_protects_a_write_from_a_clock_within_the_configured_drift(
    env, autojump_clock
):
    env.memory.store.clock.drift_ms_max = 600_000
    later(env, 1100)
    await leave_last_copy(env)
    later(env, -1100)
    await record_loss(env.memory.store, env.voters[1])
    assert await hand_on(env) == 3


@pytest.mark.parametrize(("drift_ms", "margin_s"), [(10, 20), (10_000, 20), (600_000, 1200)])
async def test_a_deleted_object_does_not_return_within_the_configured_drift(
    env, drift_ms, margin_s, autojump_clock
):
    store, record, name_hash = env.memory.store, await put(env, b"small"), env.prefix("o")[2:]
    copy = Copy(name_hash, record, b"small")
    for voter in env.voters:  # by a clock that is ahead, the tombstone was old enough
        await voter.take([WithdrawObject(0, name_hash, record.write_id, record.changed)], 5)
    store.clock.drift_ms_max = drift_ms
    later(env, 86400 - margin_s - 1)
    assert await ObsoleteRecords(store, 86400).may_copy(0, copy, env.voters)
    later(env, 2)
    assert not await ObsoleteRecords(store, 86400).may_copy(0, copy, env.voters)


@pytest.mark.parametrize("drift_ms", [10, 10_000, 15_000, 3_600_000])
async def test_a_recent_write_is_not_obsolete_at_any_drift(env, drift_ms, autojump_clock):
    store, record, name_hash = env.memory.store, await put(env, b"small"), env.prefix("o")[2:]
    for voter in env.voters:  # it has not reached them yet
        await voter.take([WithdrawObject(0, name_hash, record.write_id, record.changed)], 5)
    store.clock.drift_ms_max = drift_ms
    age_s = StorageSettings(clock_drift_ms_max=drift_ms, reclaim_age_s=60).tombstone_age_s()
    copy = Copy(name_hash, record, b"small")
    later(env, max(35, 3 * drift_ms / 1000))  # the writer's clock may be behind
    assert await ObsoleteRecords(store, age_s).find(0, [copy], env.voters, 3) == []


async def test_a_loss_does_not_protect_later_writes(env, autojump_clock):
    await record_loss(env.memory.store, env.voters[1])
    later(env, 3600)
    await leave_last_copy(env)
    assert await hand_on(env) == 0


async def test_the_trash_does_not_bring_back_a_failed_write_that_is_listed(env, autojump_clock):
    env.memory.devices[env.former.number].writer.trash.is_enabled = True
    store, record = env.memory.store, await put(env, DATA)
    await put(env, b"rival")
    await resend(env, record, [env.former.number])
    (resent,) = await env.former.read(reads.RECORDS, env.prefix("o"))
    target = store.records.writes.target(env.container, "o")
    await store.records.writes.list(target, [target.rows.current(resent, resent.changed)])
    later(env, RESENT_S_MAX)
    await Keeper(env).settle()
    await hand_on(env)
    assert await env.former.read(reads.TRASH_PAGE, 0)
    await TrashReview(store, [env.former], Epochs(), free_duty(store.world.clock), 1).run_whole()
    assert await env.get("o") == b"rival"


async def test_a_loss_that_is_accepted_before_the_proof_saves_the_last_copy(env, autojump_clock):
    await leave_last_copy(env)
    async with paused(lambda: hand_on(env), env.memory.store.collector, "collect"):
        await record_loss(env.memory.store, env.voters[1])
    assert await hand_on(env) == 3
    assert await env.get("o") == DATA


async def test_a_failed_write_that_cannot_be_dropped_is_not_handed_on(env, autojump_clock):
    await leave_last_copy(env)
    env.former.take = AsyncMock(side_effect=DeviceUnavailableError("its disk process restarts"))
    assert await hand_on(env) == 0
    del env.former.take
    assert await hand_on(env) == 0
    assert not await env.former.read(reads.RECORDS, env.prefix("o"))
