"""The mark that a name went on to another storage policy, when it is where it should not be."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Any, NamedTuple

import pytest

from atoll.world.simulated import SimulatedClock
from storage.model.container import ContainerRecord, Move, Stage
from storage.model.errors import MovedError
from storage.model.mutation import Authority, Mutation, PutObject
from storage.model.object import FORWARDED, ObjectRecord, forwarding_mark, object_prefix
from storage.model.timestamp import ZERO, HybridClock, process_id
from storage.proxy.agreement.request_scope import RequestScope, request_scope
from storage.proxy.engine import Versioning
from storage.proxy.settings import EngineSettings
from storage.proxy.store import Store
from storage.replica import reads
from tests.storage.memory_store import BytesBody
from tests.storage.proxy.moving_env import ACCOUNT, CONTAINER, PLAIN, Moving, moving


class Caught(NamedTuple):
    """A container in the middle of its way, with an object.

    Attributes:
        soon: the container, as a request knows it that began earlier.
        now: as it is.
    """

    env: Moving
    soon: ContainerRecord
    now: ContainerRecord

    def prefix(self) -> bytes:
        return object_prefix(self.now.policy, self.env.memory.hasher(ACCOUNT, CONTAINER, "o"))

    def behind(self, seconds: float) -> Store:
        """Return the engine of another node, whose clock is behind."""
        memory, clock = self.env.memory, SimulatedClock()
        clock.offset_ns = -int(seconds * 1e9)
        world = replace(memory.world, clock=clock)
        hybrid = HybridClock(clock, process_id(1, 0, 0))
        settings = EngineSettings(inline_size_bytes_max=1024)
        return Store(world, hybrid, memory.hasher, memory.placement, memory.voters, settings)

    async def marks(self) -> list[int]:
        """Return the devices that hold the mark."""
        return [
            number
            for number, device in self.env.memory.devices.items()
            if any(
                one.write_id == FORWARDED
                for one in await device.replica.read(reads.RECORDS, self.prefix())
            )
        ]

    async def leave_mark(self) -> int:
        """Have one device hold the mark alone, as if its writer had died; return which."""
        memory, policy = self.env.memory, self.now.policy
        mark = forwarding_mark(ACCOUNT, CONTAINER, "o", self.now.id, ZERO)
        now = memory.clock.now()
        name_hash = self.prefix()[2:]
        ask: list[Mutation] = [
            PutObject(
                policy,
                name_hash,
                mark._replace(created=now, changed=now),
                authority=Authority.PEER,
            )
        ]
        number = memory.placement.object(policy, name_hash)[0]
        await memory.devices[number].replica.commit(ask, 1)
        return number


@asynccontextmanager
async def caught(policy: str = "three") -> AsyncIterator[Caught]:
    async with moving(policy=policy) as env:
        await env.put("o", b"old")
        store = env.store
        resting = await env.container()
        await store.containers.move(resting, Move(Stage.SOON, 1))
        soon = await env.container()
        await store.containers.move(soon, Move(Stage.NOW, 1))
        yield Caught(env, soon, await env.container())


@pytest.mark.parametrize("policy", ["three", "two", "one"])
async def test_a_late_write_to_the_old_policy_is_refused(policy: str) -> None:
    async with caught(policy) as at:
        store = at.env.store
        await store.migration.carry(at.now, "o")
        request_scope.set(RequestScope())  # a client's request keeps its container record
        with pytest.raises(MovedError):
            await store.put_object(at.soon, "o", PLAIN, BytesBody(b"late"))
        await store.delete_object(at.soon, "o", versioned=Versioning.ENABLED)
        assert await at.env.get("o") is None
        assert await at.env.get("o", b"null") == b"old"


async def test_a_name_goes_on_between_the_look_and_the_write(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with caught() as at:
        writes, store = at.env.store.records.writes, at.env.store
        send, other = writes.send, at.behind(1)

        async def send_late(*arguments: Any, **named: Any) -> None:
            monkeypatch.setattr(writes, "send", send)
            await other.migration.carry(at.now, "o")
            await send(*arguments, **named)

        monkeypatch.setattr(writes, "send", send_late)
        done = await store.delete_object(at.soon, "o", versioned=Versioning.ENABLED)
        assert await store.objects.find_current(at.now.moved, "o") == done.marker


async def test_a_clock_that_is_behind_marks_the_end_all_the_same() -> None:
    async with caught() as at:
        await at.behind(5).migration.carry(at.now, "o")
        with pytest.raises(MovedError):
            await at.env.store.objects._read(at.now, "o")
        await at.env.put("o", b"new")
        assert await at.env.get("o") == b"new"


async def test_versions_are_read_where_the_name_lives() -> None:
    async with caught() as at:
        store = at.env.store
        await at.env.put("o", b"new")
        assert await at.env.get("o", b"null") == b"new"
        assert await store.object(at.soon, "o", b"null") == await store.object(at.now, "o")


async def test_a_mark_that_one_device_holds_is_finished_by_a_reader() -> None:
    async with caught() as at:
        await at.leave_mark()
        with pytest.raises(MovedError):
            await at.env.store.objects._read(at.now, "o")
        assert len(await at.marks()) == 3


async def test_a_mark_does_not_count_below_what_was_written_without_it() -> None:
    async with caught() as at:
        memory = at.env.memory
        holder = memory.devices[await at.leave_mark()].replica
        holder.failed = "it is away"
        request_scope.set(RequestScope())  # a client's request keeps its container record
        container = at.soon
        await at.env.store.put_object(container, "o", PLAIN, BytesBody(b"new"))
        holder.failed = None
        found: ObjectRecord | None = await at.env.store.object(container, "o")
        assert found is not None
        assert found.size_bytes == 3
        assert await at.marks() == []
        assert await at.env.get("o") == b"new"
