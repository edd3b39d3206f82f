"""Nodes with SQLite files and a commit log, on the real engine with three devices in memory."""

import random
import sqlite3
from contextlib import AsyncExitStack, asynccontextmanager, closing
from dataclasses import replace

import trio
from sqlalchemy import insert, select

from atoll.cluster import create_cluster, write_cluster
from atoll.config import Config
from atoll.control.commit_log import CommitLog
from atoll.control.epoch import read_epoch
from atoll.failures import UnavailableError
from atoll.saga.model import SCHEMA as SAGAS
from atoll.sql import DatabaseSettings, open_database
from atoll.sql.changes import POSITION_TABLE
from atoll.world import real_world
from storage.services.account import StoredAccount
from tests.atoll.library.model import SCHEMA, shelves
from tests.storage.memory_store import memory_store

NAMES = ("a", "b")


class NodeStore(StoredAccount):
    """A node's view of the store. `hook(operation, container, is_done)` surrounds each change."""

    def __init__(self, cluster):
        super().__init__("\0control", self.engine)
        self.cluster = cluster
        self.is_away = False
        self.hook = None

    async def engine(self):
        await trio.lowlevel.checkpoint()
        if self.is_away:
            raise UnavailableError("No quorum.")
        return self.cluster.engine

    def service(self, _name):
        return self

    async def has_several_nodes(self):
        return self.cluster.has_several_nodes

    async def write(self, container, *args, **kwargs):
        return await self._hooked(super().write, container, *args, **kwargs)

    async def delete(self, container, *args, **kwargs):
        return await self._hooked(super().delete, container, *args, **kwargs)

    async def _hooked(self, method, container, *args, **kwargs):
        if self.hook:
            await self.hook(method.__name__, container, False)
        result = await method(container, *args, **kwargs)
        if self.hook:
            await self.hook(method.__name__, container, True)
        return result


class Services:
    """The open databases of a node."""

    def __init__(self, log, databases):
        self.log = log
        self.databases = databases

    async def add(self, shelf, database="a"):
        await self.databases[database].write(add_shelf, shelf)

    async def shelves(self, database="a"):
        return await self.databases[database].read(lambda c: set(c.scalars(select(shelves.c.id))))

    async def checkpoint(self):
        async with self.log.copying:
            return await self.log.checkpoint()


def add_shelf(connection, shelf):
    connection.execute(insert(shelves).values(id=shelf, name=shelf))


class Node:
    def __init__(self, cluster, name):
        self.data, self.world = cluster.folder / name, cluster.world
        self.data.mkdir()
        write_cluster(self.world.disk, self.data, cluster.identity)
        self.store = NodeStore(cluster)
        self.restart()

    def restart(self):
        """Forget what the process has in memory."""
        slots = self.store.cluster.slots
        self.log = CommitLog(self.store, Config(), self.data, self.world, slots=slots)

    def open(self, name, log=None):
        schema = SAGAS if name == SAGAS.name else replace(SCHEMA, name=name)
        return open_database(schema, DatabaseSettings(), self.data, self.world, log)

    @asynccontextmanager
    async def serve(self, names=NAMES, epoch=1000):
        """Start as the control process does."""
        async with self.log.activate() as log, AsyncExitStack() as stack:
            databases = {
                name: await stack.enter_async_context(self.open(name, log))
                for name in (SAGAS.name, *names)
            }
            await databases[SAGAS.name].write(read_epoch, epoch)
            await log.run_once()
            yield Services(log, databases)

    def shelves(self, database="a", folder="sql"):
        return {row[0] for row in dump(self.data / folder / f"{database}.sqlite")["shelves"]}

    def dump(self):
        return {file.name: dump(file) for file in (self.data / "sql").glob("*.sqlite")}


def dump(file):
    """Return the schema and all rows of a file, in their stored order."""
    with closing(sqlite3.connect(file)) as connection:
        query = "SELECT type, name, sql FROM sqlite_master WHERE name NOT IN (?, ?) ORDER BY name"
        schema = connection.execute(query, (POSITION_TABLE, "sqlite_sequence")).fetchall()
        tables = [name for kind, name, _ in schema if kind == "table"]
        rows = {name: connection.execute(f'SELECT * FROM "{name}"').fetchall() for name in tables}  # noqa: S608
        return {"": schema, **rows}


class Cluster:
    def __init__(self, folder, store, slots, seed):
        self.folder, self.memory, self.engine, self.slots = folder, store, store.store, slots
        self.world = replace(store.world, disk=real_world().disk, random=random.Random(seed))
        self.identity = create_cluster(self.world)
        self.has_several_nodes = True

    def node(self, name):
        return Node(self, name)


@asynccontextmanager
async def logged_cluster(folder, *, slots=64, seed=0):
    async with memory_store(seed=seed, devices=3, replicas=3) as store:
        yield Cluster(folder, store, slots, seed)
