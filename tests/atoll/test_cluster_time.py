"""Whatever one clock does, no date arrives early, and no timestamp ages early."""

from hypothesis import given, settings
from hypothesis import strategies as st

from atoll.cluster_time import FORMER_MAX, TOLERANCE_S, ClockHistory, ClusterTime
from atoll.world import wall_s
from atoll.world.simulated import SimulatedClock

AGE_S = 480
DAY_S = 86_400
ERRORS_S = st.sampled_from([0, 0, 5, -5, 600, -600, DAY_S, -DAY_S]) | st.integers(-DAY_S, DAY_S)
STEPS = st.lists(st.tuples(ERRORS_S, st.integers(1, AGE_S), st.booleans()), max_size=30)


@settings(max_examples=40, deadline=None, derandomize=True)
@given(nodes=st.integers(1, 5), is_ours=st.booleans(), steps=STEPS)
def test_one_wrong_clock_only_delays(nodes, is_ours, steps):
    clock, errors_s, stamps = SimulatedClock(), [0] * nodes, []
    epoch_s = wall_s(clock)

    def peers():
        return [epoch_s + error_s for error_s in errors_s[1:]]

    time = ClusterTime(clock, peers)
    for error_s, pause_s, restarts in [*steps, (0, AGE_S, True), (0, AGE_S, True)]:
        errors_s[0 if is_ours else -1] = error_s
        clock.offset_ns = errors_s[0] * 10**9
        time.observe()
        clock.skipped_s += pause_s
        now_s = clock.monotonic_s()
        if restarts:
            time = ClusterTime(clock, peers, time.observe())
        stamps += [(now_s, epoch_s + now_s + error_s) for error_s in errors_s]
        for drawn_s, stamp_s in stamps:
            assert not time.is_older(stamp_s, AGE_S) or now_s - drawn_s >= AGE_S - 2 * TOLERANCE_S
        assert nodes == 1 or time.confirmed_s() <= epoch_s + now_s
        assert nodes < 3 or time.confirmed_s() == epoch_s + now_s
    assert time.is_older(wall_s(clock) - AGE_S - 2 * TOLERANCE_S, AGE_S)


def test_a_node_that_hears_no_other_confirms_nothing_but_collects_garbage_later():
    clock = SimulatedClock()
    time = ClusterTime(clock, lambda: [None])
    assert (time.confirmed_s(), time.estimate_s()) == (0, wall_s(clock))
    assert not time.is_older(0, AGE_S)
    clock.skipped_s += AGE_S
    assert time.is_older(0, AGE_S)


def test_the_history_of_a_racing_clock_is_bounded_and_keeps_its_lowest_offset():
    history = ClockHistory(0, 0)
    for now_s in range(1, 100):
        history = history.after(60 * now_s, now_s)
    assert len(history.former) == FORMER_MAX
    assert all(history.lowest_s(since_s) <= 60 * (since_s - 1) for since_s in range(1, 100))
