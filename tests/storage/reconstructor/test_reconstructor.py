"""The reconstructor: what is missing is made again, byte for byte; what is left over goes."""

from __future__ import annotations

import itertools
from collections import Counter
from functools import partial
from unittest.mock import AsyncMock

import pytest
import trio

from atoll.world.simulated import SimulatedClock
from storage.device.payload import PayloadDamagedError
from storage.model.errors import UnavailableError
from storage.model.fragments import map_of
from storage.model.mutation import DropFragments, MarkFragmentDamaged, Status
from storage.model.object import ObjectRecord
from storage.proxy.engine import Versioning
from storage.reconstructor.balance import Balance
from storage.reconstructor.reconstructor import LOOKUPS_PER_DEVICE
from storage.replica import reads
from storage.replica.local import LocalReplica
from tests.storage import memory_store
from tests.storage.memory_store import BytesBody
from tests.storage.proxy.erasure.erasure_env import PLAIN, Coded, coded, some_bytes
from tests.storage.reconstructor.reconstruction import AGE_S, AWAY_S, RESENT_S_MAX, Keeper

MIB = 1024 * 1024


def pull(store: Coded, *devices: int) -> None:
    for device in devices:
        store.memory.devices[device].replica.failed = "pulled"


def bring_back(store: Coded) -> None:
    for device in store.memory.devices.values():
        device.replica.failed = None


def later(store: Coded, seconds: float) -> None:
    clock = store.memory.world.clock
    assert isinstance(clock, SimulatedClock)
    clock.skipped_s += seconds


async def debts(store: Coded) -> int:
    replicas = [one.replica for one in store.memory.devices.values()]
    return sum(
        [len(await one.read(reads.FRAGMENT_DEBTS, b"", 100)) for one in replicas if not one.failed]
    )


def places(store: Coded, record: ObjectRecord) -> dict[int, list[int]]:
    """Return which devices have which fragment undamaged."""
    found: dict[int, list[int]] = {}
    for device, fragments in store.held(record.name, record.write_id).items():
        for fragment in fragments:
            found.setdefault(fragment.number, []).append(device)
    return dict(sorted(found.items()))


ALL_LOSSES = [one for count in (1, 2) for one in itertools.combinations(range(6), count)]


@pytest.mark.parametrize("numbers", ALL_LOSSES)
async def test_archives_are_made_again_byte_for_byte(numbers: tuple[int, ...]) -> None:
    async with coded() as store:
        data = some_bytes(2 * MIB + 999)
        record = await store.put("o", data)
        changed = PLAIN._replace(content_type="text/other")
        await store.memory.store.amend_object(store.container, "o", lambda _: changed)
        before, files = store.archives(record.write_id), store.files()
        for number in numbers:
            device = store.devices("o")[number]
            if number % 2:
                store.rot(device, record.write_id, number, 300_000)
            else:
                store.lose(device, record.write_id, number)
        assert await store.get("o") == data  # finds what was read; parity is found by the audit
        for number in numbers:
            device = store.devices("o")[number]
            opened = store.memory.devices[device].replica
            await _verify(store, record, opened.number, number)
        keeper = Keeper(store)
        report = await keeper.settle()
        assert (report.short, report.made) == (0, len(numbers))
        assert keeper.purse.spent > 0
        assert store.archives(record.write_id) == before
        assert {key: file for key, file in store.files().items() if len(key[1]) == 26} == files
        assert await debts(store) == 0


async def _verify(store: Coded, record: ObjectRecord, device: int, number: int) -> None:
    """Do to one fragment what the audit does."""
    replica = store.memory.devices[device].replica
    prefix = store.prefix(record.name)
    try:
        stored = await replica.open_fragment(prefix, record.write_id, number)
        await stored.read_blocks(0, 9)
    except (PayloadDamagedError, FileNotFoundError):
        policy = int.from_bytes(prefix[:2])
        await replica.commit(
            [MarkFragmentDamaged(policy, prefix[2:], record.write_id, number)], 5.0
        )


async def test_a_late_report_of_damage_leaves_a_good_fragment() -> None:
    """It was made again since."""
    async with coded() as store:
        record = await store.put("o", some_bytes(5000))
        before, prefix = store.archives(record.write_id), store.prefix("o")
        late = MarkFragmentDamaged(int.from_bytes(prefix[:2]), prefix[2:], record.write_id, 1)
        replica = store.memory.devices[store.devices("o")[1]].replica
        (outcome,) = await replica.commit([late], 5.0)
        assert outcome.status == Status.MISSING
        assert store.archives(record.write_id) == before
        assert await debts(store) == 0


async def test_a_sweep_finds_what_nobody_noted() -> None:
    async with coded() as store:
        records = [await store.put(f"o{n}", some_bytes(5000 + n, n)) for n in range(20)]
        before = [store.archives(record.write_id) for record in records]
        for n, record in enumerate(records[::3]):
            number = n % 6
            device = store.memory.devices[store.devices(record.name)[number]]
            prefix = store.prefix(record.name)  # the device lacks both payload and entry
            drop = DropFragments(int.from_bytes(prefix[:2]), prefix[2:], record.write_id, number)
            await device.replica.commit([drop], 5)
        keeper = Keeper(store)
        report = await keeper.sweep()
        assert (report.short, report.made, report.dropped) == (0, 7, 0)
        assert [store.archives(record.write_id) for record in records] == before
        again = await keeper.sweep()
        assert (again.payloads, again.made) == (20, 0)


async def test_a_write_without_a_device_is_a_debt_and_repaired_when_it_is_back() -> None:
    async with coded() as store:
        away = store.devices("o")[5]
        pull(store, away)
        data = some_bytes(100_000)
        record = await store.put("o", data)
        fragments = map_of(record)
        assert fragments is not None
        assert fragments.devices == (*store.devices("o")[:5], None)
        assert await store.get("o") == data
        keeper = Keeper(store)
        assert (await keeper.settle()).short == 3  # each voter has noted it
        assert await debts(store) == 3
        bring_back(store)
        report = await keeper.settle()
        assert (report.short, report.made) == (0, 1)
        assert places(store, record) == {n: [one] for n, one in enumerate(store.devices("o"))}
        assert await debts(store) == 0


async def test_a_handoff_stands_in_and_gives_back() -> None:
    async with coded(devices=9) as store:
        away = store.devices("o")[5]
        pull(store, away)
        data = some_bytes(100_000)
        record = await store.put("o", data)
        keeper = Keeper(store)
        [handoff] = places(store, record)[5]
        assert handoff not in store.devices("o")
        for number in (0, 1):
            store.lose(store.devices("o")[number], record.write_id, number)
        assert await store.get("o") == data  # the handoff is found and read
        bring_back(store)
        report = await keeper.sweep()
        assert report.short == 0
        assert places(store, record) == {n: [one] for n, one in enumerate(store.devices("o"))}


async def test_a_damaged_fragment_on_a_handoff_is_removed_once_it_is_rebuilt() -> None:
    async with coded(devices=9) as store:
        pull(store, store.devices("o")[5])
        record = await store.put("o", some_bytes(100_000))
        [handoff] = places(store, record)[5]
        store.lose(handoff, record.write_id, 5)
        await _verify(store, record, handoff, 5)
        bring_back(store)
        assert (await Keeper(store).settle()).made == 1
        replica = store.memory.devices[handoff].replica
        assert not await replica.read(reads.FRAGMENTS, store.prefix("o"), record.write_id)


async def test_a_sweep_waits_before_handoffs_stand_in() -> None:
    async with coded(devices=9) as store:
        record = await store.put("o", some_bytes(100_000))
        away = store.devices("o")[2]
        pull(store, away)
        report = await Keeper(store, away_s=AWAY_S).sweep()
        assert (report.short, report.made) == (1, 0)
        report = await Keeper(store, away_s=0.0).sweep()
        assert (report.short, report.made) == (0, 1)
        assert places(store, record)[2] != [away]


async def test_too_many_devices_away_refuse_the_write_and_leave_nothing() -> None:
    async with coded() as store:
        first, second, *_ = reversed(store.devices("o"))
        pull(store, first, second)
        with pytest.raises(UnavailableError):
            await store.put("o", some_bytes(100_000))
        assert not store.files()
        assert await store.memory.store.object(store.container, "o") is None


async def test_what_was_replaced_or_deleted_is_dropped() -> None:
    async with coded() as store:
        old = await store.put("o", some_bytes(100_000, 1))
        new = await store.put("o", some_bytes(100_000, 2))
        gone = await store.put("p", some_bytes(100_000, 3))
        await store.memory.store.delete_object(store.container, "p")
        keeper = Keeper(store)
        await keeper.settle()
        assert len(store.archives(old.write_id)) == 6  # its writer may send the record again
        later(store, RESENT_S_MAX)
        report = await keeper.settle()
        assert report.dropped > 0
        assert not store.archives(old.write_id)
        assert not store.archives(gone.write_id)
        assert len(store.archives(new.write_id)) == 6
        assert await store.get("o") == some_bytes(100_000, 2)
        assert await debts(store) == 0


async def test_what_a_device_missed_while_it_was_away_is_dropped_by_its_sweep() -> None:
    async with coded() as store:
        old = await store.put("o", some_bytes(100_000, 1))
        pull(store, store.devices("o")[5])
        await store.put("o", some_bytes(100_000, 2))
        keeper = Keeper(store)
        later(store, RESENT_S_MAX)
        await keeper.settle()
        bring_back(store)
        assert len(store.archives(old.write_id)) == 1
        await keeper.sweep()
        assert len(store.archives(old.write_id)) == 1  # a write so young may be under way
        later(store, AGE_S + 1)
        await keeper.sweep()
        assert not store.archives(old.write_id)


async def test_a_ring_change_waits_only_for_fragments_that_a_record_may_name() -> None:
    async with coded(devices=9) as store:
        pull(store, store.devices("o")[5])
        old = await store.put("o", some_bytes(100_000, 1))  # a handoff stands in
        bring_back(store)
        await store.put("o", some_bytes(100_000, 2))
        report = await Keeper(store).sweep()
        assert (report.unsettled, report.misplaced) == (6, 0)
        assert len(store.archives(old.write_id)) == 6
        pull(store, store.devices("o")[0])
        assert (await Keeper(store).sweep()).misplaced == 1


async def test_fragments_of_a_record_that_a_silent_voter_may_hold_stay() -> None:
    async with coded() as store:
        record = await store.put("o", some_bytes(100_000))
        voters = store.devices("o")[:3]
        for number in voters[:2]:  # only one voter kept the record
            device = store.memory.devices[number]
            for key in list(device.index.tables["objects"].keys):
                device.index.tables["objects"].delete(key)
        pull(store, voters[2])
        later(store, AGE_S + 1)
        keeper = Keeper(store)
        report = await keeper.sweep()
        assert report.dropped == 0
        assert len(store.archives(record.write_id)) == 6
        bring_back(store)
        assert await store.get("o") == some_bytes(100_000)


async def test_versions_keep_their_fragments_until_they_are_deleted() -> None:
    async with coded() as store:
        first = await store.put("o", some_bytes(50_000, 1), Versioning.ENABLED)
        second = await store.put("o", some_bytes(50_000, 2), Versioning.ENABLED)
        keeper = Keeper(store)
        await keeper.settle()
        later(store, AGE_S + 1)
        await keeper.sweep()
        assert len(store.archives(first.write_id)) == 6
        engine = store.memory.store
        await engine.delete_version(store.container, "o", first.version_id)
        await keeper.settle()
        assert not store.archives(first.write_id)
        assert len(store.archives(second.write_id)) == 6


async def test_a_body_that_breaks_off_leaves_nothing() -> None:
    async with coded() as store:
        body = BytesBody(some_bytes(3 * MIB), breaks=True)
        with pytest.raises(Exception, match="broke"):
            await store.memory.store.put_object(store.container, "o", PLAIN, body)
        assert not store.files()


@pytest.mark.parametrize("work", [Keeper.settle, Keeper.sweep])
async def test_fragments_are_rebuilt_concurrently_and_only_once(work, autojump_clock) -> None:
    async with coded("ec:2+1", devices=6) as store:
        for name in map(str, range(24)):
            record, device = await store.put(name, some_bytes(300_000)), store.devices(name)[0]
            store.lose(device, record.write_id, 0)
            await _verify(store, record, device, 0)
        keeper, started_s = Keeper(store), trio.current_time()
        keeper.purse.spend = lambda _: trio.sleep(1)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(work, keeper)
            nursery.start_soon(work, keeper)
        assert keeper.repairs.made == 24
        assert trio.current_time() - started_s <= 3


async def test_a_sweep_does_not_read_a_page_of_records_for_each_partition(monkeypatch) -> None:
    read, records = reads.CODED_PAGE.function, []

    def counted(*arguments):
        page = read(*arguments)
        records.extend(page.records)
        return page

    monkeypatch.setattr(memory_store, "build_ring", partial(memory_store.build_ring, power=8))
    async with coded("ec:2+1", devices=3) as store:
        for name in map(str, range(100)):
            await store.put(name, some_bytes(2000))
        pull(store, 0)  # no sums match
        monkeypatch.setattr(reads.CODED_PAGE, "function", counted)
        report = await Keeper(store).sweep()
    assert report.payloads == report.short == 100
    assert 100 <= len(records) < 1000


@pytest.mark.parametrize(
    "slow", [reads.FRAGMENT_PAGE, reads.CODED_PAGE], ids=["fragments", "records"]
)
async def test_a_sweep_looks_up_several_partitions_at_once(autojump_clock, monkeypatch, slow):
    """A ring change waits for the sweep, which needs several round trips for each partition."""

    async def read_slowly(self, kind, *arguments, read=LocalReplica.read):
        if kind is slow:
            started_s.append(trio.current_time())
            await trio.sleep(1)
        return await read(self, kind, *arguments)

    started_s = []
    async with coded() as store:
        for name in map(str, range(60)):
            await store.put(name, some_bytes(5000))
        monkeypatch.setattr(Balance, "is_balanced", AsyncMock(return_value=False))
        monkeypatch.setattr(LocalReplica, "read", read_slowly)
        await Keeper(store).sweep()
        at_once = max(Counter(started_s).values()) / len(store.memory.devices)
        assert 1 < at_once <= LOOKUPS_PER_DEVICE


@pytest.mark.parametrize("change", ["delete", "overwrite", "none"])
async def test_the_outdated_record_of_a_voter_that_was_away_is_no_loss(change):
    async with coded() as store:
        record, keeper = await store.put("o", some_bytes(5000)), Keeper(store)
        pull(store, store.memory.placement.object(store.container.policy, store.prefix("o")[2:])[0])
        later(store, RESENT_S_MAX)  # or the first write could still return, and keep its fragments
        if change == "delete":
            await store.memory.store.delete_object(store.container, "o")
        elif change == "overwrite":
            await store.put("o", some_bytes(6000))
        else:
            for number in (1, 2, 3):
                device = store.memory.devices[store.devices("o")[number]].replica
                drop = DropFragments(store.container.policy, store.prefix("o")[2:], record.write_id)
                await device.commit([drop], 5.0)
        await keeper.settle()
        bring_back(store)
        assert len(places(store, record)) < 4
        assert (await keeper.sweep()).lost == (change == "none")
