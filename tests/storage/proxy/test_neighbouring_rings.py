"""Half of the voters can be a majority for a node whose rings are one step away."""

from contextlib import ExitStack, contextmanager, suppress

import pytest

from storage.model.errors import OutcomeUnknownError, UnavailableError
from storage.model.lock import HOLD
from storage.model.mutation import Authority, PutObject
from storage.model.timestamp import at_milliseconds
from storage.placement.voters import Way
from storage.proxy.registers.writes import UnsettledError
from storage.replica import reads
from tests.storage.memory_store import memory_store
from tests.storage.pauses import paused
from tests.storage.proxy.test_failed_overwrites import Subject
from tests.storage.proxy.test_withdrawals import NEW, OLD, count_records, write_ahead
from tests.storage.replicator.test_reclaim_age import place

THIRD, FOURTH = 2, 3


@pytest.fixture
async def subject(autojump_clock):
    """An object on all four voters, of which the last has just joined."""
    async with memory_store(devices=4, replicas=4) as memory:
        place(memory, 3, Way(joined=1))
        await memory.store.create_container("a", "c", {})
        subject = Subject(memory, await memory.store.container("a", "c"))
        await subject.put(OLD)
        yield subject


async def test_a_write_on_two_of_the_previous_voters_is_not_rolled_back(subject):
    """A node with the previous rings may have read it, and freed the old object's fragments."""
    await write_ahead(subject, (0, 1))
    assert await subject.read() == NEW


async def test_a_write_is_not_rolled_back_if_a_voter_has_left_meanwhile(subject):
    writes = subject.store.records.writes
    async with paused(lambda: write_ahead(subject, (0, 1)), writes, "_withdraw_if_safe"):
        place(subject.memory, 3)
    assert await subject.read() == NEW


async def test_a_write_is_rolled_back_once_four_voters_are_the_rule(subject):
    place(subject.memory, 4)
    await write_ahead(subject, (0, 1))
    assert await subject.read() == OLD


@contextmanager
def failing_repairs(subject, unreachable):
    """Break the connections to some voters whenever a repair completes the newest write."""
    voters, write = subject.memory.voters, type(subject.memory.voters).write
    repair = subject.store.records.registers._read_repair
    finish = repair.finish

    async def write_unsent(*arguments):
        with ExitStack() as stack:
            for number in unreachable:
                stack.enter_context(subject.without(number))
            return await write(*arguments)

    async def fail_to_finish(looked, found, record, *arguments):
        with pytest.MonkeyPatch.context() as patches:
            if record.changed == max(one.changed for one in found.values()):
                patches.setattr(type(voters), "write", write_unsent)
            return await finish(looked, found, record, *arguments)

    with pytest.MonkeyPatch.context() as patches:
        patches.setattr(repair, "finish", fail_to_finish)
        yield


async def put_with_previous_rings(subject):
    """Have the first two of the three previous voters acknowledge a write."""
    place(subject.memory, 3)
    with subject.without(THIRD):
        await subject.put(NEW)
    place(subject.memory, 3, Way(joined=1))


async def test_a_round_does_not_pass_over_what_the_previous_voters_acknowledged(subject):
    await put_with_previous_rings(subject)
    with failing_repairs(subject, subject.voters), suppress(UnavailableError):
        await subject.amend()
    assert await subject.read() == NEW


async def test_a_failed_lock_on_one_voter_does_not_undo_an_acknowledged_write(subject):
    replica, name = subject.memory.devices[THIRD].replica, subject.name
    record = await replica.read(reads.NEWEST, name.prefix)
    now = subject.store.records.context.clock.now()
    locked = record._replace(changed=now, system={**record.system, HOLD: "ON"})
    await replica.commit([PutObject(0, name.hash, locked, OLD, authority=Authority.MAJORITY)], 5)
    await put_with_previous_rings(subject)
    with failing_repairs(subject, (0, 1, FOURTH)), suppress(UnavailableError):
        await subject.amend()
    assert await subject.read() == NEW


async def test_a_write_is_not_acknowledged_if_an_earlier_one_outranks_it(subject):
    """The earlier write is on the other two voters, and came from a clock that is a bit ahead."""
    clock = subject.store.records.context.clock
    wall_ms = clock.latest_ms
    clock.observe(at_milliseconds(wall_ms + 100))
    await put_with_previous_rings(subject)
    clock.fall_back(wall_ms)
    try:
        await subject.put(b"latest")
    except OutcomeUnknownError:
        assert await subject.read() in (NEW, b"latest")
    else:
        assert await subject.read() == b"latest"


@pytest.fixture
async def pair(autojump_clock):
    """An object on two voters, which a third one is about to join."""
    async with memory_store(devices=4, replicas=4) as memory:
        place(memory, 3)  # the third device has been filled
        await memory.store.create_container("a", "c", {})
        container = await memory.store.container("a", "c")
        await Subject(memory, container).put(OLD)
        place(memory, 2, Way(), final=3)
        subject = Subject(memory, container)
        yield subject


@pytest.mark.parametrize("way", [Way(), None], ids=["not yet joined", "cancelled"])
async def test_a_round_does_not_pass_over_what_three_voters_acknowledged(pair, way):
    place(pair.memory, 2, Way(joined=1), final=3)
    with pair.without(0):
        await pair.put(NEW)
    place(pair.memory, 2, way, final=3)
    with failing_repairs(pair, pair.voters), suppress(UnavailableError):
        await pair.amend()
    assert await pair.read() == NEW


async def test_a_write_on_one_of_two_voters_is_not_rolled_back_while_a_third_may_join(pair):
    """A node with the next rings may have copied it to the third voter, and read it."""
    await write_ahead(pair, [1])
    assert await pair.read() == NEW


async def test_a_write_on_one_of_two_voters_is_not_rolled_back_when_a_third_has_just_left(pair):
    place(pair.memory, 2)
    pair.memory.placement.is_emptying = True
    await write_ahead(pair, [1])
    assert await pair.read() == NEW


async def test_a_container_that_two_voters_lack_costs_its_objects_nothing(subject):
    """They refuse an overwrite as if the container had been deleted."""
    place(subject.memory, 3)
    with subject.without(THIRD):
        await subject.store.create_container("a", "new", {})
        subject = Subject(subject.memory, await subject.store.container("a", "new"))
        await subject.put(OLD)
    place(subject.memory, 3, Way(joined=1))
    with suppress(OutcomeUnknownError):
        await subject.put(NEW)
    assert await subject.read() in (OLD, NEW)


async def test_a_write_on_two_of_the_previous_voters_does_not_count_as_refused(subject):
    """The other two voters refuse it, because they hold newer writes that have failed."""
    writes, errors = subject.store.records.writes, []
    explain = writes._explain

    async def note_error(*arguments):
        errors.append(await explain(*arguments))
        return errors[-1]

    async def overwrite():
        with suppress(OutcomeUnknownError):
            await subject.put(NEW)

    async with paused(overwrite, writes, "send"):
        for number in (THIRD, FOURTH):
            await subject.fail(lambda _: subject.put(b"failed"), number)
        writes._explain = note_error
    assert isinstance(errors[0], UnsettledError)


async def test_a_write_to_a_container_that_was_really_deleted_is_withdrawn(subject):
    await subject.store.create_container("a", "new", {})
    subject = Subject(subject.memory, await subject.store.container("a", "new"))

    async def put():
        with pytest.raises(OutcomeUnknownError, match="deleted meanwhile"):
            await subject.put(NEW)

    async with paused(put, subject.store.records.writes, "send"):
        place(subject.memory, 3)
        with subject.without(THIRD):
            await subject.store.delete_container("a", "new")
        place(subject.memory, 3, Way(joined=1))
    assert await count_records(subject) == 0


async def test_a_cancelled_ring_change_does_not_make_a_new_container_a_deleted_one(subject):
    place(subject.memory, 3)
    with subject.without(THIRD):
        await subject.store.create_container("a", "new", {})
        subject = Subject(subject.memory, await subject.store.container("a", "new"))
        await subject.put(OLD)
    place(subject.memory, 3, Way(joined=1))

    async def overwrite():
        with suppress(OutcomeUnknownError):
            await subject.put(NEW)

    async with paused(overwrite, subject.store.records.writes, "_explain"):
        place(subject.memory, 3)
    assert await subject.read() in (OLD, NEW)
