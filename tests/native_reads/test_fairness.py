"""An account's share of a worker does not follow its number of connections."""

import time
from statistics import median

import pytest
import trio

from atoll.http.admission import Admission
from tests.native_reads.in_process import (
    DEADLINE_S,
    heads,
    number_of,
    read,
    respond,
    running_worker,
    when_possible,
)
from tests.storage.node.native_nodes import MIB, data_of, until

pytestmark = pytest.mark.slow
STEPS = 15


async def flood(worker, tenant, connections, depth):
    """Send requests that the front has not begun yet. The sockets can hold all responses."""
    for sock in [await worker.lent(tenant) for _ in range(connections)]:
        sock.send(read(tenant) * depth)


async def test_accounts_take_turns(tmp_path):
    async with running_worker(tmp_path) as worker:
        modest = await worker.lent("b")
        await flood(worker, "a", connections=30, depth=40)
        before = worker.front.served
        modest.send(read("b") * 40)
        numbers = [number_of(head) - before for head in await heads(modest, 40)]
    assert numbers[0] <= 2
    assert numbers == list(range(numbers[0], numbers[0] + 80, 2))


async def test_slow_downloads_leave_reads_for_other_accounts(tmp_path):
    async with running_worker(tmp_path) as worker:
        await worker.put("large", data := data_of(MIB))
        first, received = worker.connect(), b""
        first.send(read("a", "large", "GET"))  # so that no download is declined as cold
        while not received.endswith(data):
            received += await when_possible(first.recv, MIB)

        slow = [worker.connect() for _ in range(130)]
        for sock in slow:
            sock.send(read("a", "large", "GET"))
        native = [sock for sock in slow if number_of(*await heads(sock))]
        await worker.lent("b")
        assert (len(native), worker.count("BUSY")) == (96, 34)

        for sock in native:
            sock.close()
        await until(lambda: worker.front.served == 98)
        await worker.lent("a")


async def test_accounts_that_have_left_do_not_use_up_the_table(tmp_path):
    async with running_worker(tmp_path) as worker:
        for number in range(600):
            worker.grants.remove(worker.grant(f"tenant-{number}"))
            worker.grants.collect()
        assert worker.grant("c")
        await worker.lent("c")


async def time_beside_flood(folder, tenants, step_s):
    """Return the front's CPU time, and all other time, for each step of a request in Python."""

    async def identify(scope):
        return scope["path"]

    async def app(scope, receive, send):
        if scope["path"] == "/bucket/0":
            await go.wait()
            for step in range(-2, STEPS):  # the first turns repay the setup
                started_s, busy_until_s = time.monotonic(), time.thread_time() + step_s
                while (paused_s := time.thread_time()) < busy_until_s:
                    pass
                await trio.lowlevel.checkpoint()
                if step >= 0:
                    front_s.append(time.thread_time() - paused_s)
                    other_s.append(time.monotonic() - started_s - front_s[-1])
            assert 60 < worker.front.served < 60 * 201
            done.set()
        await done.wait()
        await respond(scope, receive, send)

    go, done, front_s, other_s = trio.Event(), trio.Event(), [], []
    admission = Admission(lambda _: False, identify=identify)
    admission.try_enter = lambda *_: False  # as under overload, when it identifies tenants
    async with running_worker(folder, app, admission=admission) as worker:
        for number in range(tenants):
            worker.connect().send(read("python", str(number)))
        await flood(worker, "a", connections=60, depth=200)
        go.set()
        with trio.fail_after(DEADLINE_S):
            await done.wait()
    return front_s, other_s


async def test_a_flood_delays_each_step_of_a_request_in_python_only_briefly(tmp_path):
    front_s, _ = await time_beside_flood(tmp_path, tenants=1, step_s=0)
    assert median(front_s) < 0.0009


async def test_a_flood_gets_one_share_beside_many_accounts_in_python(tmp_path):
    front_s, other_s = await time_beside_flood(tmp_path, tenants=8, step_s=0.004)
    assert sum(front_s) < sum(other_s) / 2
