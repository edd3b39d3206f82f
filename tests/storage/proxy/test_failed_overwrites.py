"""A write that reaches one replica and fails must never cost an object its bytes."""

from contextlib import contextmanager, suppress
from unittest.mock import patch

import pytest
import trio

from storage.device.transaction import Transaction
from storage.model.errors import OutcomeUnknownError, UnavailableError
from storage.model.mutation import AmendObject, Authority, MarkDamaged, PutObject
from storage.model.object import Where
from storage.proxy.agreement.voters import Voters
from storage.proxy.engine import Attributes, Versioning
from storage.proxy.objects.amendments import Amendments
from storage.proxy.registers import copies
from storage.replica import reads
from tests.distinct import distinct_bytes
from tests.storage.memory_store import BytesBody, memory_store
from tests.storage.proxy.erasure.erasure_env import Coded
from tests.storage.proxy.test_finishing import damage
from tests.storage.reconstructor.reconstruction import RESENT_S_MAX, Keeper

POLICIES = ("hot=3", "cold=3,class=GLACIER", "coded=ec:2+2")
HOT, COLD, CODED = range(3)
SIZES_BYTES = {"inline": 100, "packed": 20_000, "file": 307_200}


class Subject:
    """One object, and the things that happen to it."""

    def __init__(self, memory, container):
        self.memory, self.store, self.container = memory, memory.store, container
        self.name = self.store.records.writes.name(container, "o")
        self.voters = self.name.voters

    async def create(self, size_bytes, versioned=Versioning.OFF):
        self.body = distinct_bytes(size_bytes)
        self.record = await self.put(self.body, versioned)

    async def put(self, body, versioned=Versioning.OFF):
        arguments = self.container, "o", Attributes("", {}, {}), BytesBody(body)
        return await self.store.put_object(*arguments, size_bytes=len(body), versioned=versioned)

    async def overwrite(self):
        await self.put(self.body[::-1])

    async def delete(self):
        await self.store.delete_object(self.container, "o")

    async def transition(self):
        await self.store.transitions.move(self.container, self.record, "GLACIER", COLD)

    async def amend(self):
        await self.store.amend_object(self.container, "o", lambda _: Attributes("a/b", {}, {}))

    async def reseal(self):
        await Amendments(self.store.records).reseal(
            self.container, "o", self.record.version_id, lambda _: "another key"
        )

    async def reclassify(self):
        await self.store.transitions.move(self.container, self.record, "STANDARD_IA", HOT)

    async def read(self):
        return await Coded(self.memory, self.container).get("o")

    async def fail(self, write, number):
        """Let the writer die after its record has reached one voter."""

        async def send(voters, groups, *needed, send=Voters.write):
            request = next(iter(groups.get(number, ())), None)
            if isinstance(request, (PutObject, AmendObject)) and (
                request.name_hash,
                request.authority,
            ) == (self.name.hash, Authority.CLIENT):
                votes = await send(voters, {number: groups[number]}, [number])
                assert votes.accepted_by() == [number]
                writer.cancel()
                await trio.sleep_forever()
            return await send(voters, groups, *needed)

        with patch.object(Voters, "write", send), trio.CancelScope() as writer:
            await write(self)
        assert writer.cancelled_caught

    @contextmanager
    def without(self, number):
        replica = self.memory.devices[number].replica
        replica.failed = "away"
        yield
        replica.failed = None

    async def rot(self, number):
        """Damage a voter's copy, and let the voter notice."""
        replica = self.memory.devices[number].replica
        damage(self.memory, number, await replica.read(reads.NEWEST, self.name.prefix))
        mark = MarkDamaged(self.name.policy, self.name.hash, self.record.write_id)
        await replica.commit([mark], 5)

    async def count_copies(self):
        replicas = [self.memory.devices[number].replica for number in self.voters]
        records = [await replica.read(reads.NEWEST, self.name.prefix) for replica in replicas]
        return sum(
            record.payload_id == self.record.payload_id and record.location.where != Where.DAMAGED
            for record in records
        )

    async def free_fragments(self):
        """Let a keeper decide whether the first write's fragments are still needed."""
        self.memory.world.clock.skipped_s += RESENT_S_MAX
        await Keeper(Coded(self.memory, self.container)).settle()


@pytest.fixture
async def subject(request, autojump_clock):
    async with memory_store(devices=4, replicas=3, policies=POLICIES) as memory:
        await memory.store.create_container("a", "c", {}, getattr(request, "param", HOT))
        yield Subject(memory, await memory.store.container("a", "c"))


@pytest.mark.parametrize(
    ("kind", "write", "change"),
    [
        *((kind, Subject.overwrite, Subject.amend) for kind in SIZES_BYTES),
        ("packed", Subject.overwrite, Subject.reseal),
        ("packed", Subject.overwrite, Subject.reclassify),
        ("packed", Subject.delete, Subject.amend),
        ("packed", Subject.transition, Subject.amend),
    ],
)
async def test_superseded_writes_do_not_destroy_one_copy_after_another(
    subject, kind, write, change
):
    """Each voter in turn takes a write that fails, and misses the next change of metadata."""
    versioned = Versioning.ENABLED if write is Subject.transition else Versioning.OFF
    await subject.create(SIZES_BYTES[kind], versioned)
    for number in subject.voters:
        await subject.fail(write, number)
        with subject.without(number):
            await change(subject)
        assert await subject.read() == subject.body
    assert await subject.count_copies() >= 2


@pytest.mark.parametrize("kind", SIZES_BYTES)
async def test_a_change_of_metadata_leaves_the_payload_on_a_majority(subject, kind, monkeypatch):
    monkeypatch.setattr(Voters, "worth_repairing", lambda *_: [])  # as if the device were slow
    await subject.create(SIZES_BYTES[kind])
    await subject.rot(subject.voters[0])
    await subject.fail(Subject.overwrite, subject.voters[1])
    with subject.without(subject.voters[1]):
        await subject.amend()
    with subject.without(subject.voters[2]):
        assert await subject.read() == subject.body


@pytest.mark.parametrize("kind", SIZES_BYTES)
async def test_a_lost_payload_does_not_supersede_an_overwrite(subject, kind):
    await subject.create(SIZES_BYTES[kind])
    *others, holder = subject.voters
    for number in others:
        await subject.rot(number)
    await subject.fail(Subject.overwrite, holder)
    with subject.without(holder), pytest.raises(UnavailableError, match="payload"):
        await subject.amend()
    assert await subject.read() == subject.body[::-1]


@contextmanager
def overwritten_before_count(subject):
    """Let another write replace the object just before a round counts its copies."""

    async def overwrite_and_read(*arguments, read=copies.read_versions):
        patched.stop()
        await subject.overwrite()
        return await read(*arguments)

    patched = patch.object(copies, "read_versions", overwrite_and_read)
    with patched:
        yield


async def test_a_change_of_metadata_starts_again_after_an_overwrite(subject):
    await subject.create(SIZES_BYTES["file"])
    await subject.rot(subject.voters[0])
    with subject.without(subject.voters[1]), overwritten_before_count(subject):
        await subject.amend()
    assert await subject.read() == subject.body[::-1]
    assert (await subject.store.object(subject.container, "o")).content_type == "a/b"


async def test_an_overwrite_while_a_lost_write_is_undone(subject):
    await subject.create(SIZES_BYTES["file"])
    records = subject.store.records
    sight = await records.registers.sight(subject.name, subject.record.version_id)
    ballot = await records.ballots.prepare(subject.name.prefix, subject.voters)
    target = records.writes.target(subject.container, "o")
    with overwritten_before_count(subject):
        assert not await records.agreement._restore(target, subject.record, sight, ballot)
    assert await subject.read() == subject.body[::-1]


async def test_the_metadata_of_a_lost_object_can_be_changed(subject):
    """Otherwise it would keep its legal hold, and its master key, for ever."""
    await subject.create(SIZES_BYTES["packed"])
    for number in subject.voters:
        await subject.rot(number)
    await subject.amend()
    assert (await subject.store.object(subject.container, "o")).content_type == "a/b"


@pytest.mark.parametrize("is_read_between", [False, True])
async def test_withdrawn_writes_do_not_destroy_one_copy_after_another(subject, is_read_between):
    """Each voter in turn has a clock that is ahead, and alone takes its own node's overwrite."""
    await subject.create(SIZES_BYTES["packed"])
    accepting = set()

    def is_ahead(txn, timestamp):
        is_wrong = any(txn.payloads is subject.memory.devices[n].payloads for n in accepting)
        return timestamp > subject.record.changed and not is_wrong

    for number in subject.voters:
        accepting = {number}
        with patch.object(Transaction, "is_ahead", is_ahead):
            with pytest.raises(OutcomeUnknownError):
                await subject.overwrite()
            if is_read_between:
                with suppress(UnavailableError):
                    await subject.read()
    accepting = set()
    with patch.object(Transaction, "is_ahead", is_ahead), suppress(UnavailableError):
        await subject.read()
    assert await subject.read() in (subject.body, subject.body[::-1])


@pytest.mark.parametrize("subject", [CODED], indirect=True)
@pytest.mark.parametrize("write", [Subject.overwrite, Subject.transition])
async def test_two_failed_writes_do_not_free_fragments(subject, write):
    """The only voter that knows that the first one was superseded is away."""
    versioned = Versioning.ENABLED if write is Subject.transition else Versioning.OFF
    await subject.create(20_000, versioned)
    first, second, third = subject.voters
    await subject.fail(write, first)
    with subject.without(first):
        await subject.amend()
        await subject.fail(write, second)
    with subject.without(third):
        await subject.free_fragments()
    with subject.without(second):
        await subject.amend()
    assert await subject.read() == subject.body


@pytest.mark.parametrize("subject", [CODED], indirect=True)
async def test_two_failed_writes_do_not_free_fragments_during_a_round(subject):
    await subject.create(20_000)
    first, second, _ = subject.voters
    await subject.fail(Subject.overwrite, first)

    async def stall_and_amend(subject, send=subject.store.records.writes.send):
        async def stall(*arguments):
            stalled.stop()
            await subject.fail(Subject.overwrite, second)
            subject.memory.devices[first].replica.failed = None
            await subject.free_fragments()
            await send(*arguments)

        stalled = patch.object(subject.store.records.writes, "send", stall)
        stalled.start()
        await subject.amend()

    with subject.without(first):
        await subject.fail(stall_and_amend, subject.voters[2])
    with subject.without(second):
        await subject.amend()
    assert await subject.read() == subject.body
