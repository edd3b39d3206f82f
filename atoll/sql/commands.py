"""Commits the transactions of commands such as `atoll identity user create` through the commit log.

Only the process of the services writes the log. A command takes that process's turn on the file,
runs its transaction, rolls it back, and sends the changed rows over a Unix socket.

The nodes of `atoll up --nodes` share one folder of tables. So while they are stopped, a command
commits there, and the next start publishes the folder.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import aclosing, closing, suppress
from pathlib import Path
from typing import Any, TypeVar, cast

import msgpack
import trio
from sqlalchemy import Connection, Engine

from atoll.data_folder import DataFolder
from atoll.sql.changes import SqlStatement
from atoll.sql.errors import ClosedError, DatabaseError
from atoll.sql.group_commit import RecordedTransaction
from atoll.sql.journal import AHEAD_NAME, MARK_NAME, Journal, commit_statements
from atoll.supervisor.lock import holder
from atoll.world import Stream, World

VERSION = 1
MESSAGE_SIZE_BYTES_MAX = 256 * 2**20

T = TypeVar("T")


def socket_of(folder: Path) -> str:
    """Return the address at which the services take commits for a folder of databases."""
    return str(DataFolder(folder.parent).run / "commits.sock")


class _Messages:
    """Exchanges msgpack values. Methods raise ConnectionError if the other side is gone."""

    def __init__(self, stream: Stream) -> None:
        self._stream = stream
        self._unpacker = msgpack.Unpacker(max_buffer_size=MESSAGE_SIZE_BYTES_MAX)

    async def send(self, message: object) -> None:
        await self._stream.send(msgpack.packb(message))

    async def receive(self) -> Any:
        while True:
            with suppress(StopIteration):
                return next(self._unpacker)
            if not (data := await self._stream.receive()):
                raise ConnectionAbortedError("the connection was closed")
            self._unpacker.feed(data)

    async def expect_consent(self) -> None:
        if error := await self.receive():
            raise DatabaseError(error)

    async def aclose(self) -> None:
        with trio.move_on_after(1, shield=True):
            await self._stream.aclose()


class CommandCommitter:
    """The `atoll.sql.journal.Committer` of every process but the one that writes the log."""

    def __init__(self, engine: Engine, file: Path, world: World, deadline_s: float) -> None:
        self._engine = engine
        self._file = file
        self._world = world
        self._deadline_s = deadline_s

    @property
    def is_on(self) -> bool:
        """Whether the folder follows the log."""
        return self._file.with_name(MARK_NAME).exists()

    async def migrate(self, _statements: Sequence[SqlStatement]) -> None:
        """Refuse, because the running services depend on the present schema."""
        await trio.lowlevel.checkpoint()
        raise DatabaseError(
            f"{self._file} is not at the revision of this version of Atoll; "
            "start the services with this version first"
        )

    async def write(self, function: Callable[[Connection], T]) -> T:
        """Run a transaction. One that changes nothing does not need the services."""
        try:
            stream = await self._world.network.connect(socket_of(self._file.parent))
        except ConnectionError:
            return await self._world.threads.run(self._write_without_services, function)
        try:
            with trio.fail_after(3 * self._deadline_s):  # for the turn, the function, the commit
                async with aclosing(_Messages(stream)) as messages:
                    await messages.send((VERSION, self._file.name))
                    await messages.expect_consent()
                    result, statements = await self._world.threads.run(self._rehearse, function)
                    if statements:
                        await messages.send(statements)
                        await messages.expect_consent()
        except (ConnectionError, trio.TooSlowError) as error:
            raise DatabaseError(
                "the services did not confirm the commit; it may still take effect"
            ) from error
        return cast(T, result)

    def _write_without_services(self, function: Callable[[Connection], T]) -> T:
        tables, data = self._file.parent, DataFolder(self._file.parent.parent)
        with closing(RecordedTransaction(self._engine)) as tx:
            result, error = tx.run(function)
            if error is not None:
                raise error
            if tx.statements:
                if not data.nodes.exists():
                    raise ClosedError(
                        "the cluster's services do not run on this node; start the cluster, and "
                        "run the command on the node that `atoll status` shows as active"
                    )
                # A cloud that starts after the check sees this file, and waits for our lock.
                self._world.disk.replace(tables / AHEAD_NAME, b"")
                if holder(data.lock) is not None:
                    raise ClosedError(
                        "the cloud runs, but its services do not; try again when they do, "
                        "or after `atoll down`"
                    )
                tx.commit(None)
        return cast(T, result)

    def _rehearse(self, function: Callable[[Connection], T]) -> tuple[T | None, list[SqlStatement]]:
        tx = RecordedTransaction(self._engine)
        try:
            result, error = tx.run(function)
        finally:
            tx.close()
        if error is not None:
            raise error
        return result, tx.statements


async def serve_command(
    journal: Journal, world: World, folder: Path, deadline_s: float, stream: Stream
) -> None:
    """Commit one transaction of a `CommandCommitter`."""
    async with aclosing(_Messages(stream)) as messages:
        with (
            trio.move_on_after(2 * deadline_s) as scope,
            suppress(
                ConnectionError, DatabaseError, msgpack.UnpackException, ValueError, TypeError
            ),
        ):
            version, name = await messages.receive()
            is_database = name in world.disk.entries(folder) and name.endswith(".sqlite")
            if version != VERSION or not is_database:
                await messages.send("the services run another version of Atoll; restart them")
                return
            async with journal.turn(folder / name):
                await messages.send("")
                statements = [SqlStatement(*fields) for fields in await messages.receive()]
                scope.deadline = float("inf")  # an append must not be abandoned
                await commit_statements(journal, world.threads, folder / name, statements)
            await messages.send("")
