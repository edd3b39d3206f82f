"""Has guests answered: starts the process that listens to them, and asks control for it.

That process is nobody's (`net.metadata`). When it dies another one gets the same sockets, in which
guests wait meanwhile.
"""

from __future__ import annotations

import socket
import sys
from collections.abc import Awaitable, Callable, Mapping
from typing import TYPE_CHECKING, Any

import trio
from trio.socket import SocketType

from atoll.bus import Body
from atoll.failures import Failure
from atoll.log import get_logger
from net.metadata.wire import PACKET_SIZE_BYTES_MAX, receive, send

if TYPE_CHECKING:
    from net.agent.metadata_sockets import Doors

RESTART_DELAY_S = 1.0
QUESTIONS_MAX = 256
_UNKNOWN = {"status": 503, "kind": "text/plain", "body": ""}
_MODULE = "net.metadata"

log = get_logger()

Ask = Callable[[Body], Awaitable[Body]]
"""Returns what control says to a question of a guest's."""


class Answering:
    """Looks after the answering process, as long as there is a network to answer in."""

    def __init__(self, ask: Ask) -> None:
        """Start nothing yet."""
        self._ask = ask
        self._doors: Mapping[str, Doors] = {}
        self._sent: dict[str, Doors] = {}
        self._changed = trio.Event()

    def offer(self, doors: Mapping[str, Doors]) -> None:
        """Take the sockets that there are now, by network."""
        self._doors = dict(doors)
        self._changed.set()

    async def run(self) -> None:
        """Have a process for ever, from the first network on. On cancel: it ends."""
        while True:
            while not self._doors:
                await self._wait()
            try:
                await self._run_once()
            except* (OSError, ValueError) as errors:  # it died with messages that it had not read
                log.error("the answering process failed", reason=str(errors.exceptions[0]))
            await trio.sleep(RESTART_DELAY_S)

    async def _run_once(self) -> None:
        """Start a process and stay with it until it ends."""
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        for end in (ours, theirs):
            end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, PACKET_SIZE_BYTES_MAX)
        self._sent = {}
        with trio.socket.from_stdlib_socket(ours) as sock:
            with theirs:
                process = await trio.lowlevel.open_process(
                    [sys.executable, "-P", "-m", _MODULE, str(theirs.fileno())],
                    pass_fds=(theirs.fileno(),),
                    process_group=0,
                )
            try:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._hand_over, sock)
                    await self._listen(sock)
                    nursery.cancel_scope.cancel()
            finally:
                process.kill()
                with trio.CancelScope(shield=True, deadline=trio.current_time() + 1):
                    await process.wait()
        log.warning("the answering process ended", exit_code=process.returncode)

    async def _hand_over(self, sock: SocketType) -> None:
        """Give the process the sockets that it has not, and take back those that are gone."""
        while True:
            self._changed = trio.Event()
            for network in [*self._sent, *self._doors]:
                wanted = self._doors.get(network)
                if self._sent.get(network) is not wanted:
                    fds = [one.fileno() for one in wanted or ()]
                    await send(sock, {"network": network}, fds)
                    if wanted is None:
                        del self._sent[network]
                    else:
                        self._sent[network] = wanted
            await self._changed.wait()

    async def _wait(self) -> None:
        self._changed = trio.Event()
        await self._changed.wait()

    async def _listen(self, sock: SocketType) -> None:
        """Answer questions until the process ends."""
        limit = trio.CapacityLimiter(QUESTIONS_MAX)
        async with trio.open_nursery() as nursery:
            while (told := await receive(sock)) is not None:
                nursery.start_soon(self._answer, sock, told[0], limit)
            nursery.cancel_scope.cancel()

    async def _answer(
        self, sock: SocketType, question: dict[str, Any], limit: trio.CapacityLimiter
    ) -> None:
        """Answer one question; what it says is a guest's, and goes to control as it is."""
        async with limit:
            try:
                answer = dict(await self._ask({"metadata": question}))
            except Failure as error:
                log.warning("no answer for a guest", reason=str(error))
                answer = _UNKNOWN
            await send(sock, {"answer": question.get("ask"), **answer})
