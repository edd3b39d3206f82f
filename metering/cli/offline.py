"""Uses metering's database without the running service, for `atoll meter`."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from sqlalchemy import Connection

from atoll.cluster import secret_of
from atoll.config import Config, load_config
from atoll.config.cluster_settings import inherit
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
from metering.service import anchors, bills
from metering.service.bills import Bill, Billing
from metering.service.counters import RESOURCES_MAX, Counter
from metering.service.ledger import month_of
from metering.service.transaction import Transaction
from metering.service.verify import Verifier
from metering.settings import MeteringSettings
from metering.sources import find_sources, meters_of
from metering.usage.readings import Signer


@dataclass(frozen=True, slots=True)
class Projects:
    """Projects' names by id.

    Attributes:
        names: also has the deleted projects.
    """

    existing: Mapping[str, str]
    names: Mapping[str, str]

    def find(self, project: str) -> str:
        """Return the id for a project's id or name. A name prefers an existing project.

        Raises:
            OperatorError: no project has the name, or several do.
        """
        if project in self.names:
            return project
        ids = [id_ for id_, name in self.names.items() if name == project]
        ids = [id_ for id_ in ids if id_ in self.existing] or ids
        if len(ids) != 1:
            problem = "the name is ambiguous; use the id" if ids else "not found"
            raise OperatorError(f"project {project}: {problem}")
        return ids[0]


class Tables(TransactionRunner[Transaction]):
    """Access to metering's database.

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

    @cached_property
    def billing(self) -> Billing:
        """Computes the bills."""
        return Billing(self.settings, meters_of(find_sources(self.settings.collect, SERVICES)))

    async def projects(self) -> Projects:
        """Return the names of existing and deleted projects."""
        existing = await read_project_names(self._config[DatabaseSettings], self._data, self._world)
        return Projects(existing, {**await self.read(SYSTEM, bills.project_names), **existing})

    async def bill(self, month: str | None, project_id: str | None) -> Bill:
        """Return the bill of a month so far; by default of the current one."""
        period = month or month_of(moment(self._world.clock).wall_ms)
        return await self.read(SYSTEM, self.billing.bill, period, project_id)

    async def close(self, month: str) -> Bill:
        """Bring the ledger up to date, and close a month; raises as `Billing.close` does."""
        await self.read(SYSTEM, bills.check_closable, month)

        def count(tx: Transaction, after: str) -> str:
            counter = Counter(tx, self.signer, anchors.advance(tx), {})
            return counter.count(counter.now.axis_ms, after, RESOURCES_MAX)

        after = ""
        while after := await self.write(SYSTEM, count, after):
            pass
        return await self.write(SYSTEM, self.billing.close, month)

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
    config = inherit(config, world.disk, data).config
    settings = config[DatabaseSettings]
    secret = secret_of(data, world)
    if not settings.url and not (data / FOLDER / f"{SCHEMA.name}.sqlite").exists():
        raise OperatorError(f"{data}: metering has never run on this node")
    async with open_database(SCHEMA, settings, data, world) as database:
        yield Tables(database, data, config, world, Signer(secret))
