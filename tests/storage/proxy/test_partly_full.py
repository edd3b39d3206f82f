"""If a majority is full, writes are refused at once and for good, and deletions work."""

from contextlib import suppress

import pytest
import trio

from storage.model.errors import OutcomeUnknownError, StoreError, StoreFullError
from storage.model.index import TABLES
from storage.model.listing import Query
from storage.model.mutation import Promise, PutContainer
from storage.model.reserved import CONTROL_ACCOUNT
from storage.model.version_rows import VersionQuery
from storage.proxy.engine import Attributes, Versioning
from storage.proxy.registers.agreement import Agreement
from storage.proxy.registers.recorder import Recorder
from storage.proxy.registers.writes import Writes
from storage.replica import reads
from tests.distinct import distinct_bytes
from tests.storage.memory_store import BytesBody, memory_store

PLAIN = Attributes("text/plain", {}, {})
SHAPES = {"3 of 3": (3, ()), "3 of 7": (7, ()), "2+2": (5, ("ec:2+2",))}


class Bucket:
    def __init__(self, memory, container):
        self.memory, self.store, self.container = memory, memory.store, container
        numbers = memory.placement.object(0, memory.hasher("a", "c", "o"))
        self.voters = [memory.devices[number] for number in numbers]
        self.versioned = Versioning.OFF

    def fill(self, count):
        for rank, device in enumerate(self.voters):
            device.writer._floor_bytes = 2**62 * (rank < count)

    async def put(self, body=b"new", **options):
        arguments = self.container, "o", PLAIN, BytesBody(body)
        return await self.store.put_object(*arguments, versioned=self.versioned, **options)

    async def state(self):
        record = await self.store.object(self.container, "o")
        body = None
        if record is not None:
            async with self.store.open(self.container, record) as payload:
                body = b"".join([bytes(one) async for one in payload.read(0, record.size_bytes)])
        rows = await self.store.list_objects(self.container, Query())
        versions = await self.store.list_versions(self.container, VersionQuery())
        described = record and (record.write_id, record.modified, record.content_type)
        return described, body, [one.row.etag for one in rows], len(versions)


WRITES = {
    "small": Bucket.put,
    "large": lambda bucket: bucket.put(bytes(100_000)),
    "packed": lambda bucket: bucket.put(bytes(100_000), size_bytes=100_000),
    "conditional": lambda bucket: bucket.put(condition=lambda _: None),
    "metadata": lambda bucket: bucket.store.amend_object(
        bucket.container, "o", lambda _: Attributes("text/html", {}, {})
    ),
}


@pytest.fixture(params=SHAPES)
async def bucket(request, autojump_clock):
    devices, policies = SHAPES[request.param]
    async with memory_store(devices=devices, replicas=3, policies=policies) as memory:
        await memory.store.create_container("a", "c", {})
        yield Bucket(memory, await memory.store.container("a", "c"))


@pytest.mark.sample(bucket=["3 of 7"])
@pytest.mark.parametrize("write", WRITES)
@pytest.mark.parametrize("past", ["nothing", "object", "version", "object, now versioned"])
async def test_a_refused_write_changes_nothing(bucket, write, past, autojump_clock):
    if past == "version":
        bucket.versioned = Versioning.ENABLED
    if past != "nothing" or write == "metadata":
        await bucket.put(b"old" * (30_000 if write in ("large", "packed") else 1))
    if "version" in past:
        bucket.versioned = Versioning.ENABLED
    before = await bucket.state()
    bucket.fill(2)
    for _ in range(2):
        with trio.fail_after(0.5), pytest.raises(StoreFullError):
            await WRITES[write](bucket)
        assert await bucket.state() == before
    bucket.fill(0)
    assert await bucket.state() == before
    await WRITES[write](bucket)
    assert await bucket.state() != before


@pytest.mark.sample(bucket=["3 of 3"])
@pytest.mark.parametrize("size_bytes", [10, 100_000])
async def test_refused_overwrites_do_not_destroy_one_copy_after_another(
    bucket, size_bytes, autojump_clock
):
    """Each voter in turn is the only one with space, and no repair comes between."""
    possible = [distinct_bytes(size_bytes)]
    await bucket.put(possible[0])
    for rank, device in enumerate(bucket.voters):
        bucket.fill(3)
        device.writer._floor_bytes = 0
        bucket.store.records.writes._capacity.full.clear()  # as in another worker
        body = distinct_bytes(size_bytes + 1 + rank)
        with suppress(StoreFullError):
            with suppress(OutcomeUnknownError):
                await bucket.put(body)
            possible.append(body)
    bucket.fill(0)
    assert (await bucket.state())[1] in possible


@pytest.mark.sample(bucket=["2+2"])
async def test_a_write_that_cannot_be_undone_keeps_its_payload(bucket, monkeypatch, autojump_clock):
    """One voter stores it and falls silent. Its retry is refused, just as a second voter fails."""
    old, new = distinct_bytes(100_000), distinct_bytes(100_001)
    await bucket.put(old)
    _, second, holder = (device.replica for device in bucket.voters)

    def condition(_):
        if holder.failed:
            second.failed = "injected"
            raise KeyError

    async def lose_holder(*_):
        bucket.fill(0)
        holder.failed = "injected"

    async def fill_and_send(*arguments, send=Writes.send, **options):
        bucket.fill(2)
        await send(*arguments, **options)

    async def store_and_recover(*arguments, store=Recorder.store, **options):
        try:
            await store(*arguments, **options)
        finally:
            second.failed = holder.failed = None

    monkeypatch.setattr(Recorder, "store", store_and_recover)
    monkeypatch.setattr(Writes, "send", fill_and_send)
    monkeypatch.setattr(Agreement, "cancel", lose_holder)
    with pytest.raises(StoreError) as raised:
        await bucket.put(new, condition=condition)
    assert (await bucket.state())[1] in (old, new)
    assert raised.type is OutcomeUnknownError


async def test_repeated_refusals_take_no_space(bucket, autojump_clock):
    bucket.fill(2)
    contents = set()
    for _ in range(3):
        with pytest.raises(StoreFullError):
            await bucket.put()
        with bucket.voters[0].index.snapshot() as view:
            contents.add(tuple(entry for table in TABLES for entry in view.scan(table, b"")))
    assert len(contents) == 1


@pytest.mark.parametrize("write", WRITES)
@pytest.mark.parametrize("versioned", [Versioning.OFF, Versioning.ENABLED])
async def test_a_write_left_on_a_minority_does_not_block_deletion(
    bucket, write, versioned, monkeypatch, autojump_clock
):
    async def die(*_):
        raise OutcomeUnknownError("its process died")

    bucket.versioned = versioned
    old = await bucket.put(b"old")
    bucket.fill(2)
    monkeypatch.setattr(Agreement, "cancel", die)
    with pytest.raises(OutcomeUnknownError):
        await WRITES[write](bucket)
    for device in bucket.voters[:2]:
        device.replica._reserve_bytes = 2**62  # refuses payload files too
    with trio.fail_after(1):
        await bucket.store.delete_object(bucket.container, "o", versioned=versioned)
        if versioned is Versioning.ENABLED:
            await bucket.store.delete_version(bucket.container, "o", old.version_id)
    assert (await bucket.state())[1:3] == (None, [])


async def test_one_voter_is_full_and_one_is_down(bucket, autojump_clock):
    await bucket.put(b"old")
    bucket.fill(1)
    bucket.voters[1].replica.failed = "injected"
    with trio.fail_after(1):
        await bucket.put()  # cannot be undone, so the full device completes it
        with pytest.raises(StoreFullError):
            await bucket.put(b"newer")
        assert (await bucket.state())[1] == b"new"
        await bucket.store.delete_object(bucket.container, "o")


@pytest.mark.parametrize("size_bytes", [100_000, 1_500_000], ids=["whole", "streamed"])
async def test_a_handoff_replaces_a_full_device_if_every_fragment_is_needed(size_bytes):
    async with memory_store(devices=4, replicas=3, policies=("ec:2+1",)) as memory:
        await memory.store.create_container("a", "c", {})
        bucket = Bucket(memory, await memory.store.container("a", "c"))
        bucket.fill(1)
        bucket.voters[0].replica._reserve_bytes = 2**62
        await bucket.put(distinct_bytes(size_bytes))
        assert (await bucket.state())[1] == distinct_bytes(size_bytes)


async def test_a_write_that_may_use_the_reserve_stays_on_its_devices_if_all_are_full():
    async with memory_store(devices=4, replicas=3, policies=("ec:2+1",)) as memory:
        await memory.store.create_container(CONTROL_ACCOUNT, "c", {})
        container = await memory.store.container(CONTROL_ACCOUNT, "c")
        for number in range(4):
            memory.devices[number].writer._floor_bytes = 2**62
        await memory.store.put_object(container, "o", PLAIN, BytesBody(bytes(1_500_000)))
        primaries = memory.placement.fragments(0, memory.hasher(CONTROL_ACCOUNT, "c", "o"))
        for number in range(4):
            with memory.devices[number].index.snapshot() as snapshot:
                assert any(snapshot.scan("fragments", b"")) == (number in primaries)


def delay_commits(device):
    """Make a voter so slow that the other two are the majority of every round."""
    commit = device.replica.commit

    async def slow_commit(group, deadline_s):
        await trio.sleep(2)
        return await commit(group, deadline_s)

    device.replica.start_commit, device.replica.commit = lambda *_: None, slow_commit


@pytest.mark.parametrize("floor_bytes", [0, 2**62], ids=["space", "only reserve"])
async def test_a_bucket_changes_while_one_voter_is_full_and_one_is_slow(
    bucket, floor_bytes, autojump_clock
):
    memory = bucket.memory
    numbers = memory.placement.container(memory.hasher("a", "c"))
    full, slow, third = (memory.devices[number] for number in numbers)
    full.writer._reserve_bytes = 2**62  # with half of its reserve left, it would take the record
    await bucket.store.update_container("a", "c", {"x-container-meta-a": "missed"})
    delay_commits(slow)
    third.writer._floor_bytes = floor_bytes
    await bucket.store.update_container("a", "c", {"x-container-meta-b": "new"})
    assert len((await bucket.store.container("a", "c")).values) == 2


@pytest.mark.parametrize("needs_round", [False, True])
async def test_a_bucket_settles_while_one_voter_is_full_and_one_is_slow(
    bucket, needs_round, autojump_clock
):
    memory, name_hash = bucket.memory, bucket.memory.hasher("a", "c")
    full, slow, third = (memory.devices[one] for one in memory.placement.container(name_hash))
    record = bucket.container._replace(changed=memory.clock.now())
    await third.replica.commit([PutContainer(memory.hasher("a"), name_hash, record)], 5)
    if needs_round:
        await slow.replica.commit([Promise(name_hash, memory.clock.now())], 5)
    full.writer._reserve_bytes = 2**62
    delay_commits(slow)
    settled = await bucket.store.records.containers.settle(name_hash)
    assert settled.changed >= record.changed
    assert await slow.replica.read(reads.CONTAINER, name_hash) == settled


@pytest.mark.sample(bucket=["3 of 7"])
@pytest.mark.parametrize("write", WRITES)
@pytest.mark.parametrize("versioned", [Versioning.OFF, Versioning.ENABLED])
async def test_an_object_changes_while_one_voter_is_full_and_one_is_slow(
    bucket, write, versioned, autojump_clock
):
    bucket.versioned = versioned
    bucket.voters[0].writer._reserve_bytes = 2**62
    await bucket.put(b"missed")
    before = await bucket.state()
    delay_commits(bucket.voters[1])
    await WRITES[write](bucket)
    assert await bucket.state() != before
