"""Hard quotas: many processes at once never pass a limit, and what is not used comes back."""

from __future__ import annotations

import pytest
import trio
import trio.testing
from hypothesis import given
from hypothesis import strategies as st

from storage.model.errors import (
    ContainerMissingError,
    OutcomeUnknownError,
    PreconditionFailedError,
    QuotaExceededError,
    StoreError,
    UnavailableError,
)
from storage.model.listing import Query
from storage.model.quotas import NOTHING, UNLIMITED, Amount, Scope, container_limit, grant
from storage.model.reserved import parts_of
from storage.proxy.quotas.lease import QuotaLease
from tests.storage.memory_store import BytesBody
from tests.storage.proxy.quota_cluster import (
    ACCOUNT,
    DEADLINE_S,
    PLAIN,
    Process,
    QuotaCluster,
    put,
    quota_cluster,
)

Autojump = trio.testing.MockClock
OF_C = Scope(ACCOUNT, "c")


# one writer


async def test_one_writer_fills_a_quota_to_the_last_byte(autojump_clock: Autojump) -> None:
    async with quota_cluster() as cluster:
        await cluster.limit(bytes=5000, count=1000)
        for number in range(50):
            await put(cluster.store, f"o{number}", 99)
        await put(cluster.store, "last", 50)
        for size_bytes in (1, 50):
            with pytest.raises(QuotaExceededError):
                await put(cluster.store, "more", size_bytes)
        await put(cluster.store, "empty", 0)
        assert await cluster.used() == (5000, 52)


async def test_a_write_that_arrives_as_its_slice_expires_counts(autojump_clock, monkeypatch):
    async def settle(*_):
        await cluster.store.put_object(unlimited, "late", PLAIN, BytesBody(bytes(100)))
        return {}

    async with quota_cluster() as cluster:
        unlimited = await cluster.container()
        await cluster.limit(bytes=100)
        monkeypatch.setattr(QuotaLease, "_of_others", settle)
        with pytest.raises(QuotaExceededError):
            await put(cluster.store, "more", 1)


async def test_the_last_object_is_the_one_that_the_limit_names(autojump_clock: Autojump) -> None:
    async with quota_cluster() as cluster:
        await cluster.limit(count=3)
        for number in range(3):
            await put(cluster.store, f"o{number}", number)
        with pytest.raises(QuotaExceededError):
            await put(cluster.store, "more", 0)
        with pytest.raises(QuotaExceededError):
            await put(cluster.store, "o1", 0)  # it may not be the one that is replaced
        await cluster.store.delete_object(await cluster.container(), "o1")
        await put(cluster.store, "other", 7)
        assert (await cluster.used())[1] == 3


@pytest.mark.parametrize("is_announced", [True, False])
@pytest.mark.parametrize("size_bytes", [800, 5000])
async def test_of_what_is_refused_nothing_is_stored(
    size_bytes: int, is_announced: bool, autojump_clock: Autojump
) -> None:
    async with quota_cluster() as cluster:
        await cluster.limit(bytes=size_bytes - 1)
        with pytest.raises(QuotaExceededError):
            await put(cluster.store, "o", size_bytes, is_announced=is_announced)
        assert await cluster.used() == (0, 0)
        assert await cluster.store.object(await cluster.container(), "o") is None
        assert not cluster.memory.disk.files
        await cluster.limit(bytes=size_bytes)
        await put(cluster.store, "o", size_bytes, is_announced=is_announced)


async def test_a_body_of_unknown_length_is_cut_off_at_the_limit(autojump_clock: Autojump) -> None:
    async with quota_cluster() as cluster:
        await cluster.limit(bytes=10_000)
        body = BytesBody(bytes(1_000_000), piece=1000)
        with pytest.raises(QuotaExceededError):
            await cluster.store.put_object(await cluster.container(), "o", PLAIN, body)
        assert len(body._pieces) > 900


async def test_what_was_refused_for_another_reason_is_free_again(autojump_clock: Autojump) -> None:
    def refuse(_: object) -> None:
        raise PreconditionFailedError("no")

    async with quota_cluster() as cluster:
        await cluster.limit(bytes=100)
        container = await cluster.container()
        for _ in range(3):
            with pytest.raises(PreconditionFailedError):
                await cluster.store.put_object(
                    container, "o", PLAIN, BytesBody(bytes(100)), size_bytes=100, condition=refuse
                )
            body = BytesBody(bytes(60), piece=7, breaks=True)
            with pytest.raises(StoreError):
                await cluster.store.put_object(container, "o", PLAIN, body)
        await put(cluster.store, "o", 100)


async def test_a_condition_that_fails_late_leaves_nothing_out(autojump_clock: Autojump) -> None:
    """The judge is asked again with the write, when what it needs is taken."""
    async with quota_cluster() as cluster:
        await cluster.limit(bytes=100)
        asked = 0

        def refuse_later(_: object) -> None:
            nonlocal asked
            asked += 1
            if asked > 1:
                raise ValueError("not one of the store's own errors")

        with pytest.raises(ValueError, match="not one"):
            await cluster.store.put_object(
                await cluster.container(), "o", PLAIN, BytesBody(bytes(100)), condition=refuse_later
            )
        await put(cluster.store, "o", 100)


async def test_a_deleted_container_is_told_of(autojump_clock: Autojump) -> None:
    async with quota_cluster() as cluster:
        await cluster.limit(bytes=100)
        container = await cluster.container()
        await cluster.store.delete_container(ACCOUNT, "c")
        with pytest.raises(ContainerMissingError):
            await cluster.store.put_object(container, "o", PLAIN, BytesBody(b"x"))
        await cluster.store.create_container(ACCOUNT, "c", {})
        await cluster.limit(bytes=1)
        await put(cluster.store, "o", 1)


# accounts


async def test_an_account_counts_what_all_its_containers_hold(autojump_clock: Autojump) -> None:
    async with quota_cluster() as cluster:
        await cluster.limit_account(bytes=100, count=4)
        await cluster.store.create_container(ACCOUNT, "d", {})
        await put(cluster.store, "o", 60)
        await put(cluster.store, "o", 40, container="d")
        with pytest.raises(QuotaExceededError):
            await put(cluster.store, "p", 1)
        await put(cluster.store, "p", 0)
        await put(cluster.store, "p", 0, container="d")
        with pytest.raises(QuotaExceededError) as refusal:
            await put(cluster.store, "q", 0)
        assert refusal.value.policy is None
        summary = await cluster.store.account(ACCOUNT)
        assert summary is not None
        assert (summary[1].size_bytes, summary[1].objects) == (100, 4)


async def test_what_the_system_keeps_in_an_account_counts_in_its_bytes_alone(
    autojump_clock: Autojump,
) -> None:
    async with quota_cluster() as cluster:
        await cluster.limit_account(bytes=100, count=1)
        await cluster.store.create_container(ACCOUNT, "\0config\0c", {})
        for number in range(3):
            await put(cluster.store, f"o{number}", 20, container="\0config\0c")
        with pytest.raises(QuotaExceededError):
            await put(cluster.store, "o", 41)
        await put(cluster.store, "o", 40)
        with pytest.raises(QuotaExceededError):
            await put(cluster.store, "o9", 1, container="\0config\0c")


async def test_a_policy_of_an_account_has_a_quota_of_its_own(autojump_clock: Autojump) -> None:
    async with quota_cluster() as cluster:
        await cluster.limit_account(bytes_policy_0=100, bytes_policy_1=0)
        await put(cluster.store, "o", 100)
        with pytest.raises(QuotaExceededError) as refusal:
            await put(cluster.store, "p", 1)
        assert refusal.value.policy == 0


async def test_parts_of_uploads_count_in_the_bytes_of_their_bucket(
    autojump_clock: Autojump,
) -> None:
    async with quota_cluster() as cluster:
        await cluster.limit(bytes=100, count=1)
        parts = parts_of(await cluster.container())
        await cluster.store.create_container(ACCOUNT, parts, {})
        for number in range(10):
            await put(cluster.store, f"k\0u/{number}/a", 10, container=parts)
        with pytest.raises(QuotaExceededError):
            await put(cluster.store, "k\0u/11/a", 1, container=parts)
        with pytest.raises(QuotaExceededError):
            await put(cluster.store, "o", 1)


# changes of a quota


async def test_a_quota_that_is_changed_holds_for_all_processes_at_once(
    autojump_clock: Autojump,
) -> None:
    async with quota_cluster() as cluster:
        processes = [await cluster.start() for _ in range(3)]
        await cluster.limit(bytes=100_000)
        for number, process in enumerate(processes):
            await put(process.store, f"o{number}", 100)  # each holds a slice by now
        await cluster.limit(bytes=400)
        await put(processes[0].store, "p", 100)
        for process in processes:
            with pytest.raises(QuotaExceededError):
                await put(process.store, "q", 1)
        await cluster.limit(bytes=500)
        await put(processes[1].store, "q", 100)
        await cluster.store.update_container(ACCOUNT, "c", {"x-container-meta-quota-bytes": ""})
        for number, process in enumerate(processes):
            await put(process.store, f"r{number}", 5000)


async def test_a_write_that_takes_its_time_is_held_to_a_quota_set_meanwhile(
    autojump_clock: Autojump,
) -> None:
    class SlowBody(BytesBody):
        async def receive(self) -> bytes:
            await trio.sleep(1)
            return await super().receive()

    async with quota_cluster() as cluster:
        container = await cluster.container()
        errors: list[Exception] = []

        async def write() -> None:
            body = SlowBody(bytes(50))
            with pytest.raises(QuotaExceededError):
                await cluster.store.put_object(container, "slow", PLAIN, body, size_bytes=50)
            errors.append(QuotaExceededError("c"))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(write)
            await trio.sleep(0.5)
            await cluster.limit(bytes=60)
            await put(cluster.store, "quick", 20)
        assert errors
        assert await cluster.used() == (20, 1)


# many processes


async def test_what_a_process_does_not_use_comes_back(autojump_clock: Autojump) -> None:
    async with quota_cluster() as cluster:
        one, other = await cluster.start(), await cluster.start()
        await cluster.limit(bytes=100_000, count=1000)
        await put(one.store, "o", 10)
        await put(other.store, "all", 99_990)  # it waits for the rest of the other's slice
        assert (await cluster.used())[0] == 100_000
        await trio.sleep(2)
        assert not one.store.quotas._leases


async def test_the_slice_of_a_process_that_died_comes_back_in_time(
    autojump_clock: Autojump,
) -> None:
    async with quota_cluster() as cluster:
        one, other = await cluster.start(), await cluster.start()
        await cluster.limit(bytes=100_000)
        await put(one.store, "o", 10)
        one.die()
        with pytest.raises(UnavailableError):  # it fits, unless the dead process stored more
            await put(other.store, "all", 99_990)
        for is_announced in (True, False):
            with pytest.raises(QuotaExceededError if is_announced else UnavailableError):
                await put(other.store, "more", 99_991, is_announced=is_announced)
        await trio.sleep(2 * DEADLINE_S)
        await put(other.store, "all", 99_990)


async def test_a_bucket_below_its_quota_of_objects_asks_for_a_retry_after_a_kill(autojump_clock):
    async with quota_cluster() as cluster:
        one, other = await cluster.start(), await cluster.start()
        await cluster.limit(count=2)
        await put(one.store, "o", 10)
        one.die()
        with pytest.raises(UnavailableError):
            await put(other.store, "last", 10)


async def test_who_stops_in_peace_gives_back_at_once(autojump_clock: Autojump) -> None:
    async with quota_cluster() as cluster:
        one, other = await cluster.start(settles=False), await cluster.start()
        await cluster.limit(bytes=100_000)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(one.store.quotas.run)
            await put(one.store, "o", 10)
            nursery.cancel_scope.cancel()
        await put(other.store, "all", 99_990)


async def test_a_write_that_outlives_its_slice_is_refused_when_others_took_it(
    autojump_clock: Autojump,
) -> None:
    class StuckBody(BytesBody):
        async def receive(self) -> bytes:
            await trio.sleep(3 * DEADLINE_S)
            return await super().receive()

    async with quota_cluster() as cluster:
        one, other = await cluster.start(settles=False), await cluster.start()
        await cluster.limit(bytes=100)
        outcome: list[BaseException] = []

        async def write() -> None:
            with pytest.raises(QuotaExceededError) as refusal:
                await one.store.put_object(
                    await cluster.container(), "slow", PLAIN, StuckBody(bytes(60)), size_bytes=60
                )
            outcome.append(refusal.value)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(write)
            await trio.sleep(2.5 * DEADLINE_S)
            await put(other.store, "o", 60)
        assert outcome
        assert await cluster.used() == (60, 1)


async def test_what_is_under_way_is_renewed(autojump_clock: Autojump) -> None:
    class StuckBody(BytesBody):
        async def receive(self) -> bytes:
            await trio.sleep(3 * DEADLINE_S)
            return await super().receive()

    async with quota_cluster() as cluster:
        one, other = await cluster.start(), await cluster.start()
        await cluster.limit(bytes=100)
        container = await cluster.container()
        async with trio.open_nursery() as nursery:

            async def write() -> None:
                body = StuckBody(bytes(60))
                await one.store.put_object(container, "slow", PLAIN, body, size_bytes=60)

            nursery.start_soon(write)
            await trio.sleep(2.5 * DEADLINE_S)
            with pytest.raises(UnavailableError):
                await put(other.store, "o", 60)
        assert await cluster.used() == (60, 1)


async def write_on(cluster: QuotaCluster, process: Process, who: int, stop_s: float) -> None:
    number = 0
    while trio.current_time() < stop_s and not process.is_dead:
        number += 1
        size_bytes = cluster.chance.choice((0, 1, 9, 40, 900, 3000))
        is_announced = cluster.chance.random() < 0.7
        name = f"{who}/{cluster.chance.randrange(40)}"
        with trio.move_on_after(stop_s - trio.current_time()):
            try:
                await process.call(
                    lambda n=name, s=size_bytes, a=is_announced: put(  # type: ignore[misc]
                        process.store, n, s, is_announced=a
                    )
                )
            except QuotaExceededError:
                await trio.sleep(0.05)
            except (OutcomeUnknownError, UnavailableError):
                pass


@pytest.mark.slow
@pytest.mark.parametrize("of_account", [False, True])
@pytest.mark.parametrize("seed", range(6))
@pytest.mark.sample(seed=[0], of_account=[False])
async def test_many_processes_never_pass_a_limit(
    seed: int, of_account: bool, autojump_clock: Autojump
) -> None:
    """Messages are lost, processes die, quotas come and go; afterwards all of it can be used."""
    devices = (1, 3)[seed % 2]
    limit = Amount(60_000, 60) if seed % 3 else Amount(20_000, 500)
    async with quota_cluster(seed, devices) as cluster:
        set_limit = cluster.limit_account if of_account else cluster.limit
        await set_limit(bytes=limit.size_bytes, count=limit.objects)
        processes = [await cluster.start(loss=0.02 * (seed > 1)) for _ in range(5)]
        ends_s = trio.current_time() + 8

        async def check() -> None:
            while True:
                assert Amount(*await cluster.used()).fits(limit)
                await trio.sleep(0.05)

        async def disturb() -> None:
            while True:
                await trio.sleep(1.5)
                place = cluster.chance.randrange(len(processes))
                processes[place].die()
                processes[place] = await cluster.start(loss=0.02)
                for who in range(3):
                    nursery.start_soon(write_on, cluster, processes[place], who, ends_s)

        async with trio.open_nursery() as watching:
            watching.start_soon(check)
            with trio.move_on_at(ends_s + 1):
                async with trio.open_nursery() as nursery:
                    for process in processes:
                        for who in range(4):
                            nursery.start_soon(write_on, cluster, process, who, ends_s)
                    nursery.start_soon(disturb)
            watching.cancel_scope.cancel()
        await trio.sleep(2 * DEADLINE_S + 1)
        container = await cluster.container()
        for name, _ in await cluster.store.list_objects(container, Query()):
            await cluster.store.object(container, name)  # brings what a minority holds
        used = Amount(*await cluster.used())
        assert used.fits(limit)
        assert used.objects > 10
        if used.objects < limit.objects:
            await put(cluster.store, "the rest", limit.size_bytes - used.size_bytes)
            assert (await cluster.used())[0] == limit.size_bytes


# decisions


@given(st.integers(-5, 10**9), st.integers(-5, 10**9), st.integers(0, 10**9), st.integers(0, 10**9))
def test_a_grant_is_what_is_needed_and_never_more_than_there_is(
    room_bytes: int, room_objects: int, need_bytes: int, need_objects: int
) -> None:
    room, need = Amount(room_bytes, room_objects), Amount(need_bytes, need_objects)
    granted = grant(room, need, NOTHING)
    assert (granted is None) == (not need.fits(room))
    if granted is not None:
        assert need.fits(granted)
        assert granted.fits(room)
        assert granted.size_bytes <= max(need_bytes, room_bytes // 16)


def test_a_value_that_is_no_number_limits_nothing() -> None:
    assert container_limit({"x-container-meta-quota-bytes": "-1"}) == UNLIMITED
    assert container_limit({"x-container-meta-quota-bytes": "²"}) == UNLIMITED
    assert container_limit({"x-container-meta-quota-count": "0"}).objects == 0
