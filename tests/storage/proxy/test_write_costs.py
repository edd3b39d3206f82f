"""The reads and commits that a small write needs; an outdated local replica does no harm."""

from contextlib import suppress

import pytest

from storage.model.container import VERSIONING
from storage.model.errors import ObjectMissingError, StoreError, TagsRefusedError
from storage.model.event import LISTENERS
from storage.model.listing import Query
from storage.model.lock import HOLD
from storage.proxy.agreement.voters import Voters
from storage.proxy.engine import Attributes, IfTags, Versioning
from storage.proxy.quotas.lease import QuotaLease
from storage.proxy.registers.registers import Registers
from storage.replica.local import LocalReplica
from tests.storage.memory_store import BytesBody, memory_store
from tests.storage.proxy.quota_cluster import quota_cluster

PLAIN = Attributes("text/plain", {}, {})
ABSENT = IfTags(none_match=frozenset("*"))


class Bucket:
    """A container on three replicas, and the requests to its voters."""

    def __init__(self, memory, container, monkeypatch):
        self.memory, self.store, self.container = memory, memory.store, container
        self.name = "o"
        self.requests = []
        write = Voters.write

        def counted(read):
            return lambda *arguments: self.requests.append("read") or read(*arguments)

        async def counted_write(voters, groups, *needed):
            self.requests += {type(group[0]).__name__ for group in groups.values()}
            return await write(voters, groups, *needed)

        for method in ("standing", "sight"):
            monkeypatch.setattr(Registers, method, counted(getattr(Registers, method)))
        monkeypatch.setattr(Voters, "write", counted_write)

    def put(self, condition=None):
        body = BytesBody(b"x")
        return self.store.put_object(self.container, self.name, PLAIN, body, condition=condition)

    def discard(self, condition=None):
        return self.store.delete_object(self.container, self.name, condition, is_exact=False)

    async def cost(self, request):
        self.requests.clear()
        await request
        return self.requests

    async def without_first_voter(self, request):
        number = self.store.records.writes.name(self.container, "o").voters[0]
        self.memory.devices[number].replica.failed = "away"
        await request
        self.memory.devices[number].replica.failed = None


@pytest.fixture
async def bucket(monkeypatch, autojump_clock):
    async with memory_store(devices=3, replicas=3) as memory:
        await memory.store.create_container("a", "c", {})
        yield Bucket(memory, await memory.store.container("a", "c"), monkeypatch)


async def test_an_inexact_deletion_costs_as_much_as_a_put(bucket, autojump_clock):
    assert await bucket.cost(bucket.put()) == ["PutObject"]
    assert await bucket.cost(bucket.discard()) == ["PutObject"]
    assert await bucket.store.object(bucket.container, "o") is None
    assert await bucket.store.list_objects(bucket.container, Query()) == []


@pytest.fixture
async def listed(monkeypatch, autojump_clock):
    """Yield a bucket, and the only local device: it lists the object, but is not its voter."""
    async with memory_store(devices=4, replicas=3) as memory:
        store = memory.store
        await store.create_container("a", "c", {})
        bucket = Bucket(memory, await store.container("a", "c"), monkeypatch)
        targets = (store.records.writes.target(bucket.container, f"o{n}") for n in range(100))
        target = next(one for one in targets if {*one.container_voters} != {*one.name.voters})
        (number,) = {*target.container_voters} - {*target.name.voters}
        bucket.name = target.object_name
        monkeypatch.setattr(LocalReplica, "is_local", property(lambda one: one.number == number))
        yield bucket, memory.devices[number].replica


async def test_a_local_row_saves_the_read_of_a_deletion(listed, autojump_clock):
    bucket, _ = listed
    written = [*await bucket.cost(bucket.put())]
    assert await bucket.cost(bucket.discard()) == written
    assert await bucket.store.list_objects(bucket.container, Query()) == []
    with pytest.raises(ObjectMissingError):
        await bucket.cost(bucket.discard())
    assert bucket.requests == ["read"]


async def test_an_outdated_local_row_does_not_decide(listed, autojump_clock):
    bucket, local = listed

    async def without_local(request):
        local.failed = "away"
        await request
        local.failed = None

    await bucket.put()
    await without_local(bucket.discard())
    with pytest.raises(ObjectMissingError):
        await bucket.store.delete_object(bucket.container, bucket.name)
    assert (await bucket.discard()).removed is None
    await without_local(bucket.put())
    await bucket.discard()
    assert await bucket.store.object(bucket.container, bucket.name) is None
    assert await bucket.store.list_objects(bucket.container, Query()) == []


async def test_deleting_a_missing_object_writes_nothing(bucket, autojump_clock):
    with pytest.raises(ObjectMissingError):
        await bucket.discard()
    assert bucket.requests == ["read"]


async def test_a_conditional_write_reads_once(bucket, autojump_clock):
    assert await bucket.cost(bucket.put(ABSENT)) == ["Promise", "read", "PutObject"]
    with pytest.raises(TagsRefusedError):
        await bucket.cost(bucket.put(ABSENT))
    assert bucket.requests == ["read"]
    exists = IfTags(frozenset("*"))
    assert await bucket.cost(bucket.discard(exists)) == ["Promise", "read", "PutObject"]


async def test_a_deletion_that_causes_an_event_takes_a_round(bucket, autojump_clock):
    await bucket.store.update_container("a", "c", {LISTENERS[0]: "1"})
    bucket.container = await bucket.store.container("a", "c")
    await bucket.put()
    assert "Promise" in await bucket.cost(bucket.discard())


async def test_an_object_that_the_local_replica_missed_is_deleted(bucket, autojump_clock):
    await bucket.without_first_voter(bucket.put())
    await bucket.discard()
    assert await bucket.store.object(bucket.container, "o") is None


async def test_the_local_replica_does_not_decide_a_condition(bucket, autojump_clock):
    await bucket.without_first_voter(bucket.put())
    with pytest.raises(TagsRefusedError):
        await bucket.put(ABSENT)
    await bucket.without_first_voter(bucket.discard())
    await bucket.put(ABSENT)


@pytest.mark.parametrize("change", ["legal hold", "version"])
async def test_a_deletion_from_before_versioning_spares_what_came_after(
    bucket, change, autojump_clock
):
    store, records = bucket.store, [await bucket.put()]

    async def enable_and_change():
        await store.update_container("a", "c", {VERSIONING: "Enabled"})
        container = await store.container("a", "c")
        if change == "version":
            body, versioned = BytesBody(b"new"), Versioning.ENABLED
            records.append(await store.put_object(container, "o", PLAIN, body, versioned=versioned))
        else:
            await store.amend_object(container, "o", lambda _: PLAIN._replace(system={HOLD: "ON"}))

    await bucket.without_first_voter(enable_and_change())
    with suppress(StoreError):
        await bucket.discard()  # the first voter accepts its tombstone
    container = await store.container("a", "c")
    assert (await store.object(container, "o")).write_id == records[-1].write_id
    assert len(await store.list_objects(container, Query())) == 1


async def test_a_write_stays_charged_if_its_condition_passes_at_last(monkeypatch, autojump_clock):
    async with quota_cluster() as cluster:
        await cluster.limit(count=1)
        booked = []
        monkeypatch.setattr(QuotaLease, "book_unknown", lambda *arguments: booked.append(arguments))
        charge = await cluster.store.quotas.charge(await cluster.container(), 1)
        await charge.confirm(1)
        judge = charge.guard(lambda current: 1 / current)
        with pytest.raises(ZeroDivisionError):
            judge(0)
        judge(1)
        charge.__exit__(None, TimeoutError(), None)
        assert booked
