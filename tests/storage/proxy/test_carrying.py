"""Whatever was copied before, and whatever came meanwhile: a name goes on as it is, whole."""

from __future__ import annotations

from typing import Any

import pytest
import trio
from hypothesis import given, settings
from hypothesis import strategies as st

from storage.model.container import ContainerRecord, Move, Stage
from storage.model.errors import ObjectMissingError
from storage.model.object import FORWARDED, ObjectRecord, State
from storage.proxy.engine import Attributes, Versioning
from storage.proxy.objects.policy_migration import NameMigration
from storage.replica import reads
from storage.simulation.seeded import run_seeded
from tests.distinct import distinct_bytes
from tests.storage.memory_store import BytesBody
from tests.storage.proxy.moving_env import PLAIN, Moving, moving

PROPERTY = settings(max_examples=25, deadline=None, derandomize=True)
STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("put"), st.sampled_from(Versioning), st.sampled_from((3, 3000))),
        st.tuples(st.just("delete"), st.sampled_from(Versioning), st.just(0)),
        st.tuples(st.just("amend"), st.just(None), st.integers(0, 5)),
        st.tuples(st.just("bury"), st.just(None), st.integers(0, 5)),
        st.tuples(st.just("copy"), st.just(None), st.integers(0, 5)),
    ),
    max_size=10,
)
BLUE = Attributes("text/blue", {"color": "blue"}, {})


def essence(record: ObjectRecord) -> tuple[object, ...]:
    """Return what must be the same in any policy."""
    system = {name: text for name, text in record.system.items() if "payload" not in name}
    return *record[:13], system, record.is_null


async def records_of(env: Moving, container: ContainerRecord) -> list[ObjectRecord]:
    """Return the records of the name that most of its voters hold, oldest first."""
    name = env.store.migration._writes.name(container, "o")
    held = [
        record
        for number in name.voters
        for record in await env.memory.devices[number].replica.read(reads.RECORDS, name.prefix)
        if record.write_id != FORWARDED
    ]
    most = {one.version_id: one for one in held if sum(map(one.__eq__, held)) > 1}
    return sorted(most.values(), key=lambda one: one.created)


async def step(env: Moving, container: ContainerRecord, kind: str, how: Any, number: int) -> None:
    store = env.store
    migration: NameMigration = store.migration
    if kind == "put":
        body = BytesBody(distinct_bytes(number))
        await store.put_object(container, "o", PLAIN, body, versioned=how)
        return
    if kind == "delete":
        await store.delete_object(container, "o", versioned=how)
        return
    records = await records_of(env, container)
    if not records:
        return
    chosen = records[number % len(records)]
    if kind == "copy":  # as a keeper that died left it
        writes = migration._writes
        old, new = writes.name(container, "o"), writes.target(container.moved, "o")
        await migration.copy(old, new, chosen, None, is_listed=True)
    elif kind == "amend":
        await store.amend_object(container, "o", lambda _: BLUE, chosen.version_id)
    else:
        await store.delete_version(container, "o", chosen.version_id)


@pytest.mark.slow
@PROPERTY
@given(steps=STEPS)
def test_a_name_arrives_as_it_was(steps: list[tuple[str, Any, int]]) -> None:
    async def main() -> None:
        async with moving() as env:
            resting = await env.container()
            await env.store.containers.move(resting, Move(Stage.SOON, 2))
            container = await env.container()
            for kind, how, number in steps:
                try:
                    await step(env, container, kind, how, number)
                except ObjectMissingError:
                    continue
            before = await records_of(env, container)
            await env.store.migration.carry(container, "o")
            after = await records_of(env, container.moved)
            assert list(map(essence, after)) == list(map(essence, before))
            for record in after:
                if record.state == State.DATA:
                    assert await env.get("o", record.version_id) == distinct_bytes(
                        record.size_bytes
                    )

    run_seeded(1, main)


def test_two_processes_carry_a_name_at_once() -> None:
    """Such as the keeper, and a worker with a client's PUT. Devices refuse the older copy."""

    async def main() -> None:
        async with moving() as env:
            await env.store.containers.move(await env.container(), Move(Stage.SOON, 2))
            container, body = await env.container(), distinct_bytes(3000)
            await env.store.put_object(container, "o", PLAIN, BytesBody(body))
            migration, second_is_done = env.store.migration, trio.Event()

            async def carry_again() -> None:
                await migration.carry(container, "o")
                second_is_done.set()

            async def let_it_overtake(_size_bytes: int) -> None:
                if not nursery.child_tasks:
                    nursery.start_soon(carry_again)
                await second_is_done.wait()

            async with trio.open_nursery() as nursery:
                await migration.carry(container, "o", let_it_overtake)
            assert await env.get("o") == body

    run_seeded(1, main)
