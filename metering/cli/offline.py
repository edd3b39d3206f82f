"""Reads metering's database without the running service, for `atoll meter`."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path

from sqlalchemy import Connection

from atoll.cluster import secret_of
from atoll.config import Config, load_config
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from atoll.registry import SERVICES
from atoll.sql import Database, DatabaseSettings, open_database
from atoll.sql.opening import FOLDER
from atoll.sql.runner import TransactionRunner
from atoll.sql.transaction import SYSTEM, Caller
from atoll.world import World, moment, real_world
from identity.facade import read_project_names
from metering.model import SCHEMA
from metering.service.counters import used
from metering.service.ledger import month_of
from metering.service.transaction import Transaction
from metering.service.verify import Verifier
from metering.settings import MeteringSettings
from metering.sources import find_sources
from metering.usage.costs import Cost, costs
from metering.usage.readings import Signer


class Tables(TransactionRunner[Transaction]):
    """Read access to metering's database.

    Attributes:
        signer: verifies the signatures in the ledger.
    """

    def __init__(
        self, database: Database, data: Path, config: Config, world: World, signer: Signer
    ) -> None:
        super().__init__(database)
        self.settings = config[MeteringSettings]
        self.signer = signer
        self._data = data
        self._config = config
        self._world = world

    async def names(self) -> Mapping[str, str]:
        """Return the names of all projects by id."""
        return await read_project_names(self._config[DatabaseSettings], self._data, self._world)

    async def costs(self, month: str | None, project_id: str | None) -> list[Cost]:
        """Return the usage and costs of a month so far; by default of the current one."""
        period = month or month_of(moment(self._world.clock).wall_ms)
        totals = await self.read(SYSTEM, lambda tx: used(tx, period, project_id))
        sources = find_sources(self.settings.collect, SERVICES)
        meters = [pair for source in sources.values() for pair in source.meters.items()]
        return costs(totals, dict(meters), self.settings.prices)

    async def verify(self, known_head: str) -> Verifier:
        """Verify the whole ledger."""
        verifier = Verifier(self.signer, known_head, self.settings.keep_days)
        while await self.read(SYSTEM, verifier.verify_next):
            pass
        return verifier

    def new_transaction(self, connection: Connection, caller: Caller) -> Transaction:
        """Return a transaction at the current time."""
        random, now = self._world.random, moment(self._world.clock)
        return Transaction(connection=connection, random=random, moment=now, caller=caller)


@asynccontextmanager
async def open_tables(data: Path) -> AsyncIterator[Tables]:
    """Open the tables of a data folder.

    Raises:
        OperatorError: metering never ran there.
        DatabaseError: the database does not answer.
    """
    world, folder = real_world(), DataFolder(data)
    config = load_config(folder.config_file if folder.config_file.exists() else None)
    settings = config[DatabaseSettings]
    secret = secret_of(data, world)
    if not settings.url and not (data / FOLDER / f"{SCHEMA.name}.sqlite").exists():
        raise OperatorError(f"{data}: metering has never run on this node")
    async with open_database(SCHEMA, settings, data, world) as database:
        yield Tables(database, data, config, world, Signer(secret))
