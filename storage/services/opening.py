"""Opens the engine for the services of a process: when one first asks, and once for all of them."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

import trio

from atoll.config import Config
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from atoll.failures import UnavailableError
from atoll.jobs.wire import FOLDER
from atoll.log import get_logger
from atoll.object_store import Account, Reader, Transfer
from atoll.world import World
from storage.auth.authenticator import ACCOUNT_PREFIX
from storage.model.index import IndexFailedError
from storage.model.path import RESERVED_PREFIX
from storage.services.node_count import NodeCount

if TYPE_CHECKING:
    from storage.node.running import Running
    from storage.placement.epochs import Epochs
    from storage.proxy.engine import Engine

OPEN_DEADLINE_S = 30.0
CLOSE_DEADLINE_S = 1.0

log = get_logger()


@dataclass(slots=True, eq=False)
class _Attempt:
    """One attempt to open the engine, and who waits for it."""

    is_over: trio.Event = field(default_factory=trio.Event)
    running: Running | None = None
    reason: str = ""


class Accounts:
    """The accounts of services and of projects; see `atoll.object_store.ObjectStore`."""

    def __init__(
        self,
        engine: Callable[[], Awaitable[Engine]],
        running: Callable[[], Awaitable[Running]] | None = None,
        epochs: Epochs | None = None,
        nodes: NodeCount | None = None,
    ) -> None:
        """Take what returns the engine and its node, and where a worker counts its requests."""
        self._engine = engine
        self._running = running
        self._epochs = epochs
        self._nodes = nodes

    async def engine(self) -> Engine:
        """Return the engine; raises UnavailableError if it cannot be opened."""
        return await self._engine()

    async def running(self) -> Running:
        """Return the node through which this process reaches the store.

        Raises:
            UnavailableError: there is none.
        """
        if self._running is None:
            raise UnavailableError("The store has no node here.")
        return await self._running()

    async def has_several_nodes(self) -> bool:
        """Return whether the cluster has more than one node."""
        await trio.lowlevel.checkpoint()
        return self._nodes is not None and await self._nodes.get() > 1

    async def workers(self) -> Path | None:
        """Return where this machine's workers take jobs."""
        if self._running is None:
            await trio.lowlevel.checkpoint()
            return None
        return DataFolder((await self._running()).data).run / FOLDER

    def service(self, name: str) -> Account:
        """Return the account of a service."""
        return self._account(RESERVED_PREFIX + name, self._engine)

    async def served(self) -> Mapping[str, int]:
        """Return how many requests each project was served."""
        return {
            project_id: totals.requests for project_id, totals in (await self.transfers()).items()
        }

    async def transfers(self) -> Mapping[str, Transfer]:
        """Return each project's requests, and the bytes that it uploaded and downloaded."""
        from storage.services.served import SERVICE, read_served

        served = await read_served(self.service(SERVICE))
        return {
            account.removeprefix(ACCOUNT_PREFIX): count
            for account, count in served.items()
            if account.startswith(ACCOUNT_PREFIX)
        }

    def project(self, project_id: str) -> Account:
        """Return the account of a project."""
        return self._account(ACCOUNT_PREFIX + project_id, self._project_engine)

    async def check_policy(self, reader: Reader, bucket: str, names: Sequence[str]) -> None:
        """Raise ForbiddenError if a bucket's policy denies a user reading any of the objects."""
        from storage.services.policy import check_policy  # S3's modules are large

        await check_policy(await self._project_engine(), reader, bucket, names)

    async def _project_engine(self) -> Engine:
        """Return the engine, able to read all that clients store. A worker's always is."""
        if self._running is not None:
            from storage.services.reading import prepare_reads  # S3's modules are large

            prepare_reads(await self._running())
        return await self._engine()

    def _account(self, name: str, engine: Callable[[], Awaitable[Engine]]) -> Account:
        from storage.services.account import StoredAccount  # the engine is large

        return StoredAccount(name, engine, self._epochs, self._engine)


class SharedEngine:
    """The engine of a process, which is opened when somebody first needs it."""

    def __init__(self, world: World, data: Path, config: Config) -> None:
        self._world = world
        self._data = data
        self._config = config
        self._attempt = _Attempt()
        self._is_wanted = trio.Event()

    async def get(self) -> Engine:
        """Return the engine; see `running`."""
        return (await self.running()).node.store

    async def running(self) -> Running:
        """Return the node, which is opened where it is not yet.

        Raises:
            UnavailableError: it cannot be opened, or not in time.
        """
        attempt = self._attempt
        self._is_wanted.set()
        with trio.move_on_after(OPEN_DEADLINE_S):
            await attempt.is_over.wait()
        if attempt.running is None:
            raise UnavailableError(f"The store is not there: {attempt.reason or 'no answer'}.")
        return attempt.running

    async def run(self) -> None:
        """Open the engine each time that it is wanted and not there, until cancelled."""
        while True:
            await self._is_wanted.wait()
            attempt = self._attempt
            try:
                await self._open(attempt)
            except (OperatorError, IndexFailedError) as error:
                log.warning("services cannot reach the store", reason=str(error))
                attempt.reason = str(error)
            self._attempt, self._is_wanted = _Attempt(), trio.Event()
            attempt.is_over.set()

    async def _open(self, attempt: _Attempt) -> None:
        """Keep the engine open until cancelled.

        Raises:
            OperatorError: no node runs here, or its devices cannot be used.
            IndexFailedError: a new device's index is not made yet.
        """
        from storage.node.node import close_imports, open_node
        from storage.node.running import Running, find_node

        folder = await self._world.threads.run(find_node, self._data)
        async with open_node(self._world, folder.root, self._config) as node:
            await node.peers.meet_all()
            attempt.running = Running(self._world, folder.root, self._config, node)
            attempt.is_over.set()
            try:
                await trio.sleep_forever()
            finally:
                with trio.move_on_after(CLOSE_DEADLINE_S, shield=True):
                    await close_imports(node.store)


@asynccontextmanager
async def open_store(world: World, data: Path, config: Config) -> AsyncIterator[Accounts]:
    """Have the store ready to be used; nothing is opened before somebody asks."""
    engine = SharedEngine(world, data, config)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(engine.run)
        yield Accounts(engine.get, engine.running, nodes=NodeCount(world, data))
        nursery.cancel_scope.cancel()
