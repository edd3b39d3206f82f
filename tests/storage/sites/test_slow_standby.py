"""A slow standby keeps advancing while clients overwrite objects, and states only what is true."""

import gc
import weakref
from contextlib import asynccontextmanager, contextmanager
from dataclasses import replace
from itertools import count

import pytest
import trio

from storage.device import change_log
from storage.importer.source import SourceDownError
from storage.model.errors import ObjectMissingError, UnavailableError
from storage.sites import exports, follower, lease, primary
from storage.sites.change_feed import ChangeFeed
from storage.sites.exports import Exports
from storage.sites.marks import MarkedPrimary
from storage.sites.protocol import PrimaryClient
from storage.sites.site import DeviceNumbers
from storage.sites.versions import Versions
from tests.storage.sites import test_standby
from tests.storage.sites.test_standby import assert_equal

pytestmark = pytest.mark.slow
sites = test_standby.sites

LARGE_BYTES = exports.INLINE_BYTES_MAX + 1


def delay_responses(monkeypatch, **delays_s):
    call = PrimaryClient.call

    async def delayed(client, operation, *arguments):
        result = await call(client, operation, *arguments)
        await trio.sleep(delays_s.get(operation, 0))
        return result

    monkeypatch.setattr(PrimaryClient, "call", delayed)


def fail_calls(monkeypatch, name, error, times):
    method, calls = getattr(Exports, name), count()

    async def failing(*arguments):
        if next(calls) < times:
            raise error
        return await method(*arguments)

    monkeypatch.setattr(Exports, name, failing)


@asynccontextmanager
async def overwriting(a, b, size_bytes):
    """Overwrite an object every second, and check the stated time after each write."""

    async def write():
        acknowledged_ms = []
        for number in count(1):
            await a.put("hot", str(number).encode().ljust(size_bytes))
            acknowledged_ms.append(a.site.now_ms())
            await trio.sleep(1)
            complete_ms = (await b.operations.record()).complete_ms
            if due := sum(time_ms < complete_ms for time_ms in acknowledged_ms):
                assert int((await b.get("hot")).strip()) >= due

    async with trio.open_nursery() as nursery:
        nursery.start_soon(write)
        await trio.sleep(2)
        yield
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("entries_max", [2, 1000])
async def test_one_failed_read_of_a_hot_object_builds_no_queue(
    sites, monkeypatch, entries_max, autojump_clock
):
    a, b = sites
    await b.follow(a)
    monkeypatch.setattr(follower, "WAITING_ENTRIES_MAX", entries_max)
    delay_responses(monkeypatch, states=3, whole_state=3)
    fail_calls(monkeypatch, "_piece", ObjectMissingError("hot"), 1)
    async with overwriting(a, b, 20_000):
        await trio.sleep(20)
        assert await b.is_complete(12)
        assert entries_max == 2 or await ChangeFeed(a.site).local_backlog() < 10
    await assert_equal(a, b)
    with trio.fail_after(120):
        while await ChangeFeed(a.site).local_backlog():
            await trio.sleep(1)


@pytest.mark.parametrize("is_comparing", [False, True])
async def test_an_object_is_copied_although_it_changes_between_any_two_calls(
    sites, monkeypatch, is_comparing, autojump_clock
):
    a, b = sites
    await b.follow(a)
    monkeypatch.setattr(exports, "PIECE_BYTES", 50_000)
    delay_responses(monkeypatch, states=1.5, whole_state=1.5)
    async with overwriting(a, b, LARGE_BYTES):
        if is_comparing:
            await b.operations.rescan()
        assert await b.is_complete(30)
        assert await b.is_complete(10)
    await assert_equal(a, b)


@pytest.mark.parametrize("obstacle", ["release 0.4.0", "size"])
async def test_a_hot_object_that_needs_several_calls_holds_the_time_back(
    sites, monkeypatch, obstacle, autojump_clock
):
    a, b = sites
    await b.follow(a)
    if obstacle == "size":
        monkeypatch.setattr(exports, "WHOLE_BYTES_MAX", LARGE_BYTES - 1)
    else:
        monkeypatch.setattr(
            primary, "_WITH_SECRET", tuple({*primary._WITH_SECRET} - {"whole_state"})
        )
    delay_responses(monkeypatch, states=1.5, whole_state=1.5)
    async with overwriting(a, b, LARGE_BYTES):
        assert not await b.is_complete(25)
        assert a.calls.count("read") <= 6
        assert "photos/hot: it was replaced" in b.duty.lag().problem
    await assert_equal(a, b)


async def test_a_comparison_that_is_retried_needs_only_one_fence(
    sites, monkeypatch, autojump_clock
):
    a, b = sites
    await b.follow(a)
    for _ in range(2):
        a.calls.clear()
        fail_calls(monkeypatch, "children", UnavailableError("it is busy"), 3)
        await ChangeFeed(a.site).close_local()
        await b.catch_up()
        assert a.calls.count("settle") == 1


@pytest.mark.parametrize("fate", ["logged", "not remembered", "lost"])
async def test_a_deletion_during_a_slow_copy_is_applied(sites, monkeypatch, fate, autojump_clock):
    a, b = sites
    await b.follow(a)
    copy = Versions.copy

    async def copy_slowly(versions, reader, state, *rest):
        monkeypatch.setattr(Versions, "copy", copy)
        await trio.sleep(10)
        await copy(versions, reader, state._replace(data=bytes(LARGE_BYTES)), *rest)

    monkeypatch.setattr(Versions, "copy", copy_slowly)
    if fate == "not remembered":
        monkeypatch.setattr(follower, "WAITING_ENTRIES_MAX", 0)
    await a.put("key", bytes(LARGE_BYTES))
    await trio.sleep(1)
    delay_responses(monkeypatch, states=1)
    with monkeypatch.context() as patch:
        patch.setattr(change_log, "ENTRIES_MAX", 0 if fate == "lost" else 10)
        await a.call("DeleteObject", "key")
    await b.catch_up()
    assert await b.keys() == []


async def test_ring_steps_between_slow_passes_start_no_comparison(
    sites, monkeypatch, autojump_clock
):
    a, b = sites
    steps, numbers = count(), DeviceNumbers(frozenset({0}), 1)
    site = replace(a.site, rings=lambda: str(next(steps)), devices=lambda: numbers)
    monkeypatch.setattr(a, "_primary", primary.Primary(site))
    await b.follow(a)
    a.calls.clear()
    delay_responses(monkeypatch, changes=11)
    async with overwriting(a, b, 100):
        await b.catch_up()
        b.restart_keeper()
        await b.catch_up()
    assert "settle" not in a.calls


async def test_a_hot_object_of_several_pieces_is_copied(sites, monkeypatch, autojump_clock):
    a, b = sites
    await b.follow(a)
    fail_calls(monkeypatch, "read", ObjectMissingError("hot"), 1000)
    await a.put("hot", bytes(exports.PIECE_BYTES) + b"end", ServerSideEncryption="AES256")
    await assert_equal(a, b)


@pytest.mark.parametrize("step", [(Versions, "copy"), (MarkedPrimary, "whole_state")])
async def test_a_failed_copy_frees_its_data_at_once(sites, monkeypatch, step, autojump_clock):
    a, b = sites
    await b.follow(a)
    references = []

    async def fail(*_):
        data = memoryview(b"payload")
        references.append(weakref.ref(data))
        raise UnavailableError("it is busy")

    fail_calls(monkeypatch, "read", ObjectMissingError("hot"), 1000)
    monkeypatch.setattr(*step, fail)
    gc.disable()
    try:
        await a.put("hot", bytes(LARGE_BYTES))
        await trio.sleep(3)
        assert {reference() for reference in references} == {None}
    finally:
        gc.enable()


async def test_a_stuck_subject_does_not_keep_the_entries_of_others_in_the_logs(
    sites, monkeypatch, autojump_clock
):
    a, b = sites
    await b.follow(a)
    monkeypatch.setattr(follower, "WAITING_ENTRIES_MAX", 20)
    fail_calls(monkeypatch, "read", UnavailableError("it is busy"), 1000)
    for _ in range(20):
        await a.put("stuck", bytes(LARGE_BYTES))
    await trio.sleep(1)
    delay_responses(monkeypatch, states=3)
    fail_calls(monkeypatch, "_piece", ObjectMissingError("hot"), 1)
    async with overwriting(a, b, 100):
        await trio.sleep(30)
        assert await ChangeFeed(a.site).local_backlog() < 20 + 10


async def test_an_object_is_read_in_pieces_again_if_one_call_takes_too_long(
    sites, monkeypatch, autojump_clock
):
    async def time_out(*_):
        raise SourceDownError("the primary does not respond")

    a, b = sites
    await b.follow(a)
    fail_calls(monkeypatch, "read", ObjectMissingError("hot"), 1)
    monkeypatch.setattr(PrimaryClient, "whole_state", time_out)
    await a.put("hot", bytes(LARGE_BYTES))
    await assert_equal(a, b)


async def test_a_starved_primary_fences_once_and_at_the_normal_priority(sites, autojump_clock):
    @contextmanager
    def raise_priority():
        steps.append("raised")
        yield

    async def fence():
        steps.append("fence")
        await trio.sleep(2 * lease.LEASE_S)

    (a, b), steps = sites, []
    a.duty._fence, a.duty._raise_priority = fence, raise_priority
    a.duty._tend_logs = lambda: trio.sleep(lease.LEASE_S if steps else 0)  # delays the renewals
    await b.follow(a)
    assert steps == ["raised", "fence"]
