"""What was wrongly deleted comes back from the trash, and nothing else does."""

from contextlib import suppress

import pytest
import trio

from atoll.concurrency import gather
from storage.auditor.trash_review import TrashReview
from storage.duties.duty import free_duty
from storage.model.container import VERSIONING
from storage.model.errors import ObjectMissingError, PreconditionFailedError
from storage.model.listing import Query
from storage.model.mutation import Authority, PutObject, TrashFragments, TrashObject
from storage.model.object import NULL_VERSION
from storage.model.reserved import hidden_of, tier_of
from storage.model.row import STORAGE_CLASS
from storage.model.trash import inferred, read_totals
from storage.model.version_rows import VersionQuery
from storage.placement.epochs import Epochs
from storage.proxy.engine import Attributes, BytesBody, Versioning
from storage.proxy.erasure.repair import Finding, Repairs
from storage.proxy.garbage import OrphanCollector
from storage.proxy.multipart.multipart import Multipart, MultipartSettings
from storage.replica import reads
from storage.s3.configuration import Configurations
from tests.distinct import distinct_bytes
from tests.storage.memory_store import memory_store
from tests.storage.pauses import paused
from tests.storage.proxy.moving_env import ACCOUNT, CONTAINER, Moving
from tests.storage.proxy.multipart.multipart_env import Env

POLICIES = ("three=3", "coded=ec:2+1", "one=1", "cold=2,class=GLACIER")
THREE, CODED, ONE, COLD = range(4)
DATA = distinct_bytes(70_000)
SMALL = DATA[:100]
each_policy = pytest.mark.parametrize("policy", [THREE, CODED, ONE], ids=["three", "coded", "one"])


class Bucket(Moving):
    """A bucket, and bugs that delete its data."""

    @property
    def replicas(self):
        return [device.replica for device in self.memory.devices.values()]

    async def where(self, name="o"):
        return self.store.records.writes.name(await self.container(), name)

    async def trash(self, where=None, *, records=True, fragments=True):
        await trio.sleep(1)
        where = where or await self.where()
        held = {one for r in self.replicas for one in await self._writes(r, where)}
        for replica in self.replicas:
            for write_id, changed, payload_id in held:
                asks = [TrashObject(where.policy, where.hash, write_id, changed)] * records
                asks += [TrashFragments(where.policy, where.hash, payload_id)] * fragments
                await replica.take(asks, 5)

    async def _writes(self, replica, where):
        records = await replica.read(reads.RECORDS, where.prefix)
        return [(one.write_id, one.changed, one.payload_id) for one in records]

    async def purge(self, *, containers=True):
        """Delete everything in the bucket's hidden containers."""
        bucket = await self.container()
        for name in (*hidden_of(bucket), tier_of(bucket, COLD)):
            if container := await self.store.container(ACCOUNT, name):
                for entry in await self.store.list_objects(container, Query()):
                    where = self.store.records.writes.name(container, entry.name)
                    await self.trash(where, records=False)
                    await self.store.delete_object(container, entry.name, marked=inferred(None))
                if containers:
                    await self.store.delete_container(ACCOUNT, name)

    async def uploads(self):
        memory, settings = self.memory, MultipartSettings(part_size_bytes_min=1)
        multipart = Multipart(memory.world, memory.clock, self.store, settings)
        return Env(memory, multipart, await self.container(), memory.placement)

    async def fill(self):
        """Store something of each hidden kind; return an open upload and its part."""
        uploads, cold = await self.uploads(), {STORAGE_CLASS: "GLACIER"}
        done, pending = await uploads.begin("parts"), await uploads.begin("open")
        parts = [await uploads.part(done, 1, DATA), await uploads.part(done, 2, SMALL, cold)]
        await uploads.complete(done, parts)
        await self.store.put_object(
            uploads.bucket, "cold", Attributes("", {}, cold), BytesBody(DATA)
        )
        await Configurations(self.store).put(uploads.bucket, "policy", b"document")
        return pending, await uploads.part(pending, 1, SMALL)

    def reviewer(self):
        duty = free_duty(self.memory.world.clock)
        return TrashReview(self.store, self.replicas, Epochs(), duty, 300)

    async def review(self):
        return await self.reviewer().run_whole()

    def total(self, field="restored"):
        views = (device.index.snapshot() for device in self.memory.devices.values())
        return sum(getattr(read_totals(view), field) for view in views)


@pytest.fixture
def policy():
    return THREE


@pytest.fixture
async def bucket(policy):
    async with memory_store(devices=4, replicas=3, policies=POLICIES) as memory:
        for device in memory.devices.values():
            device.writer.trash.is_enabled = True
        await memory.store.create_container(ACCOUNT, CONTAINER, {}, policy)
        yield Bucket(memory)


@each_policy
@pytest.mark.parametrize("data", [SMALL, DATA], ids=["small", "large"])
async def test_concurrent_readers_all_get_a_withdrawn_object(autojump_clock, bucket, data):
    await bucket.put("o", data)
    await bucket.trash()
    assert await gather(bucket.get, ["o"] * 8) == [data] * 8
    assert bucket.total()
    assert (bucket.total("size_bytes"), bucket.unnamed(), bucket.faults("o")) == (0, set(), [])


@each_policy
@pytest.mark.parametrize("finder", ["head", "condition", "relist", "review"])
@pytest.mark.sample(policy=[CODED, ONE])
async def test_whoever_misses_a_record_restores_it(autojump_clock, bucket, finder):
    def must_be_new(record):
        if record is not None:
            raise PreconditionFailedError

    record, container = await bucket.put("o", DATA), await bucket.container()
    await bucket.trash()
    if finder == "head":
        assert await bucket.store.object(container, "o")
    elif finder == "condition":
        with pytest.raises(PreconditionFailedError):
            await bucket.put("o", SMALL, condition=must_be_new)
    elif finder == "relist":
        await bucket.store.relist(container, "o", [], record.changed)
    else:
        assert await bucket.review()
    assert bucket.total("size_bytes") == 0
    assert (await bucket.names(), await bucket.get("o")) == (["o"], DATA)


@each_policy
@pytest.mark.parametrize("change", ["overwrite", "exact", "plain", "many", "version"])
@pytest.mark.sample(policy=[THREE, ONE])
async def test_what_a_client_does_after_the_mistake_stands(autojump_clock, bucket, change):
    store, container = bucket.store, await bucket.container()
    await bucket.put("o", DATA)
    await bucket.trash()
    with suppress(ObjectMissingError):  # S3 reports that as a success
        if change == "overwrite":
            await bucket.put("o", SMALL)
        elif change == "many":
            await store.delete_objects(container, ["o"], is_exact=False)
        elif change == "version":
            await store.delete_version(container, "o", NULL_VERSION)
        else:
            await store.delete_object(container, "o", is_exact=change == "exact")
    assert not await bucket.review()
    assert await bucket.get("o") == (SMALL if change == "overwrite" else None)


async def test_a_stalled_restore_does_not_undo_an_overwrite(autojump_clock, bucket):
    await bucket.put("o", DATA)
    await bucket.trash()
    async with paused(bucket.review, bucket.store.trash, "_put_back"):
        await bucket.put("o", SMALL)
        await trio.sleep(1)
    assert (await bucket.get("o"), bucket.total()) == (SMALL, 0)


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_an_old_write_stays_away_if_its_successor_is_gone(autojump_clock, bucket, is_deleted):
    await bucket.put("o", SMALL)
    await bucket.trash()
    await bucket.put("o", SMALL)
    if is_deleted:
        await bucket.store.delete_object(await bucket.container(), "o")
    for device in bucket.memory.devices.values():
        device.writer.trash.is_enabled = False
    await bucket.trash()
    assert (await bucket.review(), await bucket.get("o"), bucket.total()) == (0, None, 0)


@each_policy
async def test_versions_return_except_the_deleted_one(autojump_clock, bucket):
    store, on = bucket.store, Versioning.ENABLED
    await bucket.put("o", SMALL)
    await store.update_container(ACCOUNT, CONTAINER, {VERSIONING: "Enabled"})
    container = await bucket.container()
    kept, deleted = await bucket.put("o", DATA, on), await bucket.put("o", b"x", on)
    await store.delete_version(container, "o", deleted.write_id)
    await store.delete_object(container, "o", versioned=on)
    await store.amend_object(
        container,
        "o",
        lambda one: Attributes(one.content_type, {"a": "b"}, one.system),
        kept.write_id,
    )
    await bucket.trash()
    assert await bucket.get("o") is None
    versions = NULL_VERSION, kept.write_id, deleted.write_id
    assert [await bucket.get("o", one) for one in versions] == [SMALL, DATA, None]
    assert bucket.faults("o") == []


async def test_the_last_copy_comes_back_from_a_device_without_a_vote(autojump_clock, bucket):
    record, where = await bucket.put("o", SMALL), await bucket.where()
    (handoff,) = (one for one in bucket.replicas if one.number not in where.voters)
    await handoff.take([PutObject(THREE, where.hash, record, SMALL, authority=Authority.PEER)], 5)
    await handoff.take([TrashObject(THREE, where.hash, record.write_id, record.changed)], 5)
    assert not await bucket.review()
    for number in where.voters:
        bucket.memory.devices[number].writer.trash.is_enabled = False
    await bucket.trash()
    assert await bucket.review()
    assert await bucket.get("o") == SMALL


@each_policy
@pytest.mark.sample(policy=[CODED])
async def test_a_name_that_a_move_skipped_reaches_the_new_policy(autojump_clock, bucket, policy):
    await bucket.put("o", DATA)
    await bucket.put("carried", DATA)
    await bucket.trash()
    await bucket.move("cold")
    assert await bucket.review() == 1
    assert await bucket.get("o") == DATA
    left = bucket.left_in(bucket.store.policies.name_of(policy))
    assert [one for one in left if "fragment" not in one] == []
    assert not await bucket.review()


@pytest.mark.parametrize("policy", [CODED])
async def test_a_repair_restores_fragments(autojump_clock, bucket):
    store, memory = bucket.store, bucket.memory
    record, where = await bucket.put("o", DATA), await bucket.where()
    await bucket.trash(records=False)
    repairs = Repairs(
        store.time,
        memory.placement,
        memory.voters,
        collector=OrphanCollector(store, 60),
        deadline_s=5,
        pace=free_duty(memory.world.clock),
        restore=store.trash.restore_fragments,
    )
    findings = [await repairs.repair(where.prefix, record) for _ in range(2)]
    assert findings == [Finding.SHORT, Finding.WHOLE]


@pytest.mark.parametrize("policy", [CODED])
async def test_a_read_restores_fragments_also_while_a_device_is_down(autojump_clock, bucket):
    await bucket.put("o", DATA)
    await bucket.trash(records=False)
    bucket.replicas[(await bucket.where()).voters[0]].failed = "pulled"
    assert await gather(bucket.get, ["o"] * 4) == [DATA] * 4


@pytest.mark.parametrize("policy", [CODED])
async def test_a_later_pass_finds_the_fragments_of_a_late_record(autojump_clock, bucket):
    where, review = await bucket.where(), bucket.reviewer()
    async with paused(lambda: bucket.put("o", DATA), bucket.store.records.writes, "send"):
        for device in bucket.memory.devices.values():
            device.writer.flush()
            for one in await device.replica.read(reads.FRAGMENT_PAGE, CODED, b"", b"", 9):
                await device.replica.take([TrashFragments(CODED, where.hash, one.write_id)], 5)
        assert not await review.run_once()
    await trio.sleep(100)
    assert await review.run_once() == 1
    assert bucket.total() == 3


@each_policy
@pytest.mark.parametrize("containers", [False, True])
@pytest.mark.sample(policy=[CODED])
async def test_reads_restore_the_contents_of_hidden_containers(autojump_clock, bucket, containers):
    upload, part = await bucket.fill()
    container = await bucket.container()
    counters = await bucket.store.counters(container)
    await bucket.purge(containers=containers)
    assert (await bucket.store.counters(container)).size_bytes == 0, "it counts for no quota"
    assert await gather(bucket.get, ["parts", "cold"] * 3) == [DATA + SMALL, DATA] * 3
    assert await Configurations(bucket.store).get(container, "policy", bytes) == b"document"
    assert await bucket.review()
    assert await bucket.store.counters(container) == counters
    await (await bucket.uploads()).complete(upload, [part])
    assert await bucket.get("open") == SMALL


@each_policy
@pytest.mark.sample(policy=[ONE])
async def test_one_review_restores_all_hidden_containers(autojump_clock, bucket):
    await bucket.fill()
    await bucket.purge()
    assert await bucket.review()
    assert bucket.total("size_bytes") == 0


async def test_hidden_objects_stay_away_once_their_owners_are_gone(autojump_clock, bucket):
    upload, _ = await bucket.fill()
    uploads = await bucket.uploads()
    await uploads.multipart.abort(uploads.bucket, "open", upload.id)
    await bucket.purge()
    await bucket.store.delete_object(uploads.bucket, "parts")
    await bucket.put("cold", SMALL)
    await Configurations(bucket.store).delete(uploads.bucket, "policy")
    trashed_bytes = bucket.total("size_bytes")
    await bucket.review()
    assert bucket.total("size_bytes") == trashed_bytes > 0


@pytest.mark.parametrize("versioned", [Versioning.OFF, Versioning.ENABLED])
async def test_only_objects_of_the_new_account_are_restored(autojump_clock, bucket, versioned):
    store, old = bucket.store, await bucket.put("old", DATA, versioned)
    await store.delete_account(ACCOUNT)
    await store.create_container(ACCOUNT, CONTAINER, {})
    new, container = await bucket.put("new", DATA, versioned), await bucket.container()
    for one in (old, new):
        await store.delete_version(container, one.name, one.version_id, marked=inferred(None))
    await trio.sleep(1)
    assert [await bucket.get("old"), await bucket.get("new")] == [None, DATA]
    assert (await store.object(container, "new")).modified == new.modified
    assert [one.name for one in await store.list_versions(container, VersionQuery())] == ["new"]
    assert bucket.faults(["new"]) == []


@each_policy
async def test_ordinary_requests_leave_the_trash_alone(autojump_clock, bucket, monkeypatch):
    monkeypatch.setattr(bucket.store.trash, "_search", None)
    await bucket.put("o", DATA)
    await bucket.put("o", SMALL)
    await bucket.store.delete_object(await bucket.container(), "o")
    assert [await bucket.get("o"), await bucket.get("never")] == [None, None]
    assert bucket.total("last_sequence") == 0


@pytest.mark.parametrize("policy", [CODED])
async def test_a_listed_write_that_failed_replaces_nothing(autojump_clock, bucket):
    old, where = await bucket.put("o", DATA), await bucket.where()
    await trio.sleep(1)
    writes, now = bucket.store.records.writes, bucket.memory.clock.now()
    # Its rows reached a majority, its record only a former voter, and its fragments were freed.
    failed = old._replace(write_id=now, created=now, changed=now)
    target = writes.target(await bucket.container(), "o")
    await writes.list(target, [target.rows.current(failed, now)])
    (former,) = (one for one in bucket.replicas if one.number not in where.voters)
    await former.take([PutObject(CODED, where.hash, failed, authority=Authority.PEER)], 5)
    await former.take([TrashObject(CODED, where.hash, now, now)], 5)
    assert bucket.total("last_sequence") == 1
    assert (await bucket.review(), await bucket.get("o")) == (0, DATA)


async def test_a_review_reports_the_devices_that_it_could_not_check(autojump_clock, bucket):
    review = bucket.reviewer()
    bucket.replicas[2].failed = "pulled"
    await review.run_whole()
    assert list(review.failures) == [2]
