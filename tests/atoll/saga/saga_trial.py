"""Tries a saga the hard way: fails it at each step, repeats each step, undoes twice, lets it crash.

    async def test_deleting_a_project(...) -> None:
        await try_saga(DELETE_PROJECT, {"project_id": id_}, begin=make_identity, look=describe)

`begin` returns a fresh state each time, and `look` what of it must be equal.
"""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from atoll.saga import Facts, Saga, Sagas, Step
from atoll.saga.model import SCHEMA
from atoll.sql import DatabaseSettings, open_database
from atoll.world import real_world

Begin = Callable[[], Awaitable[Any]]
Look = Callable[[Any], Awaitable[object]]


class Planted(Exception):
    """The failure that the trial asks for."""


class Crash(BaseException):
    """The process dies: nothing of ours runs after it."""


def fail(step: Step, *, after: bool) -> Step:
    """Return a step that fails, having done nothing or all of its work."""

    async def do(state: Any, facts: Facts) -> None:
        if after:
            await step.do(state, facts)
        raise Planted(step.name)

    return replace(step, do=do)


def fail_once(step: Step) -> Step:
    """Return a step that does all of its work and fails, the first time."""
    tries: list[str] = []

    async def do(state: Any, facts: Facts) -> Facts | None:
        added = await step.do(state, facts)
        tries.append(step.name)
        if len(tries) == 1:
            raise Planted(step.name)
        return added

    return replace(step, do=do)


def twice(step: Step) -> Step:
    """Return a step that does and undoes everything twice, as after a crash."""
    undo = step.undo

    async def do(state: Any, facts: Facts) -> Facts | None:
        await step.do(state, facts)
        return await step.do(state, facts)

    async def undo_twice(state: Any, facts: Facts) -> None:
        assert undo is not None
        await undo(state, facts)
        await undo(state, facts)

    return replace(step, do=do, undo=undo_twice if undo else None)


def crash(step: Step) -> Step:
    """Return a step after whose work the process dies, once."""
    tries: list[str] = []

    async def do(state: Any, facts: Facts) -> Facts | None:
        added = await step.do(state, facts)
        tries.append(step.name)
        if len(tries) == 1:
            raise Crash
        return added

    return replace(step, do=do)


def changed(saga: Saga, index: int, change: Callable[[Step], Step]) -> Saga:
    """Return a saga with one step changed."""
    steps = list(saga.steps)
    steps[index] = change(steps[index])
    return replace(saga, steps=tuple(steps))


async def try_saga(saga: Saga, facts: Facts, *, begin: Begin, look: Look, folder: Path) -> None:
    """Check that a saga is done wholly or not at all."""
    world = real_world()
    async with open_database(SCHEMA, DatabaseSettings(), folder, world) as database:

        def sagas(variant: Saga, state: object) -> Sagas:
            made = Sagas(database, world, "trial")
            made.know(variant, state)
            return made

        state = await begin()
        before = await look(state)
        await sagas(saga, state).run(saga.name, facts)
        done = await look(state)
        assert done != before, "it does something"

        for index in range(len(saga.steps)):
            await _fail_at(saga, index, facts, begin, look, sagas, before, done)

            state = await begin()
            repeated = changed(saga, index, twice)
            await sagas(repeated, state).run(saga.name, facts)
            assert await look(state) == done, f"{saga.steps[index].name} may be repeated"

            state = await begin()
            dying = sagas(changed(saga, index, crash), state)
            with pytest.raises(Crash):
                await dying.run(saga.name, facts)
            assert await sagas(saga, state).run_once() == {"left": 1, "ended": 1}
            assert await look(state) == done, f"it goes on after {saga.steps[index].name}"


async def _fail_at(
    saga: Saga,
    index: int,
    facts: Facts,
    begin: Begin,
    look: Look,
    sagas: Callable[[Saga, object], Sagas],
    before: object,
    done: object,
) -> None:
    """Fail a step, before and after its work; all is undone, or done later."""
    name = saga.steps[index].name
    if all(step.undo for step in saga.steps[: index + 1]):
        for after in (False, True):
            state = await begin()
            careful = replace(saga, steps=tuple(map(twice, saga.steps)))
            failing = changed(careful, index, lambda step, after=after: fail(step, after=after))
            with pytest.raises(Planted):
                await sagas(failing, state).run(saga.name, facts)
            assert await look(state) == before, f"all is undone when {name} fails"
        return
    state = await begin()
    runner = sagas(changed(saga, index, fail_once), state)
    with pytest.raises(Exception, match="goes on later"):
        await runner.run(saga.name, facts)
    assert await runner.run_once() == {"left": 1, "ended": 1}
    assert await look(state) == done, f"there is no way back from {name}"
