"""With an even number of voters, half of them can take a write from the future."""

from contextlib import suppress
from itertools import product
from unittest.mock import patch

import pytest

from storage.device.events import read_events
from storage.device.transaction import Transaction
from storage.model.errors import OutcomeUnknownError, UnavailableError
from storage.model.event import LISTENERS
from storage.model.mutation import AmendObject, PutObject
from storage.model.version_rows import VersionQuery
from storage.proxy.agreement.quorum import Verdict
from storage.proxy.agreement.voters import Voters
from storage.proxy.engine import Versioning
from storage.proxy.payloads.copying import set_aside
from storage.replica import reads
from tests.storage.memory_store import memory_store
from tests.storage.pauses import paused
from tests.storage.proxy.test_failed_overwrites import Subject
from tests.storage.replicator.test_handoff_return import rot

OLD, NEW = b"old", b"new"


@pytest.fixture(params=[2, 4])
async def subject(request, autojump_clock):
    async with memory_store(devices=request.param, replicas=request.param) as memory:
        await memory.store.create_container("a", "c", {})
        yield Subject(memory, await memory.store.container("a", "c"))


def halves(subject):
    middle = len(subject.voters) // 2
    return subject.voters[:middle], subject.voters[middle:]


async def put(subject):
    await subject.put(NEW)


async def write_ahead(subject, accepting, write=put, deliveries=1):
    """Make a write that only some voters take; they answer before the others refuse it."""

    async def send(voters, groups, *needed, send=Voters.write):
        if not isinstance(next(iter(groups.values()))[0], (PutObject, AmendObject)):
            return await send(voters, groups, *needed)
        patches.undo()
        answers = {}
        for number, _ in product(groups, range(deliveries)):
            with patch.object(Transaction, "is_ahead", return_value=number not in accepting):
                votes = await send(voters, {number: groups[number]}, [number])
            answers |= votes.answers
        votes.answers, votes.verdict = answers, Verdict.WAIT
        return votes

    with pytest.MonkeyPatch.context() as patches:
        patches.setattr(Voters, "write", send)
        with pytest.raises(OutcomeUnknownError, match="ahead"):
            await write(subject)


async def count_records(subject):
    replicas = [device.replica for device in subject.memory.devices.values()]
    return sum([bool(await one.read(reads.NEWEST, subject.name.prefix)) for one in replicas])


@pytest.mark.parametrize("deliveries", [1, 2])
async def test_each_half_in_turn_is_ahead(subject, deliveries):
    await subject.put(OLD)
    for half in halves(subject):
        await write_ahead(subject, half, deliveries=deliveries)
    assert await subject.read() == NEW


async def test_a_write_that_is_about_to_be_withdrawn_is_no_copy(subject):
    await subject.put(OLD)
    first, second = halves(subject)
    writes = subject.store.records.writes
    async with paused(lambda: write_ahead(subject, first), writes, "_withdraw"):
        await write_ahead(subject, second)
    assert await subject.read() == NEW


@pytest.mark.parametrize("subject", [4], indirect=True)
async def test_a_reader_does_not_count_withdrawn_copies(subject):
    await subject.put(OLD)
    first, second = halves(subject)
    await write_ahead(subject, first)
    for number in second:
        await subject.fail(put, number)
        with patch.object(Transaction, "is_ahead", return_value=True), suppress(UnavailableError):
            await subject.read()
    assert await subject.read() == NEW


@pytest.mark.parametrize("write", [put, Subject.delete, Subject.amend])
async def test_one_wrong_half_leaves_an_object_as_it_was(subject, write):
    await subject.put(OLD)
    first, second = halves(subject)
    await write_ahead(subject, first, write)
    await write_ahead(subject, first)
    assert await count_records(subject) == len(second)
    assert await subject.read() == OLD


async def test_a_new_name_is_withdrawn(subject):
    for half in halves(subject):
        await write_ahead(subject, half)
        assert await count_records(subject) == 0


async def test_a_withdrawal_takes_back_its_own_event_and_no_other(subject):
    await subject.store.update_container("a", "c", dict.fromkeys(LISTENERS, "1"))
    subject.container = await subject.store.container("a", "c")
    acknowledged = await subject.put(OLD)
    await write_ahead(subject, halves(subject)[0])
    for device in subject.memory.devices.values():
        with device.index.snapshot() as snapshot:
            events = [one.event.id for one in read_events(snapshot, 0, 10)]
        assert events == [acknowledged.changed]
    assert await subject.read() == OLD


@pytest.mark.parametrize("subject", [3], indirect=True)
async def test_a_failed_version_without_a_payload_uncovers_the_acknowledged_one(subject):
    await subject.put(OLD, Versioning.ENABLED)
    holder = subject.voters[0]
    await subject.fail(lambda _: subject.put(NEW, Versioning.ENABLED), holder)
    replica = subject.memory.devices[holder].replica
    failed = await replica.read(reads.NEWEST, subject.name.prefix)
    rot(subject.memory, holder, failed.payload_id)
    await set_aside(replica, subject.name.prefix, failed.write_id)
    assert await subject.read() == OLD
    assert len(await replica.read(reads.RECORDS, subject.name.prefix)) == 1
    assert len(await subject.store.list_versions(subject.container, VersionQuery())) == 1
