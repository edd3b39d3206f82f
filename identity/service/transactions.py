"""Runs functions in transactions (`identity.service.transaction`) on identity's database.

No transaction is open while another server is asked. A transaction that needs its answer is rolled
back, and is run again once the answer is there.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, Concatenate, ParamSpec, TypeAlias, TypeVar

from sqlalchemy import Connection

from atoll.sealer import Sealer
from atoll.sql import Database
from atoll.sql.transaction import SYSTEM
from atoll.world import World, wall_s
from identity.driver.loader import Directories, read_config
from identity.driver.options import LDAP
from identity.driver.remote import DirectoryQuery, UnansweredError, translated
from identity.driver.shadow_users import ShadowActor, ShadowActors
from identity.roster.entries import SECRETS_CONTEXT, EntryKind
from identity.service.publisher import record_changes
from identity.service.tables import PROJECTS
from identity.service.transaction import Transaction
from identity.settings import IdentitySettings

P = ParamSpec("P")
T = TypeVar("T")
Answers: TypeAlias = dict[DirectoryQuery, Any]


class Transactions:
    """Runs functions in transactions on identity's tables and directories.

    Args:
        database: identity's database.
        secret: the cluster's secret.
        settings: identity's settings.
        world: provides clock and random numbers.
        directories: opens the directories of users and groups.

    Attributes:
        settings: the same.
        world: the same.
        directories: the same.
    """

    def __init__(
        self,
        database: Database,
        secret: bytes,
        settings: IdentitySettings,
        world: World,
        directories: Directories,
    ) -> None:
        self.settings = settings
        self.world = world
        self._database = database
        self._sealer = Sealer(secret, SECRETS_CONTEXT, world.random)
        self.directories = directories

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
        find = partial(self._find, lambda tx: function(tx, *args, **kwargs))
        return await self._run_with_answers(partial(self._database.read, find))

    async def write(
        self, function: Callable[Concatenate[Transaction, P], T], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Run a function, commit its changes and return its result. Rosters are updated later.

        On cancel: the changes may have been committed.

        Raises:
            DatabaseError: the database cannot store the changes.
        """
        result, _ = await self._write(lambda tx: function(tx, *args, **kwargs))
        return result

    async def ask(self, question: DirectoryQuery) -> Any:
        """Return the answer of a domain's LDAP server, and store the users and groups in it.

        Raises:
            DirectoryError: the server cannot answer.
            DatabaseError: the database cannot answer.
        """
        domain_id = question.domain_id
        config = await self._database.read(read_config, self._sealer, domain_id)
        server = self.directories.server(domain_id, config.get(LDAP, {}))
        answer, actors = translated(await server.ask(question.method, *question.arguments))
        if actors and await self._database.read(
            lambda tables: ShadowActors(tables).changed(actors)
        ):
            await self.write(_keep, domain_id, actors)
        return answer

    async def _write(self, function: Callable[[Transaction], T]) -> tuple[T, bool]:
        """Run a function in a transaction.

        Return its result, and whether rosters need an update.
        """
        change = partial(self._change, function)
        return await self._run_with_answers(partial(self._database.write, change))

    async def _run_with_answers(self, run: Callable[[Answers], Awaitable[T]]) -> T:
        """Run a transaction, restarting it with the result of each LDAP query that it needs."""
        answers: Answers = {}
        while True:
            try:
                return await run(answers)
            except UnansweredError as error:
                answers[error.query] = await self.ask(error.query)

    def _transaction(self, connection: Connection, answers: Answers) -> Transaction:
        def lookup(query: DirectoryQuery) -> Any:
            if query not in answers:
                raise UnansweredError(query)
            return answers[query]

        return Transaction(
            connection=connection,
            directory=self.directories.open(connection, self._sealer, lookup),
            settings=self.settings,
            random=self.world.random,
            sealer=self._sealer,
            now_s=self.now_s(),
            caller=SYSTEM,
        )

    def _find(
        self, function: Callable[[Transaction], T], connection: Connection, answers: Answers
    ) -> T:
        return function(self._transaction(connection, answers))

    def _change(
        self, function: Callable[[Transaction], T], connection: Connection, answers: Answers
    ) -> tuple[T, bool]:
        tx = self._transaction(connection, answers)
        result = function(tx)
        record_changes(tx)
        return result, bool(tx.stale)


def _keep(tx: Transaction, domain_id: str, actors: Sequence[ShadowActor]) -> None:
    """Store users and groups from a server's answer; update the roster for those with tokens."""
    if PROJECTS.find(tx, domain_id) is None:  # the domain was deleted meanwhile
        return
    known = ShadowActors(tx.connection)
    changed = known.changed(actors)
    known.keep(changed)
    tx.stale.update(EntryKind.USER + one.id for one in changed if one.group_ids is not None)
