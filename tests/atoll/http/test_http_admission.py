"""Admission control: who is served under overload, who is shed, and who cannot starve others."""

import socket
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

import pytest
import trio
import trio.testing

from atoll.fairness.priority import has_priority, request_priority
from atoll.http import admission as module
from atoll.http.admission import SHED, Admission, release_slot
from atoll.http.limits import Limits
from atoll.http.service import Service
from atoll.world import real_world
from storage.processes.front import is_monitoring
from tests.atoll.http.http_harness import GET, echo, ignore_body
from tests.atoll.http.test_http_server import PUT, exchange, receive_all, responses, serving


class FastClient:
    def __init__(self, bytes_per_s=0):
        self._bytes_per_s = bytes_per_s

    def moved_bytes(self):
        return int(trio.current_time() * self._bytes_per_s)

    def is_stalled(self):
        return False


async def tenant_of(scope):
    return scope["tenant"]


class Model:
    """A server that records when each request was served or shed."""

    def __init__(self, nursery, slots):
        self.admission = Admission(is_monitoring, slots, identify=tenant_of)
        self.served, self.shed = [], []
        self._nursery = nursery

    def send(self, handler, client=None, body_bytes=0):
        self._nursery.start_soon(self.request, handler, client or FastClient(), "", body_bytes)

    async def request(self, handler, client, tenant="", body_bytes=0):
        ticket, scope = self.admission.open(client), {"raw_path": b"/a", "method": "GET"}
        scope["tenant"] = tenant
        arrived = trio.current_time()
        try:
            if not self.admission.try_enter(ticket, body_bytes):
                await self.admission.wait(ticket, scope)
            (self.shed if SHED in scope else self.served).append(trio.current_time() - arrived)
            if SHED not in scope:
                await handler()
        finally:
            self.admission.leave(ticket)


@asynccontextmanager
async def model(slots=4):
    async with trio.open_nursery() as nursery:
        server = Model(nursery, slots)
        nursery.start_soon(server.admission.run)
        yield server
        nursery.cancel_scope.cancel()
    assert server.admission._shares.free == slots
    assert not server.admission._shares.queues
    assert server.admission.tenant_count() == 0


QUICK = partial(trio.sleep, 0.2)  # with four slots, 20 requests a second


async def test_tenfold_load_is_served_at_full_rate_and_the_rest_is_shed(autojump_clock):
    async with model() as server:
        for _ in range(2000):
            server.send(QUICK)
            await trio.sleep(1 / 200)
        assert len(server.served) == pytest.approx(200, abs=4)
        assert max(server.served[-100:] + server.shed[-1000:]) < 0.6
        await trio.sleep(5)
        assert len(server.served) + server.admission.shed_count == 2000
        server.send(QUICK)
        await trio.sleep(0.01)
        assert server.served[-1] == 0


async def test_a_quiet_tenant_does_not_queue_behind_a_flood(autojump_clock):
    async def flood():
        for _ in range(1500):
            server.send(QUICK)
            await trio.sleep(1 / 200)

    async def handle():
        waits_s.append(trio.current_time() - sent_at)

    waits_s = []
    async with model() as server, trio.open_nursery() as nursery:
        nursery.start_soon(flood)
        for _ in range(10):
            await trio.sleep(0.53)
            sent_at = trio.current_time()
            await server.request(handle, FastClient(), "quiet")
    assert server.shed
    assert len(waits_s) == 10
    assert max(waits_s) == 0


@pytest.mark.slow
@pytest.mark.parametrize(("tenant", "pause_s"), [("quiet", 0), ("quiet", 4.5), ("", 1)])
async def test_another_tenant_does_not_slow_a_flood(autojump_clock, tenant, pause_s):
    async def flood():
        while True:
            nursery.start_soon(server.request, QUICK, FastClient(), "flood")
            await trio.sleep(1 / 80)

    async with model(slots=8) as server, trio.open_nursery() as nursery:
        nursery.cancel_scope.relative_deadline = 15
        nursery.start_soon(flood)
        while True:
            await trio.sleep(pause_s)
            await server.request(QUICK, FastClient(), tenant)
    assert server.shed
    assert len(server.served) >= 0.95 * 15 * 40


async def test_priority_is_limited_for_each_tenant_and_in_total(autojump_clock):
    async def handle(tenant):
        started.append((tenant, has_priority()))
        await trio.sleep(1)
        release_slot()
        assert not has_priority()

    started = []
    async with model(slots=40) as server, trio.open_nursery() as nursery:
        for _ in range(40):
            server.send(trio.sleep_forever)
        for tenant in ["", *"a" * 9, *"bcd"]:
            await trio.sleep(0.001)
            nursery.start_soon(server.request, partial(handle, tenant), FastClient(), tenant)
        await trio.sleep(1.5)
        assert started == [(tenant, True) for tenant in [*"a" * 8, *"bc"]]
        nursery.cancel_scope.cancel()


async def hog_cpu(clock, span_s):
    """Make every tick late."""
    end = trio.current_time() + span_s
    while trio.current_time() < end:
        clock.jump(0.07)
        await trio.testing.wait_all_tasks_blocked()


@pytest.mark.parametrize(("body_bytes", "per_tick"), [(0, 20), (2**20, 10)])
async def test_refusals_slow_down_while_the_process_is_short_of_cpu_time(
    autojump_clock, body_bytes, per_tick
):
    async with model() as server:
        for _ in range(500):
            server.send(QUICK, body_bytes=body_bytes)
        while not server.shed:
            await trio.sleep(0.013)
        assert len(server.shed) == per_tick
        await hog_cpu(autojump_clock, 0.5)
        before = len(server.shed)
        await hog_cpu(autojump_clock, 4 * 0.28 - 0.01)
        assert len(server.shed) - before == 4 * per_tick / 2
        assert len(set(server.shed[before:])) == 4  # batches
        assert server.admission.accept_pause_s()
        await trio.sleep(3)
        assert len(server.served) + len(server.shed) == 500
        assert not server.admission.accept_pause_s()


@pytest.mark.slow
async def test_a_refusal_has_a_deadline_even_without_cpu_time(autojump_clock):
    async with model() as server:
        for _ in range(1000):
            server.send(QUICK, body_bytes=2**20)
        await hog_cpu(autojump_clock, 20)
        assert 350 < len(server.shed) < 700
        await hog_cpu(autojump_clock, 10.5)
        assert len(server.served) + len(server.shed) == 1000


async def test_a_busy_process_without_a_flood_accepts_at_once(autojump_clock):
    async with model() as server:
        for _ in range(100):
            server.send(QUICK)
        await hog_cpu(autojump_clock, 2.8)
        assert server.shed
        assert not server.admission.accept_pause_s()


@pytest.mark.slow
async def test_accepting_pauses_only_when_no_client_is_waiting(monkeypatch):
    admission = Admission(is_monitoring)
    monkeypatch.setattr(admission, "accept_pause_s", lambda: 1000)
    listener = socket.create_server(("127.0.0.1", 0), backlog=200)
    async with AsyncExitStack() as stack:
        connect = partial(trio.open_tcp_stream, *listener.getsockname())
        clients = [await stack.enter_async_context(await connect()) for _ in range(100)]
        async with serving(echo, listener, admission=admission):  # the pause must not delay its end
            for client in clients:
                assert (await exchange(client, GET)).status == 200
            late = await stack.enter_async_context(await connect())
            await late.send_all(GET)
            with pytest.raises(trio.TooSlowError), trio.fail_after(0.1):
                await late.receive_some()


async def test_a_stop_does_not_wait_for_the_pace_of_refusals(autojump_clock):
    async with model() as server:
        for _ in range(1000):
            server.send(QUICK, body_bytes=2**20)
        await trio.sleep(3)
        Service(echo, Limits(), real_world().clock, print, admission=server.admission).stop()
        await trio.sleep(0.5)
        assert len(server.served) + len(server.shed) == 1000


async def test_the_next_request_of_a_connection_inherits_no_priority():
    admission = Admission(lambda _: False, identify=tenant_of)
    ticket = admission.open(FastClient())
    await admission.wait(ticket, {"tenant": "quiet"})
    assert has_priority()
    admission.leave(ticket)
    assert admission.try_enter(ticket, 0)
    assert request_priority.get() is None


async def test_a_burst_is_not_shed(autojump_clock):
    async with model() as server:
        for _ in range(44):
            server.send(QUICK)
        await trio.sleep(5)
        assert (len(server.served), server.shed) == (44, [])


async def throttled():
    release_slot()
    await trio.sleep_forever()


@pytest.mark.parametrize(
    ("handler", "bytes_per_s"), [(throttled, 0), (trio.sleep_forever, 100_000_000)]
)
async def test_throttled_requests_and_long_transfers_starve_nobody(
    autojump_clock, handler, bytes_per_s
):
    async with model() as server:
        for _ in range(12):
            server.send(handler, FastClient(bytes_per_s))
        await trio.sleep(0.01)
        server.send(QUICK)
        await trio.sleep(1)
        assert len(server.served) == 13


async def test_requests_that_hang_lose_their_slots(autojump_clock):
    async with model() as server:
        for _ in range(4):
            server.send(trio.sleep_forever)
        for _ in range(100):
            await trio.sleep(0.1)
            server.send(QUICK)
        assert server.shed
        assert server.served[-1] == 0


@pytest.mark.slow
async def test_slow_clients_starve_nobody():
    admission = Admission(is_monitoring, slots=1)
    async with serving(echo, admission=admission) as server:
        async with server.client() as slow, server.client() as other:
            await slow.send_all(PUT + b"Content-Length: 1\r\nExpect: 100-continue\r\n\r\n")
            assert b" 100 " in await slow.receive_some()
            await other.send_all(GET)
            assert (await responses(other))[0].status == 200
            await slow.send_all(b"x")
            assert (await responses(slow))[0].body == b"PUT /b x"
    assert admission.shed_count == 0


@pytest.mark.slow
async def test_a_shed_upload_is_never_requested_and_health_checks_pass(monkeypatch):
    monkeypatch.setattr(module, "BURST_S_MAX", 0.0)
    monkeypatch.setattr(module, "DELAY_S_MAX", 0.01)
    is_busy, is_done = trio.Event(), trio.Event()

    async def app(scope, receive, send):
        if SHED in scope:
            await send({"type": "http.response.start", "status": 503, "headers": []})
            await send({"type": "http.response.body"})
            return
        if scope["path"] == "/a":
            is_busy.set()
            await is_done.wait()
        await ignore_body(scope, receive, send)

    async with serving(app, admission=Admission(is_monitoring, slots=1)) as server:
        async with server.client() as first, server.client() as upload, server.client() as check:
            await first.send_all(GET)
            await is_busy.wait()
            await upload.send_all(PUT + b"Content-Length: 9\r\nExpect: 100-continue\r\n\r\n")
            assert (await receive_all(upload)).startswith(b"HTTP/1.1 503 ")
            for path in (b"/healthcheck", b"/-/metrics"):
                await check.send_all(GET.replace(b"/a", path))
                assert (await responses(check))[0].status == 200
            is_done.set()
            assert (await responses(first))[0].status == 200
