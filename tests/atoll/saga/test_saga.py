"""Sagas are done wholly or not at all; the trial of every saga finds those that are not."""

from dataclasses import replace
from pathlib import Path

import pytest
import trio
from sqlalchemy import Connection, update

from atoll.failures import TooManyError
from atoll.saga import Facts, Saga, Sagas, Step
from atoll.saga.declaration import Course, Progress
from atoll.saga.model import SCHEMA, sagas
from atoll.saga.running import OngoingError
from atoll.sql import BusyError, DatabaseSettings, open_database
from atoll.world import real_world
from tests.atoll.saga.saga_trial import try_saga

World = set[str]


async def take_shelf(world: World, facts: Facts) -> Facts:
    world.add(f"shelf {facts['id']}")
    return {"shelf": f"shelf {facts['id']}"}


async def return_shelf(world: World, facts: Facts) -> None:
    world.discard(f"shelf {facts['id']}")


async def fill(world: World, facts: Facts) -> None:
    world.add(f"books on {facts['shelf']}")


async def empty(world: World, facts: Facts) -> None:
    world.discard(f"books on shelf {facts['id']}")


async def announce(world: World, _facts: Facts) -> None:
    world.add("announced")


OPEN = Saga(
    "open_shelf",
    (
        Step("take", take_shelf, return_shelf),
        Step("fill", fill, empty),
        Step("announce", announce),
    ),
)


async def begin() -> World:
    return {"something else"}


async def look(world: World) -> object:
    return frozenset(world)


async def test_a_good_saga_passes(tmp_path: Path) -> None:
    await try_saga(OPEN, {"id": 7}, begin=begin, look=look, folder=tmp_path)


async def forget(_world: World, _facts: Facts) -> None:
    """Undo nothing."""


async def take_another(world: World, facts: Facts) -> Facts:
    world.add(f"shelf {len(world)}")
    return {"shelf": f"shelf {facts['id']}"}


@pytest.mark.parametrize(
    ("index", "step", "complaint"),
    [
        (1, Step("fill", fill, forget), "all is undone when fill fails"),
        (0, Step("take", take_another, return_shelf), "take"),
    ],
)
async def test_the_trial_finds_bad_ones(
    tmp_path: Path, index: int, step: Step, complaint: str
) -> None:
    steps = [*OPEN.steps[:index], step, *OPEN.steps[index + 1 :]]
    with pytest.raises(AssertionError, match=complaint):
        await try_saga(
            replace(OPEN, steps=tuple(steps)), {"id": 7}, begin=begin, look=look, folder=tmp_path
        )


def test_what_failed_half_way_is_undone_too() -> None:
    at_second = Progress().succeeded(OPEN)
    assert at_second == Progress(Course.ON, 1)
    assert at_second.failed(OPEN) == Progress(Course.BACK, 2)
    assert at_second.failed(OPEN).succeeded(OPEN).succeeded(OPEN).course is Course.UNDONE
    at_last = at_second.succeeded(OPEN)
    assert at_last.failed(OPEN) == at_last, "there is no way back"
    assert at_last.succeeded(OPEN).course is Course.DONE


def grow_old(connection: Connection) -> None:
    """Have all holders be silent for long."""
    connection.execute(update(sagas).values(held_until_ms=0))


async def test_a_saga_changes_hands_once_its_holder_is_silent(
    tmp_path: Path, database_url: str
) -> None:
    """Two control processes share a database, and go by its clock."""
    world, settings = real_world(), DatabaseSettings(url=database_url)
    async with (
        open_database(SCHEMA, settings, tmp_path, world) as one,
        open_database(SCHEMA, settings, tmp_path, world) as two,
    ):
        state, began, may_end = set[str](), trio.Event(), trio.Event()

        async def hang(state: World, facts: Facts) -> None:
            began.set()
            await may_end.wait()
            await fill(state, facts)

        first, second = Sagas(one, world, "first"), Sagas(two, world, "second")
        first.know(replace(OPEN, steps=(OPEN.steps[0], Step("fill", hang, empty))), state)
        second.know(replace(OPEN, steps=(OPEN.steps[0], Step("fill", fill, empty))), state)
        outcome: list[str] = []

        async def run() -> None:
            try:
                await first.run("open_shelf", {"id": 1})
            except OngoingError as error:
                outcome.append(str(error))

        async with trio.open_nursery() as running:
            running.start_soon(run)
            await began.wait()
            assert await second.run_once() == {"left": 0, "ended": 0}
            await one.write(grow_old)
            assert await second.run_once() == {"left": 1, "ended": 1}
            may_end.set()
        assert outcome == ["open_shelf goes on elsewhere."]
        assert state == {"shelf 1", "books on shelf 1"}


async def test_a_step_that_meets_overload_is_retried(tmp_path, monkeypatch):
    errors, world = [TooManyError("too many", 1), BusyError("no turn")], set()

    async def take(state, facts):
        if errors:
            raise errors.pop()
        return await take_shelf(state, facts)

    monkeypatch.setattr("atoll.saga.running.RETRY_S", 0)
    async with open_database(SCHEMA, DatabaseSettings(), tmp_path, real_world()) as database:
        runner = Sagas(database, real_world(), "here")
        runner.know(Saga("take", (Step("take", take, return_shelf),)), world)
        await runner.run("take", {"id": 7})
    assert world == {"shelf 7"}
