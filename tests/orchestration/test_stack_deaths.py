"""Whoever works on a stack may die at any moment: the next one goes on."""

import random
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest
import trio

from atoll.sql import BusyError
from atoll.web import ServiceContext
from orchestration.declaration import SERVICE, stacks_of
from orchestration.engine import runner
from orchestration.facade import Orchestration
from orchestration.resources import registry
from orchestration.resources.nested import Stack
from orchestration.resources.resource_type import RefusedError
from tests.orchestration.heat_cloud import Heat, heat_cloud
from tests.orchestration.realm import Fate, Realm, ThingType, live

pytestmark = pytest.mark.slow


def template(**things: Any) -> dict[str, Any]:
    """Return a template with some things."""
    members = {name: {"type": "Test::Thing", "properties": one} for name, one in things.items()}
    sizes = {name: {"value": {"get_attr": [name, "size"]}} for name in things}
    return {"heat_template_version": "2021-04-16", "resources": members, "outputs": sizes}


FIRST = template(
    a={"color": "red"},
    b={"size": 2, "near": {"get_resource": "a"}},
    c={"near": [{"get_resource": "a"}, {"get_resource": "b"}]},
    d={"size": 4},
)
SECOND = template(
    a={"color": "blue"},
    b={"size": 3, "near": {"get_resource": "a"}},
    d={"size": 4},
    e={"size": {"get_attr": ["b", "size"]}},
)
CURSED = template(
    a={"color": "green"}, b={"size": 9}, x={"is_cursed": True, "near": {"get_resource": "b"}}
)


@dataclass
class Mortal:
    """A cloud whose processes die."""

    heat: Heat
    realm: Realm
    state: Orchestration

    async def settle(self, path: str, seed: int) -> str:
        """Return the status that a stack has in the end."""
        with trio.fail_after(60):
            await live(self.state, self.realm.fate, seed, lambda: self.heat.tenant.settles(path))
        stack = await self.heat.tenant.show(path)
        return str(stack["stack_status"])

    def there(self) -> list[tuple[str, int]]:
        """Return what there is."""
        return sorted((one.color, one.size) for one in self.realm.things.values())


def dying(work: Callable[..., Any], fate: Fate) -> Callable[..., Any]:
    """Return the same work, before and after which the process may die."""

    async def write(*arguments: Any) -> Any:
        await fate.moment()
        result = await work(*arguments)
        await fate.moment()
        return result

    return write


@pytest.fixture
async def mortal(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Mortal]:
    realm = Realm()
    resource_type = ThingType(realm)
    types = {resource_type.type: resource_type, Stack.type: Stack()}
    monkeypatch.setattr(registry, "all_types", lambda: types)
    lives: list[Orchestration] = []

    @asynccontextmanager
    async def opened(context: ServiceContext) -> AsyncIterator[Orchestration]:
        other = stacks_of(context)
        monkeypatch.setattr(other._runner, "database", Dying(context.database, realm.fate))
        lives.append(other)
        yield stacks_of(context)

    service = replace(SERVICE, open=opened, duties=())
    async with heat_cloud(tmp_path, has_hosts=False, orchestration=service) as heat:
        yield Mortal(heat, realm, lives[0])


class Moody:
    """Tables that now and then have no time."""

    def __init__(self, database: Any) -> None:
        self._database = database
        self._mood = random.Random(7)

    async def read(self, *arguments: Any) -> Any:
        return await self._answer(self._database.read, arguments)

    async def write(self, *arguments: Any) -> Any:
        return await self._answer(self._database.write, arguments)

    async def _answer(self, work: Callable[..., Any], arguments: Any) -> Any:
        if self._mood.random() < 0.15:  # never in step with whoever tries again
            raise BusyError("no turn")
        return await work(*arguments)


async def test_a_busy_database_fails_nothing(
    mortal: Mortal, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(runner, "POLL_S", 0.05)
    monkeypatch.setattr(mortal.state._runner, "database", Moody(mortal.state._runner.database))
    path = await mortal.heat.tenant.create("s", FIRST)
    assert await mortal.settle(path, 0) == "CREATE_COMPLETE"


async def test_a_throttled_stack_waits_for_longer_than_an_outage_may_last(mortal, monkeypatch):
    create, refusals = ThingType.create, [RefusedError(429, "too many") for _ in range(3)]

    async def throttled(self, job):
        if refusals:
            raise refusals.pop()
        return await create(self, job)

    monkeypatch.setattr(ThingType, "create", throttled)
    monkeypatch.setattr("orchestration.engine.resource_action.RETRY_S", -1)
    path = await mortal.heat.tenant.create("s", FIRST)
    assert await mortal.settle(path, 0) == "CREATE_COMPLETE"


class Dying:
    """Tables that are written to by somebody who may die."""

    def __init__(self, database: Any, fate: Fate) -> None:
        self.read = database.read
        self.write = dying(database.write, fate)


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.sample(seed=[0])
async def test_a_life_full_of_deaths(mortal: Mortal, seed: int) -> None:
    tenant = mortal.heat.tenant
    path = await tenant.create("s", FIRST, disable_rollback=False)
    assert await mortal.settle(path, seed) == "CREATE_COMPLETE"
    first = [("red", 1), ("red", 1), ("red", 2), ("red", 4)]
    assert mortal.there() == first
    things = set(mortal.realm.things)

    await tenant.update(path, CURSED)
    assert await mortal.settle(path, seed + 100) == "ROLLBACK_COMPLETE"
    assert "it is cursed" in (await tenant.show(path))["stack_status_reason"]
    assert mortal.there() == first
    assert set(mortal.realm.things) == things, "what was replaced is back, and no copy of it"

    await tenant.update(path, SECOND)
    assert await mortal.settle(path, seed + 200) == "UPDATE_COMPLETE"
    assert mortal.there() == [("blue", 1), ("red", 3), ("red", 3), ("red", 4)]
    assert await tenant.outputs(path) == {"a": 1, "b": 3, "d": 4, "e": 3}

    await tenant.do("DELETE", path, status=204)
    assert await mortal.settle(path, seed + 300) == "DELETE_COMPLETE"
    assert mortal.there() == []


@pytest.mark.long
async def test_nested_stacks_keep_old_resources_through_deaths(mortal: Mortal) -> None:
    def around(inner: dict[str, Any], **others: Any) -> dict[str, Any]:
        nested = {"type": Stack.type, "properties": {"template": str(inner)}}
        return {"heat_template_version": "2021-04-16", "resources": {"inner": nested, **others}}

    tenant = mortal.heat.tenant
    path = await tenant.create("s", around(FIRST), disable_rollback=False)
    assert await mortal.settle(path, 0) == "CREATE_COMPLETE"
    things = set(mortal.realm.things)

    cursed = {"type": "Test::Thing", "properties": {"is_cursed": True}, "depends_on": "inner"}
    await tenant.update(path, around(SECOND, x=cursed))
    assert await mortal.settle(path, 1) == "ROLLBACK_COMPLETE"
    assert set(mortal.realm.things) == things

    await tenant.update(path, around(SECOND))
    assert await mortal.settle(path, 2) == "UPDATE_COMPLETE"
    assert mortal.there() == [("blue", 1), ("red", 3), ("red", 3), ("red", 4)]
