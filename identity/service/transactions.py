"""Runs functions in transactions (`identity.service.transaction`) on identity's database.

No transaction is open while another server is asked. A transaction that needs its answer is rolled
back, and is run again once the answer is there.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import Any, Concatenate, ParamSpec, TypeVar

import trio
from sqlalchemy import Connection

from atoll.crypto.cluster_secret import Secret
from atoll.crypto.sealer import Sealer
from atoll.sql import Database
from atoll.sql.runner import TransactionRunner
from atoll.sql.transaction import SYSTEM, Caller
from atoll.world import World, wall_s
from identity.driver.loader import Directories, read_config
from identity.driver.options import LDAP
from identity.driver.remote import DirectoryQuery, UnansweredError, translated
from identity.driver.shadow_users import ShadowActor, ShadowActors
from identity.roster.entries import SECRETS_CONTEXT, EntryKind
from identity.service.tables import PROJECTS
from identity.service.transaction import Transaction
from identity.settings import IdentitySettings

P = ParamSpec("P")
T = TypeVar("T")


class Transactions:
    """Runs functions as `SYSTEM` on identity's tables and directories.

    It is not a `TransactionRunner` itself, because the released `read` and `write` take no caller.

    Attributes:
        save: returns once the commits so far would survive the loss of this machine's tables.
    """

    def __init__(
        self,
        database: Database,
        secret: Secret,
        settings: IdentitySettings,
        world: World,
        directories: Directories,
    ) -> None:
        self.settings = settings
        self.world = world
        self.database = database
        self.sealer = Sealer(secret, SECRETS_CONTEXT, world.random)
        self.directories = directories
        self.save: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint

    def now_s(self) -> float:
        """Return the time in seconds since 1970."""
        return wall_s(self.world.clock)

    async def read(
        self, function: Callable[Concatenate[Transaction, P], T], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Run a function in a read transaction and return its result.

        Raises:
            DatabaseError: the database cannot answer.
        """
        runner = _Runner(self)
        return await runner.with_answers(lambda: runner.read(SYSTEM, function, *args, **kwargs))

    async def write(
        self, function: Callable[Concatenate[Transaction, P], T], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Run a function and commit its changes; return its result once it is published and saved.

        On cancel: the changes may have been committed.

        Raises:
            DatabaseError: the database cannot store the changes.
            RosterError: the changes are committed, but storage workers do not see them yet.
        """
        result = await self.write_locally(function, *args, **kwargs)
        await self.save()
        return result

    async def write_locally(
        self, function: Callable[Concatenate[Transaction, P], T], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Do `write` without `save`: the bookkeeping of a login must not need the store."""
        runner = _Runner(self)
        result = await runner.with_answers(lambda: runner.write(SYSTEM, function, *args, **kwargs))
        if runner.stale:
            await self.publish_change(runner.stale)
        return result

    async def publish_change(self, stale: Collection[str]) -> None:
        """Hook that updates the roster. A command has none, and leaves that to the service."""

    async def ask(self, question: DirectoryQuery) -> Any:
        """Return the answer of a domain's LDAP server, and store the users and groups in it.

        Raises:
            DirectoryError: the server cannot answer.
            DatabaseError: the database cannot answer.
        """
        domain_id = question.domain_id
        config = await self.database.read(read_config, self.sealer, domain_id)
        server = self.directories.server(domain_id, config.get(LDAP, {}))
        answer, actors = translated(await server.ask(question.method, *question.arguments))
        if actors and await self.database.read(lambda tables: ShadowActors(tables).changed(actors)):
            await self.write_locally(_keep, domain_id, actors)
        return answer


class _Runner(TransactionRunner[Transaction]):
    """Runs one function, and keeps the LDAP server's answers between its attempts."""

    def __init__(self, owner: Transactions) -> None:
        super().__init__(owner.database)
        self.stale: Collection[str] = ()
        self._owner = owner
        self._answers: dict[DirectoryQuery, Any] = {}

    def new_transaction(self, connection: Connection, caller: Caller) -> Transaction:
        owner = self._owner
        return Transaction(
            connection=connection,
            directory=owner.directories.open(connection, owner.sealer, self._lookup),
            settings=owner.settings,
            random=owner.world.random,
            sealer=owner.sealer,
            now_s=owner.now_s(),
            caller=caller,
        )

    def committed(self, tx: Transaction) -> None:
        self.stale = tx.stale

    async def with_answers(self, attempt: Callable[[], Awaitable[T]]) -> T:
        """Repeat a transaction with the result of each LDAP query that it needs."""
        while True:
            try:
                return await attempt()
            except UnansweredError as error:
                self._answers[error.query] = await self._owner.ask(error.query)

    def _lookup(self, query: DirectoryQuery) -> Any:
        if query not in self._answers:
            raise UnansweredError(query)
        return self._answers[query]


def _keep(tx: Transaction, domain_id: str, actors: Sequence[ShadowActor]) -> None:
    """Store users and groups from a server's answer; update the roster for those with tokens."""
    if PROJECTS.find(tx, domain_id) is None:  # the domain was deleted meanwhile
        return
    known = ShadowActors(tx.connection)
    changed = known.changed(actors)
    known.keep(changed)
    tx.stale.update(EntryKind.USER + one.id for one in changed if one.group_ids is not None)
