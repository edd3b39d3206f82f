"""Lets each service correct its restored tables from the newest ones; see `atoll.restoration`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from pathlib import Path
from typing import Any

from atoll.registry import SERVICES, load
from atoll.restoration import Difference, Restoration
from atoll.sql import DatabaseError, DatabaseSettings, open_database
from atoll.sql.migration import upgrade
from atoll.sql.opening import FOLDER, open_engines
from atoll.web import Service
from atoll.world import World

DEADLINE_S = 600.0
"""For each service's one transaction."""


async def merge_tables(
    world: World, data: Path, restored: Path, newest: Path, *, revives_access: bool = False
) -> list[Difference]:
    """Correct the restored tables of all services, and return the remaining differences.

    Args:
        data: the node's data folder.
        restored: like a data folder with the older tables.
        newest: like a data folder with the newest tables. Both are upgraded if they are outdated.

    Raises:
        RefusedError: a newer version of Atoll wrote the tables.
        DatabaseError: they cannot be read or written.
    """
    settings = DatabaseSettings(deadline_s=DEADLINE_S)
    services: list[Service[Any]] = [load(path) for _, path in SERVICES.values()]
    in_use: set[str] = set()
    report: list[Difference] = []
    for service in reversed(services):
        if service.schema is None or service.after_restore is None:
            continue
        file_name = f"{service.schema.name}.sqlite"
        if file_name not in world.disk.entries(newest / FOLDER):
            if file_name in world.disk.entries(restored / FOLDER):
                raise DatabaseError(f"the newest tables lack {file_name}")
            continue  # the service has never run
        engines = await world.threads.run(open_engines, service.schema, settings, newest, world)
        try:
            await world.threads.run(upgrade, engines, service.schema)
            async with open_database(service.schema, settings, restored, world) as database:
                restoration = Restoration(
                    data=data,
                    world=world,
                    restored=database,
                    newest=engines.reader,
                    revives_access=revives_access,
                    in_use=in_use,
                )
                report[:0] = await service.after_restore(restoration)
        finally:
            engines.dispose()
    return report


def format_report(report: Sequence[Difference]) -> Iterator[str]:
    """Yield the lines of a report. Names are quoted, because tenants choose them."""
    for (fate, kind), group in groupby(report, lambda one: (one.fate, one.kind)):
        yield f"{kind}, {fate}:"
        yield from _entries(group)


def _entries(report: Iterable[Difference]) -> Iterator[str]:
    for difference in report:
        name = f" {difference.name!r}" if difference.name else ""
        yield f"  {difference.id}{name}: {difference.advice}"
