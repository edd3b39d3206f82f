"""What only a minority holds of a name: readers finish it, and never go behind what counted."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from typing import Any

import pytest
import trio

from storage.model.container import VERSIONING, ContainerRecord
from storage.model.errors import UnavailableError
from storage.model.listing import Query
from storage.model.mutation import AmendObject, Mutation, Outcome, PutObject, WithdrawObject
from storage.model.object import ObjectRecord, Where, object_prefix
from storage.model.timestamp import ZERO
from storage.proxy.engine import Attributes
from storage.replica import reads
from storage.writer.client import CommitUnknownError
from tests.distinct import distinct_bytes
from tests.storage.memory_store import BytesBody, MemoryStore, memory_store
from tests.storage.stored_payloads import flip

PLAIN = Attributes("text/plain", {}, {})
OLD = distinct_bytes(307_200)  # in a file, as the new one
NEW = bytes(reversed(OLD))
SMALL = b"in the index"


@pytest.fixture
async def env() -> AsyncIterator[MemoryStore]:
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("a", "c", {})
        yield env


async def container_of(env: MemoryStore) -> ContainerRecord:
    container = await env.store.container("a", "c")
    assert container is not None
    return container


async def put_without(env: MemoryStore, away: int, payload: bytes) -> None:
    """Store an object while a device is away."""
    container = await container_of(env)
    env.devices[away].replica.failed = "away"
    await env.store.put_object(container, "o", PLAIN, BytesBody(payload))
    env.devices[away].replica.failed = None


async def amend_at(env: MemoryStore, number: int) -> ObjectRecord:
    """Have a change of the metadata reach one device alone; return the record as it has it."""
    replica, name_hash = env.devices[number].replica, env.hasher("a", "c", "o")
    held = await replica.read(reads.NEWEST, object_prefix(0, name_hash))
    assert held is not None
    changed = held._replace(changed=env.clock.now(), metadata={"colour": "red"})
    ask: list[Mutation] = [AmendObject(0, name_hash, changed, held.changed)]
    await replica.take(ask, 5.0)
    return changed


def damage(env: MemoryStore, number: int, record: ObjectRecord) -> None:
    """Change a byte of a payload behind a device's back."""
    device = env.devices[number]
    if record.location.where == Where.FILE:
        flip(device.payloads, record.payload_id, 100)
    else:
        stored = device.index.tables["inline"].values[record.payload_id]
        device.index.tables["inline"].put(record.payload_id, bytes([stored[0] ^ 1]) + stored[1:])


async def read(env: MemoryStore) -> tuple[bytes, ObjectRecord]:
    container = await container_of(env)
    record = await env.store.object(container, "o")
    assert record is not None
    async with env.store.open(container, record) as payload:
        pieces = [bytes(one) async for one in payload.read(0, record.size_bytes)]
    return b"".join(pieces), record


@pytest.mark.parametrize("damaged", [0, 1])
@pytest.mark.parametrize("new", [NEW, SMALL])
async def test_a_damaged_copy_does_not_bring_back_the_version_before(
    env: MemoryStore, new: bytes, damaged: int
) -> None:
    await put_without(env, 2, OLD)
    await put_without(env, 0, OLD)
    await put_without(env, 2, new)
    damage(env, damaged, await amend_at(env, 0))
    payload, record = await read(env)
    assert payload == new
    assert record.metadata == {"colour": "red"}


async def test_a_write_whose_payload_is_lost_before_it_counted_is_taken_back(
    env: MemoryStore,
) -> None:
    container, name_hash = await container_of(env), env.hasher("a", "c", "o")
    record = await env.store.put_object(container, "o", PLAIN, BytesBody(SMALL))
    withdraw: list[Mutation] = [WithdrawObject(0, name_hash, record.write_id, record.changed)]
    for number in (1, 2):
        await env.devices[number].replica.take(withdraw, 5.0)
    damage(env, 0, record)
    await env.store.objects.settle(0, name_hash)  # finds the damage
    await env.store.objects.settle(0, name_hash)
    assert await env.devices[0].replica.read(reads.NEWEST, object_prefix(0, name_hash)) is None
    assert await env.store.list_objects(container, Query()) == []


async def write_at(env: MemoryStore, number: int, payload: bytes, *, without: int) -> None:
    """Have a write that counts for nothing reach one device alone."""
    await put_without(env, without, payload)
    prefix = object_prefix(0, env.hasher("a", "c", "o"))
    for device in env.devices.values():
        held = await device.replica.read(reads.NEWEST, prefix)
        if device.replica.number not in (number, without) and held is not None:
            ask: list[Mutation] = [WithdrawObject(0, prefix[2:], held.write_id, held.changed)]
            await device.replica.take(ask, 5.0)


async def test_a_round_finishes_one_record_and_no_other(
    env: MemoryStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Two writes reached a device each, and nobody hears who took the one that is finished."""
    await write_at(env, 0, OLD, without=1)
    await write_at(env, 1, SMALL, without=0)
    finished: dict[bytes, set[bytes]] = {}

    def lose_answers(replica: Any) -> None:
        commit = replica.commit

        async def commit_unheard(group: Sequence[Mutation], deadline_s: float) -> list[Outcome]:
            outcomes: list[Outcome] = await commit(group, deadline_s)
            for one in group:
                if isinstance(one, PutObject):
                    finished.setdefault(one.ballot, set()).add(one.record.write_id)
                    if len(finished) == 1:
                        raise CommitUnknownError("the answer got lost")
            return outcomes

        monkeypatch.setattr(replica, "commit", commit_unheard)
        monkeypatch.setattr(replica, "start_commit", lambda *_: None)

    for device in env.devices.values():
        lose_answers(device.replica)
    await env.store.relist(await container_of(env), "o", [], ZERO)
    assert [len(writes) for writes in finished.values()] == [1]
    assert (await read(env))[0] == SMALL


async def test_a_write_that_counted_is_not_forgotten_for_a_new_timestamp(
    env: MemoryStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A round gave it one where its payload is damaged; where it was whole a newer one came."""
    container, name_hash = await container_of(env), env.hasher("a", "c", "o")
    await put_without(env, 1, SMALL)
    held = await env.devices[0].replica.read(reads.NEWEST, object_prefix(0, name_hash))
    assert held is not None
    await put_without(env, 0, NEW)
    newest = await env.devices[1].replica.read(reads.NEWEST, object_prefix(0, name_hash))
    assert newest is not None
    withdraw = WithdrawObject(0, name_hash, newest.write_id, newest.changed)
    await env.devices[1].replica.take([withdraw], 5.0)
    damage(env, 0, held)
    env.devices[2].replica.failed = "away"
    with pytest.raises(UnavailableError):
        await env.store.relist(container, "o", [], ZERO)
    env.devices[2].replica.failed = None
    reissued = await env.devices[0].replica.read(reads.NEWEST, object_prefix(0, name_hash))
    assert reissued is not None
    assert (reissued.write_id, reissued.changed > held.changed) == (held.write_id, True)
    withdrawn: list[Mutation] = []
    for device in env.devices.values():
        commit = device.replica.commit

        async def note(group: Sequence[Mutation], deadline_s: float, commit: Any = commit) -> Any:
            withdrawn.extend(one for one in group if isinstance(one, WithdrawObject))
            return await commit(group, deadline_s)

        monkeypatch.setattr(device.replica, "commit", note)
        monkeypatch.setattr(device.replica, "start_commit", lambda *_: None)
    assert (await read(env))[0] == NEW
    assert withdrawn == []


@pytest.mark.parametrize("devices", [3, 8])
async def test_a_switch_of_versioning_does_not_fail_a_repair(devices, autojump_clock) -> None:
    """The reader's lease on the container has not expired yet."""
    async with memory_store(devices=devices, replicas=3) as env:
        await env.store.create_container("a", "c", {})
        container = await container_of(env)
        writes = env.store.records.writes
        target = min(
            (writes.target(container, f"o{number}") for number in range(20)),
            key=lambda one: len({*one.name.voters} & {*one.container_voters}),
        )
        record = await env.store.put_object(container, target.object_name, PLAIN, BytesBody(SMALL))
        await env.store.update_container("a", "c", {VERSIONING: "Enabled"})
        switched = await container_of(env)
        changed = record._replace(changed=env.clock.now(), content_type="text/new")
        first, _, last = target.name.voters
        amend = AmendObject(0, target.name.hash, changed, record.changed)
        await env.devices[first].replica.take([amend], 5.0)
        env.devices[last].replica.failed = "away"
        env.store.records.router.leases.grant(target.container_hash, container, trio.current_time())
        assert (await env.store.object(switched, target.object_name)).content_type == "text/new"
        (entry,) = await env.store.list_objects(switched, Query())
        assert entry.row.content_type == "text/new"
