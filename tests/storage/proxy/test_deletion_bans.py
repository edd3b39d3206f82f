"""A bucket's deletion that only a minority holds must not take an acknowledged object with it."""

import random
from contextlib import suppress
from functools import reduce
from itertools import combinations
from unittest.mock import patch

import pytest
import trio

from storage.container import bans
from storage.device.transaction import PROMISES
from storage.duties.duty import free_duty
from storage.model.container import newer_container
from storage.model.errors import (
    ContainerNotEmptyError,
    OutcomeUnknownError,
    StoreError,
    UnavailableError,
)
from storage.model.mutation import Promise, PutContainer, PutRow, Status
from storage.model.row import Row
from storage.model.timestamp import HybridClock, process_id
from storage.placement.voters import Placement, Way
from storage.proxy.agreement.container_registers import ContainerRegisters
from storage.proxy.agreement.voters import Voters
from storage.proxy.engine import Attributes
from storage.proxy.settings import EngineSettings
from storage.proxy.store import Store
from storage.replica import reads
from storage.replica.interface import ReadNotOfferedError, ReplicaFailedError
from storage.replicator.replicator import Replicator
from storage.writer.client import DeviceUnavailableError
from tests.storage.memory_store import BytesBody, build_ring, memory_store
from tests.storage.proxy.test_failed_overwrites import Subject

PLAIN = Attributes("text/plain", {}, {})
SETTLE_S = 30


class Link:
    """One proxy's connection to a device; `fate` returns whether to lose a request."""

    is_local, has_mail = False, False

    def __init__(self, replica, fate):
        self._replica, self._fate = replica, fate

    def __getattr__(self, name):
        return getattr(self._replica, name)

    def start_commit(self, *_):
        return None

    async def read(self, what, *arguments):
        if await self._fate(self.number, what):
            raise ReplicaFailedError(self.number, "injected")
        return await self._replica.read(what, *arguments)

    async def commit(self, group, deadline_s):
        if await self._fate(self.number, group[0]):
            raise DeviceUnavailableError("injected")
        return await self._replica.commit(group, deadline_s)


class Bucket:
    def __init__(self, memory, record):
        self.memory, self.store, self.record = memory, memory.store, record
        self.hashes = memory.hasher("a"), memory.hasher("a", "c")
        self.replicas = [memory.devices[number].replica for number in sorted(memory.devices)]

    @classmethod
    async def create(cls, memory):
        await memory.store.create_container("a", "c", {})
        await trio.sleep(1)  # or another proxy's first ballot may be older than the record
        return cls(memory, await memory.store.container("a", "c"))

    def proxy(self, fate, number=1):
        memory = self.memory
        clock = HybridClock(memory.world.clock, process_id(0, number, 0))
        voters = Voters({one.number: Link(one, fate) for one in self.replicas}, 5.0)
        return Store(memory.world, clock, memory.hasher, memory.placement, voters, EngineSettings())

    async def commit(self, mutation, *numbers):
        for number in numbers:
            (outcome,) = await self.replicas[number].commit([mutation], 5)
            assert outcome.status == Status.ACCEPTED

    async def abandon(self, field, promised_by, stored_by=()):
        """Leave a round unfinished that sets a timestamp of the record."""
        ballot = self.memory.clock.now()
        await self.commit(Promise(self.hashes[1], ballot, field == "deleted"), *promised_by)
        record = self.record._replace(**{field: ballot})
        await self.commit(PutContainer(*self.hashes, record, ballot=ballot), *stored_by)

    async def put(self, store=None):
        await (store or self.store).put_object(self.record, "o", PLAIN, BytesBody(b"x"))

    async def exists_without(self, number):
        for replica in self.replicas:
            replica.failed = "injected" if replica.number == number else None
        await trio.sleep(5)  # until no lease covers the bucket's record
        return await self.store.container("a", "c") is not None

    async def banned(self, *numbers):
        return [one for one in numbers if (await self.replicas[one].read(reads.BANS, b"")).bans]

    async def replicate(self, number, replicas=None):
        memory, local = self.memory, self.replicas[number]
        replicas, duty = dict(enumerate(replicas or self.replicas)), free_duty(memory.world.clock)
        arguments = memory.world, self.store, memory.placement, replicas, local, duty, SETTLE_S
        replicator = Replicator(*arguments)
        return replicator.is_filled_by(await replicator.run_once())


@pytest.fixture
async def bucket(autojump_clock):
    async with memory_store(devices=3, replicas=3) as memory:
        yield await Bucket.create(memory)


@pytest.fixture
async def growing(autojump_clock):
    """A bucket on devices 0 to 2, and a function that takes a step of the change that adds 3."""
    async with memory_store(devices=4, replicas=4) as memory:

        def placement(count, *change):
            ring = build_ring(count, count)
            return Placement(ring, ring, {0: ring}, memory.placement.known, *change)

        memory.placement.adopt(placement(3))
        yield (
            await Bucket.create(memory),
            lambda way: memory.placement.adopt(placement(3, placement(4), way)),
        )


def failing_release():
    return patch.object(ContainerRegisters, "release", side_effect=UnavailableError("injected"))


async def test_an_object_survives_two_unfinished_rounds(bucket, autojump_clock):
    await bucket.abandon("deleted", promised_by=(0, 1), stored_by=(0,))
    await bucket.abandon("changed", promised_by=(1, 2), stored_by=(1,))
    bucket.replicas[0].failed = "injected"
    with suppress(OutcomeUnknownError):  # the attempt that finds the ban lifts it
        await bucket.put()
    await bucket.put()
    assert await bucket.exists_without(1)


async def test_a_write_that_cannot_lift_a_ban_is_not_acknowledged(bucket, autojump_clock):
    await bucket.abandon("deleted", promised_by=(0, 1, 2))
    with failing_release() as release, pytest.raises(UnavailableError):
        await bucket.put()
    release.assert_called()
    assert await bucket.banned(0, 1, 2) == [0, 1, 2]
    assert await bucket.store.object(bucket.record, "o") is None
    await bucket.put()
    with pytest.raises(ContainerNotEmptyError):
        await bucket.store.delete_container("a", "c")


async def test_a_reader_that_cannot_lift_a_ban_returns_no_unlisted_object(bucket, autojump_clock):
    subject = Subject(bucket.memory, bucket.record)
    await subject.fail(lambda _: subject.put(b"unfinished"), 0)
    await bucket.abandon("deleted", promised_by=(1, 2))
    with subject.without(2):
        with failing_release() as release, pytest.raises(UnavailableError):
            await subject.read()
        release.assert_called()
        assert await subject.read() == b"unfinished"
    with pytest.raises(ContainerNotEmptyError):
        await bucket.store.delete_container("a", "c")


@pytest.mark.parametrize("has_promised", [False, True])
async def test_a_newcomer_inherits_a_ban(growing, has_promised, autojump_clock):
    """Otherwise it would accept rows together with device 1, once device 2 has left."""
    bucket, change_rings = growing
    change_rings(Way())
    assert await bucket.replicate(3)
    await bucket.abandon("deleted", promised_by=(0, 2), stored_by=(0,))
    bucket.replicas[0].failed = "injected"
    change_rings(Way(joined=1))
    await trio.sleep(1)
    if has_promised:
        await bucket.abandon("changed", promised_by=(3,))
    for device in bucket.memory.devices.values():
        device.writer._reserve_bytes = 2**62  # the change may be the one that brings space
    assert await bucket.replicate(3)
    assert await bucket.banned(1, 2, 3) == [2, 3]


async def test_a_replaced_device_inherits_a_ban(bucket, autojump_clock):
    row = Row(bucket.memory.clock.now(), deleted=False)
    await bucket.commit(PutRow(*bucket.hashes, bucket.record.id, "o", row), 0, 2)
    await bucket.abandon("deleted", promised_by=(0,))
    await trio.sleep(2 * SETTLE_S)
    bucket.replicas[1].is_filled = False
    bucket.replicas[2].failed = "injected"
    await bucket.replicate(1)
    assert not await bucket.banned(1)  # it would keep out the row
    bucket.replicas[2].failed = None
    await bucket.replicate(1)
    assert await bucket.banned(0, 1, 2) == [0, 1]
    bucket.replicas[1].is_filled = True
    assert await bucket.replicas[1].read(reads.ROW, bucket.record.id, "o") == row


async def test_a_full_voter_keeps_its_ban_to_itself(growing, autojump_clock):
    bucket, change_rings = growing
    await bucket.abandon("deleted", promised_by=(0,))
    bucket.memory.devices[0].writer._reserve_bytes = 2**62
    await trio.sleep(2 * SETTLE_S)
    await bucket.replicate(0)
    renewed = await bucket.store.container("a", "c")
    await bucket.replicate(0)
    change_rings(Way(joined=1))
    assert await bucket.replicate(3)
    assert await bucket.banned(0, 1, 2, 3) == [0]
    assert await bucket.store.container("a", "c") == renewed != bucket.record


async def test_an_older_node_does_not_block_a_newcomer(growing, autojump_clock):
    async def lack_the_read(number, what):
        if what is reads.BANS:
            raise ReadNotOfferedError(number, "0.3.0")

    bucket, change_rings = growing
    change_rings(Way(joined=1))
    await trio.sleep(2 * SETTLE_S)
    assert await bucket.replicate(3, [Link(one, lack_the_read) for one in bucket.replicas])
    assert await bucket.replicas[3].read(reads.CONTAINER, bucket.hashes[1]) == bucket.record


@pytest.mark.parametrize("field", ["changed", "deleted"])
async def test_the_keeper_lifts_a_ban_that_an_older_node_left(bucket, field, autojump_clock):
    await bucket.abandon("deleted", promised_by=(0, 1, 2))
    await bucket.abandon(field, promised_by=(0, 1, 2), stored_by=(0, 1, 2))
    await bucket.replicate(0)
    assert await bucket.banned(0)  # the deletion may still be running
    await trio.sleep(SETTLE_S + 1)
    await bucket.replicate(0)
    assert not await bucket.banned(0)


async def test_an_overtaken_record_lifts_the_ban_but_not_a_later_promise(bucket, autojump_clock):
    await bucket.abandon("deleted", promised_by=(0,))
    decided = bucket.record._replace(changed=bucket.memory.clock.now())
    await bucket.abandon("changed", promised_by=(0,), stored_by=(0,))
    early = bucket.memory.clock.now()
    await bucket.abandon("changed", promised_by=(0,))
    await bucket.commit(PutContainer(*bucket.hashes, decided, is_decided=True), 0)
    assert not await bucket.banned(0)
    (outcome,) = await bucket.replicas[0].commit([Promise(bucket.hashes[1], early)], 5)
    assert outcome.status == Status.PROMISED


async def test_bans_are_found_among_many_promises(bucket, autojump_clock):
    ballot = bucket.memory.clock.now()
    promises = [Promise(number.to_bytes(18), ballot) for number in range(bans.PROMISES_MAX)]
    await bucket.replicas[0].commit(promises, 5)
    await bucket.abandon("deleted", promised_by=(0,))
    first = await bucket.replicas[0].read(reads.BANS, b"")
    last = await bucket.replicas[0].read(reads.BANS, first.next)
    assert (first.bans, list(last.bans), last.next) == ({}, [bucket.hashes[1]], b"")


async def test_a_ban_ends_when_the_bucket_is_created_again(bucket, autojump_clock):
    await bucket.abandon("deleted", promised_by=(0, 1, 2), stored_by=(0, 1, 2))
    await Bucket.create(bucket.memory)
    assert not await bucket.banned(0, 1, 2)


async def test_a_deletion_leaves_no_promise(bucket, autojump_clock):
    await bucket.store.delete_container("a", "c")
    for device in bucket.memory.devices.values():
        with device.index.snapshot() as snapshot:
            assert snapshot.seek(PROMISES, b"") is None


async def test_a_deletion_recognizes_its_first_attempt(bucket, autojump_clock):
    """Its second tombstone is lost, and its third round completes the first one."""
    ballots = []

    async def fate(number, ask):
        if isinstance(ask, Promise) and ask.ballot not in ballots:
            ballots.append(ask.ballot)
        is_lost = isinstance(ask, PutContainer) and len(ballots) < 3 and number != len(ballots) - 1
        is_away = ballots and number == (2, 0, 1)[min(len(ballots), 3) - 1]
        return is_lost or is_away

    await bucket.proxy(fate).delete_container("a", "c")
    assert not await bucket.exists_without(0)


async def test_a_refused_deletion_is_not_completed_later(bucket, autojump_clock):
    """Its first tombstone is on one voter when a row arrives, and the second renewal is lost."""
    ballots = []

    async def fate(number, ask):
        if isinstance(ask, Promise) and ask.ballot not in ballots:
            ballots.append(ask.ballot)
            if len(ballots) == 2:
                row = Row(bucket.memory.clock.now(), deleted=False)
                await bucket.commit(PutRow(*bucket.hashes, bucket.record.id, "o", row), 2)
        is_lost = isinstance(ask, PutContainer) and len(ballots) < 3 and number != 0
        is_away = ballots and number == (2 if len(ballots) == 1 else 0)
        return is_lost or is_away

    with pytest.raises(ContainerNotEmptyError):
        await bucket.proxy(fate).delete_container("a", "c")
    assert await bucket.exists_without(1)


async def run_partitioned(bucket, operation, away, unreached=()):
    """Run an operation without some voters; return whether it was acknowledged.

    The proxy dies before the bucket's record arrives on those that are `unreached`.
    """

    async def fate(number, ask):
        if isinstance(ask, PutContainer) and number in unreached:
            await trio.sleep_forever()
        return number in away

    await trio.sleep(1)
    with trio.move_on_after(2), suppress(StoreError):
        await operation(bucket.proxy(fate))
        return True
    return False


@pytest.mark.parametrize("voters", [3, 4, 5])
@pytest.mark.parametrize("seeds", [30, pytest.param(600, marks=pytest.mark.long)])
@pytest.mark.sample(voters=[3])
async def test_random_unfinished_rounds_lose_no_object(voters, seeds, autojump_clock):
    def delete(store):
        return store.delete_container("a", "c")

    def update(store):
        return store.update_container("a", "c", {"k": "v"})

    numbers, minority = range(voters), (voters - 1) // 2
    outcomes = set()
    for seed in range(seeds):
        async with memory_store(seed=seed, devices=voters, replicas=voters) as memory:
            bucket, chance = await Bucket.create(memory), random.Random(seed)
            is_deleted = False
            for operation in (delete, *chance.choices((delete, update), k=chance.randint(1, 2))):
                away = chance.sample(numbers, minority)
                unreached = [number for number in numbers if chance.random() < 0.5]
                is_done = await run_partitioned(bucket, operation, away, unreached)
                is_deleted |= is_done and operation is delete
            # Without the same voters as the last round, so that it meets what that one left.
            is_stored = await run_partitioned(bucket, bucket.put, away)
            outcomes.add(is_stored)
            held = [await one.read(reads.CONTAINER, bucket.hashes[1]) for one in bucket.replicas]
            for majority in combinations(held, voters - minority):
                exists = reduce(newer_container, majority).alive
                assert not (is_deleted if exists else is_stored), seed
    assert outcomes == {False, True}
