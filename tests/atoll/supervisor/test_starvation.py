"""The supervisor distinguishes a process that hangs from one that gets little CPU."""

import os

import pytest
import trio

from atoll.config import SupervisorSettings
from atoll.roles import RoleInstance
from atoll.supervisor import starvation
from atoll.supervisor.channel import Channel, pair
from atoll.supervisor.child import Child, ChildContext
from atoll.supervisor.starvation import Starvation, ThreadTimes, read_sample, starved_s
from tests.atoll.supervisor.test_supervisor import StuckProcess


class TrioClock:
    def monotonic_s(self):
        return trio.current_time()


@pytest.mark.parametrize(
    ("running", "waiting", "factor"),
    [(0, 0, 1), (1, 0, 1), (0.1, 0.9, 10)],
    ids=["sleeps", "spins", "starves"],
)
@pytest.mark.parametrize("deadline", ["silence_s_max", "ready_deadline_s"])
async def test_deadlines_leave_out_waits_for_a_cpu(
    autojump_clock, monkeypatch, tmp_path, running, waiting, factor, deadline
):
    def sample(_pids, *, descendants=True):
        now_s = trio.current_time()
        own = {1: {1: ThreadTimes(running * now_s, waiting * now_s)}}
        has_starved_guest = descendants and deadline == "silence_s_max"
        return own | ({2: {2: ThreadTimes(0, now_s)}} if has_starved_guest else {})

    async def spawn(_context):
        await trio.sleep(100)  # the fork server is still loading
        return StuckProcess(), Channel(ours)

    ours, theirs = pair()
    limits = {"silence_s_max": 3600, "ready_deadline_s": 3600, deadline: 10}
    settings, cloud = SupervisorSettings(**limits), Starvation(list, 10)
    child = Child(RoleInstance("w", "w"), [], settings, TrioClock(), lambda: None, cloud.total_s)
    monkeypatch.setattr(starvation, "read_sample", sample)
    monkeypatch.setattr(child, "_spawn", spawn)
    with theirs:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(child.run_once, ChildContext(tmp_path, "", 0))
            await trio.sleep(100.01)
            await child.enter()
            await trio.sleep(5 * factor)
            assert not child.reason
            await trio.sleep(6 * factor)
            assert child.reason


def test_threads_that_wait_while_their_process_runs_are_not_starved():
    spinning = dict.fromkeys(range(4), ThreadTimes(2.5, 7.5))
    assert starved_s({}, {1: spinning}, 10) == 0
    assert starved_s({}, {1: spinning, 2: {9: ThreadTimes(1, 6)}}, 10) == 6
    assert starved_s({}, {1: {1: ThreadTimes(0, 50)}}, 10) < 10


def test_the_kernel_reports_the_times_of_descendants():
    pid = os.getpid()
    assert read_sample([os.getppid() or pid, 2**30])[pid][pid].running_s > 0
    parent = os.getppid() or pid
    assert list(read_sample([parent], descendants=False)) == [parent]
