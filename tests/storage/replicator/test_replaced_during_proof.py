"""A disk that is replaced during a ring change's proof must not make the cluster forget anything.

Device 3 takes the place of device 2. Only devices 0 and 2 know of a write, or of a bucket's
unfinished deletion. Then device 0 goes down, and the disk of device 2 is replaced.
"""

import pytest
import trio

from ring import Ring
from ring.builder import Builder
from storage.duties.duty import free_duty
from storage.model.errors import StoreError
from storage.model.mutation import PutAccount, PutContainer, PutRow, WithdrawObject
from storage.placement.voters import Placement, Way
from storage.replica import reads
from storage.replicator.replicator import Replicator
from tests.storage.memory_store import build_ring, memory_store
from tests.storage.proxy.test_deletion_bans import SETTLE_S, Bucket


def ring_without_device_2():
    builder = Builder(4, 3)
    for number in range(4):
        place = {"region": 1, "zone": 1, "node": "127.0.0.1", "port": 6200}
        builder.add_device(**place, device=f"d{number}", weight=float(number != 2))
    builder.rebalance(1, 0.0)
    return Ring.load(builder.dump())


class Change:
    def __init__(self, memory, spare):
        self.memory, self.replicas, self.spare = memory, memory.voters.replicas, spare
        self.step(Way())

    def step(self, way):
        old, new, known = build_ring(3, 3), ring_without_device_2(), self.memory.placement.known
        coming = Placement(new, new, {0: new}, known)
        self.memory.placement.adopt(Placement(old, old, {0: old}, known, coming, way))

    def replace_disk(self):
        """As on a node, the new disk gets a new replica, and the former one fails."""
        self.replicas[2].failed = "replaced"
        self.replicas[2], self.spare.is_filled = self.spare, False

    async def prove(self, number):
        memory, local = self.memory, self.replicas[number]
        parts = memory.world, memory.store, memory.placement, self.replicas, local
        replicator = Replicator(*parts, free_duty(memory.world.clock), SETTLE_S)
        await trio.sleep(2 * SETTLE_S)
        is_complete = replicator.is_filled_by(await replicator.run_once())
        local.is_filled |= is_complete
        return is_complete

    async def finish(self, is_proven):
        """Let device 2 leave; device 0 returns for a moment only if the proof needs it."""
        if not is_proven:
            self.replicas[0].failed = None
            assert await self.prove(3)
            self.replicas[0].failed = "down"
        self.step(Way(joined=1, left=1))


@pytest.fixture
async def change(autojump_clock):
    async with memory_store(devices=4, replicas=4) as memory, memory_store(devices=3) as other:
        yield Change(memory, other.devices[2].replica)


async def copy_listings(change, bucket, number):
    source, (account_hash, _) = change.replicas[1], bucket.hashes
    copies = [
        PutAccount(account_hash, await source.read(reads.ACCOUNT, account_hash)),
        PutContainer(*bucket.hashes, bucket.record),
    ]
    if row := await source.read(reads.ROW, bucket.record.id, "o"):
        copies.append(PutRow(*bucket.hashes, bucket.record.id, "o", row))
    for copy in copies:
        await change.replicas[number].take([copy], 5)


async def replace_before_the_pass(change, bucket):
    """The new disk and the newcomer could vouch for each other."""
    change.replace_disk()
    await copy_listings(change, bucket, 2)  # just before device 0 went down
    await change.prove(2)
    return await change.prove(3)


async def replace_during_the_pass(change, _bucket):
    """The newcomer could take the new disk's answers for those of the old one."""
    old = change.replicas[2]

    async def read(what, *arguments):
        answer = await type(old).read(old, what, *arguments)
        if what is reads.SHARED_DIGESTS:
            change.replace_disk()
        return answer

    old.read = read
    return await change.prove(3)


MOMENTS = pytest.mark.parametrize("replace", [replace_before_the_pass, replace_during_the_pass])


@MOMENTS
async def test_an_unfinished_deletion_takes_no_later_object(change, replace, autojump_clock):
    bucket = await Bucket.create(change.memory)
    assert await change.prove(3)
    await bucket.abandon("deleted", promised_by=(0, 2), stored_by=(0,))
    change.step(Way(joined=1))
    change.replicas[0].failed = "down"
    await change.finish(await replace(change, bucket))
    try:
        await bucket.put()
    except StoreError:  # the deletion was completed first
        assert not await bucket.exists_without(0)
    else:
        assert await bucket.exists_without(1)


@MOMENTS
async def test_an_acknowledged_object_stays_on_a_majority(change, replace, autojump_clock):
    bucket = await Bucket.create(change.memory)
    await bucket.put()
    record = await bucket.store.object(bucket.record, "o")
    missed = WithdrawObject(0, change.memory.hasher("a", "c", "o"), record.write_id, record.changed)
    await bucket.commit(missed, 1)
    await copy_listings(change, bucket, 3)
    change.step(Way(joined=1))
    change.replicas[0].failed = "down"
    await change.finish(await replace(change, bucket))
    assert await bucket.store.object(bucket.record, "o") is not None
