"""The tables of metering behave the same on SQLite, PostgreSQL and MariaDB."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TypeVar
from uuid import UUID

import pytest
from ledger_in_memory import SIGNER, Machine
from sqlalchemy import Connection

from atoll.listing import Page
from atoll.sql import DatabaseSettings, open_database
from atoll.usage import Usage
from atoll.world import real_world
from metering.model import SCHEMA
from metering.service import (
    anchors,
    counting,
    ledger,
    metrics,
    policies,
    resources,
    rollups,
    searching,
    series,
    types,
)
from metering.service.counting import HOUR_MS, Counter
from metering.service.proving import Proof
from metering.service.rollups import Measure
from metering.service.work import Caller, Work
from metering.timeline import Change

pytestmark = pytest.mark.slow

T = TypeVar("T")
USER = Caller(user_id="ann", project_id="demo", is_admin=False, quotas={"metrics": 1})
VOLUME = Usage(kind="volume", id=str(UUID(int=1)), project_id="demo", amounts={"size": 2**40})


async def test_all_databases_count_alike(database_url: str, tmp_path: Path) -> None:
    machine, world = Machine(), real_world()
    settings = DatabaseSettings(url=database_url)
    async with open_database(SCHEMA, settings, tmp_path, world) as database:

        async def do(function: Callable[[Work], T], caller: Caller = USER) -> T:
            now = machine.now()

            def work(connection: Connection) -> T:
                return function(
                    Work(connection=connection, random=world.random, moment=now, caller=caller)
                )

            return await database.write(work)

        def learn(usage: Usage) -> Callable[[Work], None]:
            def work(transaction: Work) -> None:
                now = anchors.advance(transaction)
                change = Change(now.axis_ms, now.axis_ms, "demo", dict(usage.amounts))
                Counter(transaction, SIGNER, now, {"size": "B"}).learn(usage, change)

            return work

        def count(transaction: Work) -> str:
            now = anchors.advance(transaction)
            return Counter(transaction, SIGNER, now, {}).count(now.axis_ms, "", 100)

        def search(transaction: Work) -> int:
            wanted = searching.condition(transaction, 'size > 1 and title like "a%" or big = true')
            return len(resources.find(transaction, "box", Page(), wanted).entries)

        await do(policies.prepare)
        await do(lambda work: types.prepare(work, "generic", ()))
        await do(lambda work: types.prepare(work, "volume", ("display_name",)))
        await do(learn(VOLUME))
        for _ in range(3):
            machine.true_ms += HOUR_MS
            await do(count)
        await do(learn(replace(VOLUME, amounts={})))
        proof = Proof(SIGNER, "", 62)
        assert not await do(proof.go_on)
        assert (proof.complaints, proof.readings) == ([], 3)
        (used,) = (await do(lambda work: counting.used(work, "2026-12"))).values()
        assert used == 3 * HOUR_MS * 2**40, "more than fits into 64 bits"

        attributes = {name: {"type": kind, "required": False} for name, kind in BOX.items()}
        await do(lambda work: types.create(work, "box", attributes))
        for told in ({"title": "a", "size": 2.5}, {"title": "b", "big": True}, {"title": "ab"}):
            await do(partial(resources.create, type_="box", told={"id": told["title"], **told}))
        assert await do(search) == 2

        metric = await do(lambda work: metrics.create(work, {"archive_policy_name": "low"}))
        measures = [Measure(metric["id"], at * 300_000, at) for at in (1, 2, 10_000)]
        await do(lambda work: metrics.add_measures(work, [(metric, measures)]))
        found = await do(lambda work: series.read(work, metric, "sum", series.Period()))
        assert found == [(3_000_000, 300, 10_000)], "the others are too old"
        kept = {300: 8640}
        assert await do(lambda work: rollups.trim(work.connection, "low", kept, 2**32)) == 0
        assert not await do(lambda work: rollups.drop_old(work.connection, "low", kept, 2**31, ""))
        assert await do(lambda work: series.read(work, metric, "sum", series.Period())) == []
        machine.true_ms += 100 * 24 * HOUR_MS
        before_ms = machine.now().wall_ms - 62 * 24 * HOUR_MS
        assert await do(lambda work: ledger.drop_old(work.connection, before_ms)) == 3
        assert await do(lambda work: counting.drop_over(work, before_ms)) == 1


BOX = {"title": "string", "size": "number", "big": "bool"}
