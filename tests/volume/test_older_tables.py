"""Volumes from before there were back ends go on to work."""

from pathlib import Path
from typing import Any

import pytest
from sqlalchemy import MetaData

from atoll.sql import DatabaseSettings
from atoll.sql.migration import upgrade
from atoll.sql.opening import open_engines
from atoll.sql.transaction import SYSTEM
from atoll.world import real_world
from tests.volume.disk_rigs import new_id
from volume.model import SCHEMA
from volume.service import backends, tasks, usage, volumes
from volume.service.transaction import Transaction


@pytest.mark.long
def test_disks_and_tombstones_are_carried_over(database_url: str, tmp_path: Path) -> None:
    world, old, (kept, ended, export) = real_world(), MetaData(), (new_id() for _ in range(3))
    engines = open_engines(SCHEMA, DatabaseSettings(url=database_url), tmp_path, world)
    upgrade(engines, SCHEMA, "0001")
    blank: dict[type, Any] = {bool: False, int: 1, str: "{}"}
    rows: Any = (
        ("host", {"name": "one"}),
        ("volume_type", {"id": "t"}),
        ("volume", {"id": kept, "status": "available", "type_id": "t", "project_id": "p"}),
        ("disk", {"id": kept, "host": "one"}),
        ("disk", {"id": ended, "host": "one", "is_ended": True}),
        ("closed", {"id": export, "disk_id": kept}),
    )
    with engines.writer.begin() as connection:
        old.reflect(connection)
        for name, values in rows:
            table = old.tables[name]
            row = {one.name: blank.get(one.type.python_type, {}) for one in table.c}
            row |= {key: False for key in row if key.startswith("is_")}
            connection.execute(table.insert().values(row | values))
    upgrade(engines, SCHEMA)
    with engines.writer.begin() as connection:
        tx = Transaction(
            connection=connection,
            random=world.random,
            now_ms=0,
            client_deadline_ms=0,
            caller=SYSTEM,
        )
        assert volumes.get(tx, kept)["disk_id"] == kept
        assert usage.used(tx, "p")["gigabytes"] == 1
        (backend,) = backends.measured(tx)
        assert (backend.name, backend.provisioned_bytes) == ("one@files", 2**30)
        queue = [(row["task"].verb, row["task"].disk_id) for row in tasks.queued(tx)]
        assert queue == [("close", kept), ("grow", kept), ("end", ended)]
    engines.dispose()
