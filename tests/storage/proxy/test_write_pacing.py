"""Which devices writes wait for, and how much may queue for the others."""

import random

import pytest

from storage.model.mutation import ClearDue
from storage.model.stragglers import PAUSE_S_MAX, Stragglers
from storage.proxy.agreement.backlog import AGE_S_MAX, COMMITS_MAX, Backlog


def write(stragglers, times_s, now_s=0.0):
    quorum_s = sorted(times_s)[1]
    for number, time_s in enumerate(times_s):
        stragglers.record(number, quorum_s, max(0.0, time_s - quorum_s), now_s)


@pytest.mark.parametrize(("mean_s", "writes"), [(0.001, 1), (0.05, 1), (2.0, 32)])
def test_noise_that_all_devices_share_makes_no_straggler(mean_s, writes):
    stragglers, draw = Stragglers(2.0), random.Random(1).expovariate
    stragglers.writes = writes
    for _ in range(3000):
        write(stragglers, [draw(1 / mean_s) for _ in range(3)])
        assert not any(stragglers.was_straggler(number) for number in range(3))


def test_a_slow_device_delays_writes_by_its_credit_and_can_recover():
    stragglers, delay_s = Stragglers(2.0), 0.0
    while stragglers.patience_s(2, 0.01, 0.0):
        write(stragglers, [0.01, 0.01, 0.21])
        delay_s += 0.2
    assert 2 < delay_s < 2.5
    assert 0 < stragglers.patience_s(2, 0.01, PAUSE_S_MAX) < 0.2
    for _ in range(200):
        write(stragglers, [0.01] * 3, PAUSE_S_MAX)
    assert stragglers.patience_s(2, 0.01, PAUSE_S_MAX) > 2


def test_a_backlog_is_bounded_in_length_and_age():
    backlog, group = Backlog(), [ClearDue(b"")]
    assert sum(backlog.add(key, group, 0.0) for key in range(2 * COMMITS_MAX)) == COMMITS_MAX
    assert backlog.admits(group, AGE_S_MAX, True)
    assert not backlog.admits(group, AGE_S_MAX + 1, False)
    for key in range(COMMITS_MAX):
        backlog.remove(key)
    assert backlog.admits(group, AGE_S_MAX + 1, True)


def test_an_old_stall_does_not_leave_a_device_on_probation():
    stragglers = Stragglers(2.0)
    stragglers.record_timeout(2, 0.0)
    assert stragglers.patience_s(2, 0.01, 10.0) < 0.2
    write(stragglers, [0.01, 0.01, 0.2], 100.0)
    assert stragglers.patience_s(2, 0.01, 100.0) > 1.5
    assert not stragglers.was_straggler(2)
