"""A connection to the monitor of a running QEMU; each command has a deadline."""

from __future__ import annotations

import array
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

import trio

from atoll.log import get_logger
from compute.driver.qemu.qmp import Answer, Dialogue, Event, GarbledError, Greeting

COMMAND_DEADLINE_S = 10.0
"""Longer than a disk may keep QEMU from answering; see `devices.RECONNECT_S`."""
_RECEIVE_SIZE_BYTES = 64 * 1024

log = get_logger()


class LostError(Exception):
    """QEMU has gone, or does not answer in time."""


class RefusedError(Exception):
    """QEMU did not do what it was asked, and says why."""


@dataclass(slots=True, eq=False)
class _Question:
    """Somebody who waits for an answer; none means that the connection has ended."""

    answered: trio.Event = field(default_factory=trio.Event)
    answer: Answer | None = None


class Monitor:
    """A connection to QEMU's monitor, which serves nobody else on that socket meanwhile.

    Attributes:
        version: of QEMU, once it greeted us.
        is_over: whether the connection has ended.
    """

    def __init__(self, connection: trio.socket.SocketType, heard: Callable[[Event], None]) -> None:
        """Take a connection; nothing works before `run` does.

        Args:
            connection: to QEMU.
            heard: is told of each event.
        """
        self.version = (0, 0, 0)
        self.is_over = False
        self._connection = connection
        self._heard = heard
        self._dialogue = Dialogue()
        self._questions: dict[int, _Question] = {}
        self._greeted = trio.Event()
        self._is_begun = False
        self._sending = trio.Lock()

    async def run(self) -> None:
        """Listen until QEMU ends. On cancel: the connection is closed."""
        try:
            with self._connection:
                while data := await self._connection.recv(_RECEIVE_SIZE_BYTES):
                    for said in self._dialogue.hear(data):
                        self._take(said)
        except ConnectionError:
            pass  # as it looks when QEMU ends while something was on its way
        except GarbledError as error:
            log.error("a guest's monitor is not used any more", reason=str(error))
        finally:
            self.is_over = True
            self._greeted.set()
            for question in self._questions.values():
                question.answered.set()

    async def begin(self) -> None:
        """Wait until QEMU greets us, and have it take commands; nothing, the second time.

        Raises:
            LostError: it has gone, or does not answer in time.
        """
        with trio.move_on_after(COMMAND_DEADLINE_S) as waited:
            await self._greeted.wait()
        if waited.cancelled_caught:
            raise LostError("its monitor does not answer")
        if not self._is_begun:
            with suppress(RefusedError):  # it had taken them when its answer was not waited for
                await self.ask("qmp_capabilities")
            self._is_begun = True

    async def ask(
        self,
        command: str,
        arguments: Mapping[str, Any] | None = None,
        *,
        fds: Sequence[int] = (),
        deadline_s: float = COMMAND_DEADLINE_S,
    ) -> Any:
        """Return what a command returns. On cancel: it may be done yet.

        Args:
            command: its name.
            arguments: as QMP has them.
            fds: descriptors that go with it.
            deadline_s: how long it may take.

        Raises:
            RefusedError: it failed.
            LostError: QEMU has gone, or does not answer in time.
        """
        if self.is_over:
            raise LostError("it has ended")
        question = _Question()
        number, data = self._dialogue.ask(command, arguments or {})
        self._questions[number] = question
        try:
            with trio.move_on_after(deadline_s):
                await self._send(data, fds)
                await question.answered.wait()
        except OSError as error:
            raise LostError("it has ended") from error
        finally:
            del self._questions[number]
        if question.answer is None:
            raise LostError("it has ended" if self.is_over else f"it does not answer to {command}")
        if question.answer.error:
            raise RefusedError(question.answer.error)
        return question.answer.value

    async def hand_socket(self, name: str) -> trio.socket.SocketType:
        """Return one end of a socket pair; QEMU has the other by a name. Raises as `ask` does."""
        ours, theirs = trio.socket.socketpair()
        with theirs:
            try:
                await self.ask("getfd", {"fdname": name}, fds=(theirs.fileno(),))
            except BaseException:
                ours.close()
                raise
        return ours

    async def _send(self, data: bytes, fds: Sequence[int]) -> None:
        async with self._sending:
            rest = data
            try:
                if fds:
                    rights = (
                        trio.socket.SOL_SOCKET,
                        trio.socket.SCM_RIGHTS,
                        array.array("i", fds),
                    )
                    rest = rest[await self._connection.sendmsg([rest], [rights]) :]
                while rest:
                    rest = rest[await self._connection.send(rest) :]
            except trio.Cancelled:
                if len(rest) < len(data):  # QEMU would take what follows for the other half
                    self._connection.shutdown(trio.socket.SHUT_RDWR)
                raise

    def _take(self, said: Greeting | Answer | Event) -> None:
        match said:
            case Greeting(version):
                self.version = version
                self._greeted.set()
            case Answer(number) if number in self._questions:
                self._questions[number].answer = said
                self._questions[number].answered.set()
            case Event():
                self._heard(said)
