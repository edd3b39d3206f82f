"""The mechanisms that all agents share: loop, epoch, revisions and liveness limits."""

import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st

from atoll.agent import liveness, revisions
from atoll.agent.epoch import Epoch, StaleError
from atoll.agent.loop import SyncLoop, wake_up
from atoll.agent.revisions import Version, fill_page
from atoll.bus.memory import MemoryBus
from atoll.world import real_world


async def test_the_loop_syncs_when_due_or_woken(autojump_clock):
    bus, syncs, local = MemoryBus(real_world(), 10), [], trio.Semaphore(0)
    loop = SyncLoop(bus, "h1", group="net.h1", topic="net.changed")

    async def sync(was_woken):
        syncs.append((trio.current_time(), was_woken))
        await trio.sleep(2)
        return 10

    async def notify_at(time_s, *agents):
        await trio.sleep_until(time_s)
        await bus.notify("net.changed", wake_up(agents))

    async with trio.open_nursery() as nursery:
        await nursery.start(loop.listen)
        nursery.start_soon(lambda: loop.run(sync, local_change=local.acquire, debounce_s=1))
        await notify_at(5, "h2")
        await notify_at(15, "h1", "h2")
        await notify_at(15.5, "h1")  # joins the same sync
        await notify_at(17, "h1")  # during a sync, which may have missed the change
        await trio.sleep_until(25)
        local.release()
        await trio.sleep(5)
        nursery.cancel_scope.cancel()
    assert syncs == [(0, False), (12, False), (16, True), (19, True), (26, True)]


def test_an_epoch_never_goes_back_even_after_a_restart(tmp_path):
    disk, path = real_world().disk, tmp_path / "epoch"
    assert Epoch(disk, path).accept(7)
    assert path.read_bytes() == b"7"
    restarted = Epoch(disk, path)
    assert not restarted.accept(7)
    with pytest.raises(StaleError, match="epoch 6, but this host has seen 7"):
        restarted.accept(6)


def test_revisions_count_only_within_their_epoch():
    assert Version(2, 9).resume_after(2, start=0) == 9
    assert Version(1, 9).resume_after(2, start=0) == 0
    Version(2, 1).check_replaces(Version(1, 9))
    with pytest.raises(StaleError):
        Version(1, 9).check_replaces(Version(2, 1))


@given(st.lists(st.integers(1, 8)).map(sorted))
def test_pages_deliver_every_change_once(numbers):
    changes = [(revision, index) for index, revision in enumerate(numbers)]
    received, since, has_more = [], 0, True
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(revisions, "PAGE_SIZE_BYTES_MAX", 1)
        while has_more:
            newer = [change for change in changes if change[0] > since]
            documents, since, has_more = fill_page(newer, lambda n: {"n": n}, since=since, latest=9)
            assert len({numbers[document["n"]] for document in documents}) <= 1
            received += documents
    assert received == [{"n": index} for index in range(len(numbers))]
    assert since == 9


@pytest.mark.parametrize("limits", [liveness.COMPUTE, liveness.VOLUME, liveness.NET])
def test_an_agent_that_reports_on_time_is_up_and_keeps_its_lease(limits):
    assert limits.report_s + limits.record_s + liveness.CALL_DEADLINE_S < limits.down_s
    assert limits.report_s < limits.lease_s


def test_a_lease_expires_before_control_takes_the_work_away():
    compute, volume = liveness.COMPUTE, liveness.VOLUME
    assert compute.lease_s + liveness.CALL_DEADLINE_S + liveness.FENCE_S <= compute.down_s
    assert volume.lease_s < volume.down_s
