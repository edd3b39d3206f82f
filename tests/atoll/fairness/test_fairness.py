"""Who gets the next slot, and when a slot is taken back."""

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from atoll.failures import TooManyError
from atoll.fairness.limiter import FairLimiter, current_tenant, keeping_turn, urgently, working_for
from atoll.fairness.shares import URGENT, URGENT_IN_ROW_MAX, Shares
from atoll.policy import Caller
from atoll.web import admission
from atoll.web.admission import ProjectAdmission


def test_tenants_take_turns_after_urgent_work_which_cannot_starve_them():
    shares = Shares(1)
    for tenant in [*"aaabb", *[URGENT] * (URGENT_IN_ROW_MAX + 1)]:
        shares.push(tenant, tenant)
    assert list(iter(shares.pop, None)) == [*[URGENT] * URGENT_IN_ROW_MAX, "a", URGENT, *"baba"]


def test_the_tenant_with_the_fewest_slots_is_next_up_to_its_limit():
    shares = Shares(10, tenant_max=3)
    for tenant, held in ("a", 3), ("b", 2), ("c", 1):
        shares.take(tenant, held)
        shares.push(tenant, tenant)
    assert list(iter(shares.pop, None)) == ["c", "b"]


async def test_tasks_inherit_the_tenant_but_not_urgency():
    async def child():
        assert current_tenant() == "a"

    with working_for("a"), urgently():
        assert current_tenant() == URGENT
        async with trio.open_nursery() as nursery:
            nursery.start_soon(child)


@pytest.mark.parametrize("is_granted", [False, True])
async def test_a_cancelled_waiter_leaks_no_slot(autojump_clock, is_granted):
    limiter = FairLimiter(1)
    turn = await limiter.acquire()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(limiter.acquire)
        await wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
        if is_granted:
            limiter.release(turn)
    limiter.release(turn)
    with trio.fail_after(1):
        await limiter.acquire()


async def test_a_lease_runs_only_outside_of_the_protected_resource(autojump_clock):
    limiter = FairLimiter(1, lease_s=2)

    async def hold():
        with await limiter.acquire():
            with keeping_turn():
                await trio.sleep(10)
            await trio.sleep(100)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(hold)
        await trio.sleep(1)
        with await limiter.acquire():
            assert 12 <= trio.current_time() <= 12.5


async def test_a_project_at_ten_times_the_capacity_is_refused_alone(autojump_clock):
    gate, database, served, refused = ProjectAdmission(), FairLimiter(1), [], []

    async def request(project):
        caller, started = Caller(user_id="u", project_id=project), trio.current_time()
        try:
            async with gate.turn(caller), gate.turn(caller):  # as when EC2 calls Neutron
                with keeping_turn(), await database.acquire():
                    await trio.sleep(0.5)
            served.append((project, trio.current_time() - started))
        except TooManyError:
            refused.append(project)

    async with trio.open_nursery() as nursery:
        for number in range(600):
            nursery.start_soon(request, "flood" if number % 100 else "quiet")
            await trio.sleep(0.05)
        assert len(served) >= 59
    assert set(refused) == {"flood"}
    assert max(seconds for project, seconds in served if project == "quiet") <= 1.51
    assert max(seconds for _, seconds in served) <= admission.WAIT_S_MAX + 5


async def test_stalled_writes_do_not_hold_up_reads(autojump_clock):
    gate, caller = ProjectAdmission(), Caller(user_id="u", project_id="p")

    async def write():
        async with gate.turn(caller):
            with keeping_turn():
                await trio.sleep(10)

    async with trio.open_nursery() as nursery:
        for _ in range(admission.PROJECT_SLOTS):
            nursery.start_soon(write)
        await wait_all_tasks_blocked()
        async with gate.turn(caller, is_change=False):
            assert trio.current_time() == 0
