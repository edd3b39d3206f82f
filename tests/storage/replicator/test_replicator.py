"""A device that missed writes, or is empty, is brought what its peers hold."""

from __future__ import annotations

from collections import Counter

import pytest
import trio.testing

from storage.duties.copying import copy_record
from storage.duties.duty import free_duty
from storage.model.errors import UnavailableError
from storage.model.latency import Meter
from storage.model.listing import Query
from storage.model.mutation import (
    MarkDamaged,
    Mutation,
    Promise,
    PutAccount,
    PutContainer,
    PutRow,
    WithdrawObject,
    WithdrawRow,
)
from storage.model.object import Where, object_prefix
from storage.model.sums import ring_key
from storage.object import stretch
from storage.placement.epochs import Epochs
from storage.proxy.engine import Attributes, Versioning
from storage.proxy.store import Store
from storage.reaper.due import settle_due
from storage.replica import reads
from storage.replica.interface import ReplicaFailedError
from storage.replica.local import LocalReplica
from storage.replicator.replicator import ReplicationReport, Replicator
from storage.replicator.row_repair import RowRepair
from tests.distinct import distinct_bytes
from tests.storage.memory_store import BytesBody, MemoryStore, memory_store
from tests.storage.storage_samples import Samples

SETTLE_S = 30.0
LARGE = distinct_bytes(307_200)  # in a file
SMALL = b"few bytes"


def replicator_of(env: MemoryStore, number: int, epochs: Epochs | None = None) -> Replicator:
    duty = free_duty(env.world.clock)
    replicas = {one: device.replica for one, device in env.devices.items()}
    local = env.devices[number].replica
    return Replicator(env.world, env.store, env.placement, replicas, local, duty, SETTLE_S, epochs)


async def put(env: MemoryStore, name: str, payload: bytes) -> None:
    container = await env.store.container("AUTH_a", "c")
    assert container is not None
    await env.store.put_object(
        container, name, Attributes("text/plain", {}, {}), BytesBody(payload)
    )


async def read_at(env: MemoryStore, number: int, name: str) -> bytes | None:
    """Return the payload that one device holds, were all the others lost."""
    device = env.devices[number]
    container = await env.store.container("AUTH_a", "c")
    assert container is not None
    prefix = object_prefix(0, env.hasher("AUTH_a", "c", name))
    record = await device.replica.read(reads.NEWEST, prefix)
    if record is None or not record.is_data:
        return None
    if record.location.where == Where.INLINE:
        return await device.replica.inline_payload(record)
    assert record.location.where == Where.FILE
    stored = await device.replica.open_payload(record)
    starts = range(0, -(-record.size_bytes // 65536), 16)
    pieces = [await stored.read_blocks(block, 16) for block in starts]
    stored.close()
    return b"".join(pieces)


async def digests(env: MemoryStore) -> set[tuple[bytes, int]]:
    mask = b"\xff" * 512
    container = await env.store.container("AUTH_a", "c")
    assert container is not None
    found = set()
    for device in env.devices.values():
        rows = await device.replica.read(reads.COUNTERS, container.id)
        (digest,) = await device.replica.read(reads.SHARED_DIGESTS, [(ring_key(0), mask)])
        found.add((digest, rows.digest))
    return found


def pass_time(env: MemoryStore, seconds: float) -> None:
    env.world.clock.offset_ns += int(seconds * 1e9)  # type: ignore[attr-defined]


async def test_a_device_that_was_away_is_brought_what_it_missed() -> None:
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        await put(env, "before", SMALL)
        env.devices[2].replica.failed = "away"
        await put(env, "small", SMALL)
        await put(env, "large", LARGE)
        await put(env, "before", b"newer")
        container = await env.store.container("AUTH_a", "c")
        assert container is not None
        await put(env, "gone", SMALL)
        await env.store.delete_object(container, "gone")
        await env.store.create_container("AUTH_a", "other", {"x-container-meta-a": "b"})
        env.devices[2].replica.failed = None
        assert len(await digests(env)) == 2
        pass_time(env, 60)
        report = await replicator_of(env, 2).run_once()
        assert report.records_failed == 0
        assert report.records_pulled == 4
        assert len(await digests(env)) == 1
        assert await read_at(env, 2, "large") == LARGE
        assert await read_at(env, 2, "small") == SMALL
        assert await read_at(env, 2, "before") == b"newer"
        assert await read_at(env, 2, "gone") is None
        again = await replicator_of(env, 2).run_once()
        assert (again.ranges_differing, again.names_scanned, again.rows_pulled) == (0, 0, 0)


async def test_small_listings_share_their_round_trips(autojump_clock, monkeypatch):
    async def read_slowly(self, kind, *arguments, read=LocalReplica.read):
        if kind is reads.RANGES and self.number != 2:
            await trio.sleep(1)
        return await read(self, kind, *arguments)

    async with memory_store(devices=3, replicas=3) as env:
        env.devices[2].replica.failed = "away"
        for number in range(20):
            await env.store.create_container("AUTH_a", f"c{number}", {})
        env.devices[2].replica.failed = None
        pass_time(env, 60)
        monkeypatch.setattr(LocalReplica, "read", read_slowly)
        with trio.fail_after(20):  # each container takes two such reads
            assert not (await replicator_of(env, 2).run_once()).records_failed
        for number in range(20):
            name_hash = env.hasher("AUTH_a", f"c{number}")
            assert await env.devices[2].replica.read(reads.CONTAINER, name_hash)


async def test_listings_share_the_limit_on_reads_of_rows(autojump_clock, monkeypatch):
    async def bring_slowly(*_):
        started_s.append(trio.current_time())
        await trio.sleep(1)

    async def scan_slowly(self, kind, *arguments, read=LocalReplica.read):
        if kind is reads.RANGES and self.number != 2:
            await bring_slowly()
        return await read(self, kind, *arguments)

    started_s = []
    monkeypatch.setattr("storage.replicator.row_repair.RANGES_AT_ONCE", 2)
    monkeypatch.setattr(RowRepair, "_bring_range", bring_slowly)
    async with memory_store(devices=3, replicas=3) as env:
        env.devices[2].replica.failed = "away"
        for number in range(8):
            await env.store.create_container("AUTH_a", f"c{number}", {})
            container = await env.store.container("AUTH_a", f"c{number}")
            await env.store.put_object(container, "o", Attributes("x/y", {}, {}), BytesBody(SMALL))
        env.devices[2].replica.failed = None
        monkeypatch.setattr(LocalReplica, "read", scan_slowly)
        await replicator_of(env, 2).run_once()
    assert max(Counter(started_s).values()) == 2


@pytest.mark.parametrize("holders", [[0], [0, 1]], ids=["relisted", "copied"])
async def test_a_ring_change_does_not_wait_for_a_whole_listing(
    autojump_clock, monkeypatch, holders
):
    """One device may have many rows alone: a new voter keeps those reclaimed during its fill."""

    async def take_slowly(self, group, *arguments, take=LocalReplica.take):
        await trio.sleep(1)
        return await take(self, group, *arguments)

    async def relist_slowly(*arguments, relist=Store.relist):
        await trio.sleep(1)
        await relist(*arguments)

    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        await put(env, "o", SMALL)
        container, epochs = await env.store.container("AUTH_a", "c"), Epochs()
        await env.store.delete_object(container, "o")
        deleted = await env.devices[0].replica.read(reads.ROW, container.id, "o")
        owner = env.hasher("AUTH_a"), env.hasher("AUTH_a", "c"), container.id
        names = [f"o{number}" for number in range(100)]
        for number in holders:
            await env.devices[number].replica.take([PutRow(*owner, n, deleted) for n in names], 5.0)
        pass_time(env, 60)
        monkeypatch.setattr("storage.replicator.row_repair.GROUP_ROWS_MAX", 4)
        monkeypatch.setattr(LocalReplica, "take", take_slowly)
        monkeypatch.setattr(Store, "relist", relist_slowly)
        with trio.fail_after(40):  # relisting one name at a time takes 100 s
            async with trio.open_nursery() as nursery:
                nursery.start_soon(replicator_of(env, 2, epochs).run_once)
                await trio.sleep(5.5)
                epochs.enter(1, 0)
                assert epochs.oldest == 0
                await trio.sleep(1)
                assert epochs.oldest == 1
        for name in names:
            assert (await env.devices[2].replica.read(reads.ROW, container.id, name)).deleted


@pytest.mark.parametrize("payload", [SMALL, LARGE])
async def test_a_promise_does_not_keep_out_what_a_majority_has(payload: bytes) -> None:
    """Whoever asked for it may have died, and no other round may ever follow."""
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        env.devices[2].replica.failed = "away"
        await put(env, "o", payload)
        env.devices[2].replica.failed = None
        prefix = object_prefix(0, env.hasher("AUTH_a", "c", "o"))
        await env.devices[2].replica.commit([Promise(prefix, env.clock.now())], 5.0)
        pass_time(env, 60)
        report = await replicator_of(env, 2).run_once()
        assert (report.records_pulled, report.records_failed) == (1, 0)
        assert await read_at(env, 2, "o") == payload


@pytest.mark.parametrize("replicas", [3, 4, 5])
async def test_an_old_version_comes_to_a_majority_in_spite_of_a_promise(replicas) -> None:
    """Two newer ones are all that readers ask for; so none of them leads a round for it."""
    async with memory_store(devices=replicas, replicas=replicas) as env:
        await env.store.create_container("AUTH_a", "c", {})
        container = await env.store.container("AUTH_a", "c")
        assert container is not None
        plain, versioned = Attributes("", {}, {}), Versioning.ENABLED
        for text in (b"oldest", b"older", b"newest"):
            await env.store.put_object(container, "o", plain, BytesBody(text), versioned=versioned)
        name_hash = env.hasher("AUTH_a", "c", "o")
        prefix = object_prefix(0, name_hash)
        oldest = min(
            await env.devices[0].replica.read(reads.RECORDS, prefix), key=lambda one: one.created
        )
        forget = WithdrawObject(0, name_hash, oldest.write_id, oldest.changed)
        for number in range(replicas // 2, replicas):
            await env.devices[number].replica.take([forget], 5.0)
            await env.devices[number].replica.commit([Promise(prefix, env.clock.now())], 5.0)
        pass_time(env, 60)
        for number in range(replicas // 2, replicas):
            assert (await replicator_of(env, number).run_once()).records_failed == 0
        for device in env.devices.values():
            assert len(await device.replica.read(reads.RECORDS, prefix)) == 3


async def test_an_account_that_came_to_one_device_alone_comes_to_all(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Two devices of other nodes are asked, where they agree, and not the third."""
    monkeypatch.setattr(LocalReplica, "is_local", False)
    async with memory_store(devices=3, replicas=3) as env:
        record = Samples().account().record
        name_hash = env.hasher(record.name)
        *others, last = env.placement.account(name_hash)
        await env.devices[last].replica.take([PutAccount(name_hash, record)], 5.0)
        for number in others:
            assert (await replicator_of(env, number).run_once()).records_failed == 0
        for device in env.devices.values():
            assert await device.replica.read(reads.ACCOUNT, name_hash) == record


async def test_a_container_that_came_to_one_device_alone_comes_to_all(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Likewise; its creator died, and nobody asked for it since."""
    monkeypatch.setattr(LocalReplica, "is_local", False)
    async with memory_store(devices=3, replicas=3) as env:
        record = Samples().container().record
        name_hash = env.hasher(record.account, record.name)
        *others, last = env.placement.container(name_hash)
        ask = PutContainer(env.hasher(record.account), name_hash, record)
        await env.devices[last].replica.commit([ask], 5.0)
        for number in others:
            assert (await replicator_of(env, number).run_once()).records_failed == 0
        for device in env.devices.values():
            assert await device.replica.read(reads.CONTAINER, name_hash) == record


async def test_only_what_differs_is_looked_at() -> None:
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        for number in range(200):
            await put(env, f"o{number}", SMALL)
        env.devices[1].replica.failed = "away"
        for number in range(0, 200, 20):
            await put(env, f"o{number}", b"changed")
        env.devices[1].replica.failed = None
        pass_time(env, 60)
        report = await replicator_of(env, 1).run_once()
        assert report.records_pulled == 10
        assert report.ranges_differing <= 10 + 1  # and that of the container
        assert report.names_scanned <= 20


async def test_ranges_with_the_same_voters_in_any_order_are_copied_together(monkeypatch) -> None:
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        env.devices[2].replica.failed = "away"
        for number in range(30):
            await put(env, str(number), SMALL)
        env.devices[2].replica.failed = None
        assert len(set(env.placement.voters_of_objects(0))) > 1
        requests, read = [], LocalReplica.read

        async def count_read(replica, request, *arguments):
            requests.append(request)
            return await read(replica, request, *arguments)

        monkeypatch.setattr(LocalReplica, "read", count_read)
        pass_time(env, 60)
        assert (await replicator_of(env, 2).run_once()).records_pulled == 30
        assert requests.count(reads.STRETCH) == 1


async def test_what_is_young_is_left_alone() -> None:
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        env.devices[1].replica.failed = "away"
        await put(env, "o", SMALL)
        env.devices[1].replica.failed = None
        report = await replicator_of(env, 1).run_once()
        assert report.records_pulled == 0
        assert report.young > 0


async def test_versions_and_their_tombstones_come_too() -> None:
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        container = await env.store.container("AUTH_a", "c")
        assert container is not None
        env.devices[0].replica.failed = "away"
        for text in (b"one", b"two", b"three"):
            record = await env.store.put_object(
                container,
                "v",
                Attributes("", {}, {}),
                BytesBody(text),
                versioned=Versioning.ENABLED,
            )
        await env.store.delete_version(container, "v", record.write_id)
        env.devices[0].replica.failed = None
        pass_time(env, 60)
        report = await replicator_of(env, 0).run_once()
        assert report.records_failed == 0
        assert len(await digests(env)) == 1
        assert await read_at(env, 0, "v") == b"two"
        prefix = object_prefix(0, env.hasher("AUTH_a", "c", "v"))
        assert len(await env.devices[0].replica.read(reads.RECORDS, prefix)) == 3


async def test_a_damaged_payload_is_pulled_again() -> None:
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        await put(env, "large", LARGE)
        device = env.devices[1]
        prefix = object_prefix(0, env.hasher("AUTH_a", "c", "large"))
        record = await device.replica.read(reads.NEWEST, prefix)
        assert record is not None
        device.payloads.remove(record.write_id)
        await device.replica.commit([MarkDamaged(0, prefix[2:], record.write_id)], 5.0)
        pass_time(env, 60)
        report = await replicator_of(env, 1).run_once()
        assert (report.records_pulled, report.records_failed) == (1, 0)
        assert await read_at(env, 1, "large") == LARGE


async def test_a_copy_that_is_not_needed_any_more_harms_nothing() -> None:
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        await put(env, "large", LARGE)
        container = await env.store.container("AUTH_a", "c")
        assert container is not None
        changed = Attributes("text/html", {}, {})
        await env.store.amend_object(container, "large", lambda _: changed)
        name_hash = env.hasher("AUTH_a", "c", "large")
        source, target = env.devices[0].replica, env.devices[1].replica
        _, (copy,) = await source.read(reads.BUNDLE, 0, [name_hash])
        assert await copy_record(copy, 0, source, target, free_duty(env.world.clock))
        assert await read_at(env, 1, "large") == LARGE


@pytest.mark.parametrize("is_third_away", [False, True])
async def test_a_write_that_only_one_peer_holds_is_finished_with_its_row(
    is_third_away: bool,
) -> None:
    async with memory_store(devices=4, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        container = await env.store.container("AUTH_a", "c")
        assert container is not None
        listing = env.placement.container(env.hasher("AUTH_a", "c"))
        (outsider,) = set(env.devices) - set(listing)  # has records, and no rows
        hashes = {f"o{number}": env.hasher("AUTH_a", "c", f"o{number}") for number in range(100)}
        name = next(one for one in hashes if outsider in env.placement.object(0, hashes[one]))
        await put(env, name, SMALL)
        record = await env.devices[outsider].replica.read(
            reads.NEWEST, object_prefix(0, hashes[name])
        )
        assert record is not None
        others = [one for one in env.placement.object(0, hashes[name]) if one != outsider]
        account, owner = env.hasher("AUTH_a"), env.hasher("AUTH_a", "c")
        forget: dict[int, list[Mutation]] = {
            one: [WithdrawRow(account, owner, container.id, name, record.changed)]
            for one in listing
        }
        for one in others:
            forget[one].append(WithdrawObject(0, hashes[name], record.write_id, record.changed))
        for one, group in forget.items():
            await env.devices[one].replica.take(group, 5.0)
        pass_time(env, 60)
        env.devices[others[1]].replica.failed = "away" if is_third_away else None
        assert (await replicator_of(env, others[0]).run_once()).records_failed == 0
        env.devices[others[1]].replica.failed = None
        assert await read_at(env, others[0], name) == SMALL
        assert [one.name for one in await env.store.list_objects(container, Query())] == [name]


async def test_what_a_device_took_on_the_word_of_one_peer_is_listed_once_it_has_its_vote() -> None:
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        container = await env.store.container("AUTH_a", "c")
        assert container is not None
        await put(env, "listed", SMALL)
        await put(env, "o", SMALL)
        name_hash, owner = env.hasher("AUTH_a", "c", "o"), env.hasher("AUTH_a", "c")
        record = await env.devices[0].replica.read(reads.NEWEST, object_prefix(0, name_hash))
        assert record is not None
        unlisted = WithdrawRow(env.hasher("AUTH_a"), owner, container.id, "o", record.changed)
        lost = WithdrawObject(0, name_hash, record.write_id, record.changed)
        for number, group in enumerate(([unlisted], [unlisted, lost], [unlisted, lost])):
            await env.devices[number].replica.take(group, 5.0)
        pass_time(env, 60)
        env.devices[1].replica.is_filled = False
        env.devices[2].replica.failed = "away"
        replicas = [env.devices[1].replica]
        assert (await replicator_of(env, 1).run_once()).records_pulled
        assert (await settle_due(env.world, env.store, replicas)).postponed
        env.devices[1].replica.is_filled, env.devices[2].replica.failed = True, None
        assert not (await settle_due(env.world, env.store, replicas)).postponed
        listed = [one.name for one in await env.store.list_objects(container, Query())]
        assert listed == ["listed", "o"]


async def fill(env: MemoryStore, number: int) -> tuple[Replicator, ReplicationReport]:
    replicator = replicator_of(env, number)
    return replicator, await replicator.run_once()


async def test_an_unfilled_device_has_no_vote() -> None:
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        env.devices[0].replica.failed = "away"
        await put(env, "o", SMALL)
        env.devices[0].replica.failed = None
        env.devices[2].replica.is_filled = False
        # of the two that acknowledged it one is emptied: a majority of the rest knows nothing
        env.devices[1].replica.failed = "away"
        container_hash = env.hasher("AUTH_a", "c")
        with pytest.raises(ReplicaFailedError):
            await env.devices[2].replica.read(reads.CONTAINER, container_hash)
        with pytest.raises(UnavailableError):
            await env.store.container("AUTH_a", "c")


@pytest.mark.parametrize("clock_ahead_s", [0, 3600])
async def test_a_device_is_filled_once_a_majority_of_the_others_was_compared(
    autojump_clock: trio.testing.MockClock, clock_ahead_s: int
) -> None:
    """Also one whose clock was off when it was emptied, and was set right since."""
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        env.devices[2].replica.failed = "away"
        for number in range(20):
            await put(env, f"o{number}", SMALL)
        env.devices[2].replica.failed = None
        env.devices[2].replica.is_filled = False
        pass_time(env, clock_ahead_s)
        replicator, young = await fill(env, 2)
        assert not replicator.is_filled_by(young)
        pass_time(env, -clock_ahead_s)
        await trio.sleep(60)
        env.devices[0].replica.failed = "away"
        alone = await replicator.run_once()
        assert not replicator.is_filled_by(alone)
        env.devices[0].replica.failed = None
        whole = await replicator.run_once()
        assert replicator.is_filled_by(whole)
        env.devices[2].replica.is_filled = True
        env.devices[0].replica.failed = "away"
        container = await env.store.container("AUTH_a", "c")
        assert container is not None
        assert len(await env.store.list_objects(container, Query())) == 20


@pytest.mark.parametrize("entries_max", [stretch.ENTRIES_MAX, 3])
async def test_an_empty_device_takes_at_once_what_a_majority_has(
    monkeypatch: pytest.MonkeyPatch, entries_max: int
) -> None:
    """Also in more stretches than are on their way at a time."""
    monkeypatch.setattr(stretch, "ENTRIES_MAX", entries_max)
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        env.devices[2].replica.failed = "away"
        for number in range(300):
            await put(env, f"o{number}", SMALL)
        await put(env, "large", LARGE)
        env.devices[2].replica.failed = None
        env.devices[2].replica.is_filled = False
        report = await replicator_of(env, 2).run_once()
        assert (report.records_pulled, report.records_failed) == (301, 0)
        assert report.names_scanned < 10, "what is small and agreed on came as it is stored"
        env.devices[2].replica.is_filled = True
        assert len(await digests(env)) == 1
        assert await read_at(env, 2, "large") == LARGE


async def test_an_empty_device_leaves_alone_what_one_has_and_may_be_taken_back() -> None:
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        await put(env, "o", SMALL)
        name_hash = env.hasher("AUTH_a", "c", "o")
        record = await env.devices[0].replica.read(reads.NEWEST, object_prefix(0, name_hash))
        assert record is not None
        for number in (1, 2):
            forget = WithdrawObject(0, name_hash, record.write_id, record.changed)
            await env.devices[number].replica.take([forget], 5.0)
        env.devices[2].replica.is_filled = False
        report = await replicator_of(env, 2).run_once()
        assert (report.records_pulled, report.young) == (0, 1)


async def test_payloads_are_copied_from_the_faster_voter(autojump_clock, monkeypatch):
    async def open_slowly(record):
        opened.append(record)
        await trio.sleep(1)
        return await usual(record)

    monkeypatch.setattr("storage.replicator.object_repair.FILES_AT_ONCE", 1)
    monkeypatch.setattr("storage.replicator.object_repair.SPANS_AT_ONCE", 1)
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        env.devices[2].replica.failed = "away"
        for name in range(12):
            await put(env, str(name), LARGE)
        env.devices[2].replica.failed = None
        pass_time(env, 60)
        replicator = replicator_of(env, 2)
        first = env.devices[next(iter(replicator._shares()))].replica
        opened, usual, first.open_payload = [], first.open_payload, open_slowly
        assert (await replicator.run_once()).records_pulled == 12
        assert len(opened) == 4
        assert [await read_at(env, 2, str(name)) for name in range(12)] == [LARGE] * 12


@pytest.mark.parametrize(("round_trip_s", "files"), [(0.001, 1), (0.02, 4)])
async def test_more_large_files_are_copied_at_once_from_a_distant_peer(
    autojump_clock, monkeypatch, round_trip_s, files
):
    async def copy_slowly(*_):
        starts_s.append(trio.current_time())
        await trio.sleep(1)
        return True

    starts_s = []
    monkeypatch.setattr("storage.replicator.object_repair.LARGE_SIZE_BYTES", 0)
    monkeypatch.setattr("storage.replicator.object_repair.copy_record", copy_slowly)
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        env.devices[2].replica.failed = "away"
        for name in range(8):
            await put(env, str(name), LARGE)
        env.devices[2].replica.failed = None
        pass_time(env, 60)
        link = Meter()
        for probe_s in (round_trip_s, *[0.03] * 5):  # the later ones waited for the CPU
            link.record(trio.current_time() - probe_s, trio.current_time())
        env.voters.latencies.links.update({0: link, 1: link})
        await replicator_of(env, 2).run_once()
        assert sum(at_s < starts_s[0] + 0.9 for at_s in starts_s) == files
