"""What a job gets: its process, its arguments, and the connection that its bytes use."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, TypeAlias, TypeVar

import trio
from trio.lowlevel import wait_readable, wait_writable

from atoll.config import Config
from atoll.failures import InvalidError
from atoll.http import Limits
from atoll.http.errors import ProtocolError
from atoll.http.loan import Loan
from atoll.http.parser import RequestParser
from atoll.object_store import ObjectStore
from atoll.registry import JOBS, load
from atoll.world import World

T = TypeVar("T")

BROKE_OFF: Final = "The transfer broke off"

JobData: TypeAlias = Mapping[str, Any]
"""The arguments of a job, or its result: anything that JSON can express."""
Sink: TypeAlias = Callable[[bytes | memoryview], Awaitable[None]]
"""Takes the next bytes. A view is valid only until it returns."""


@dataclass(frozen=True, slots=True)
class Site:
    """The process that a job runs in.

    Attributes:
        config: the settings of the cloud.
        data: the data folder of the node.
        world: provides disk, network and threads.
        store: the object store.
    """

    config: Config
    data: Path
    world: World
    store: ObjectStore


class Peer:
    """The other end of a lent connection. Methods raise InvalidError if it leaves or stalls."""

    def __init__(self, loan: Loan, limits: Limits) -> None:
        self._loan = loan
        self._limits = limits

    async def receive(self, sink: Sink) -> None:
        """Pass the whole body of the request on. On cancel: an unknown part was read."""
        size = self._loan.size_bytes
        framing = b"transfer-encoding: chunked" if size is None else b"content-length: %d" % size
        parser = RequestParser(self._limits)
        parser.feed(b"PUT / HTTP/1.1\r\nhost: lent\r\n%b\r\n\r\n" % framing + self._loan.received)
        parser.next_request()
        while not parser.body_done:
            try:
                piece = parser.next_body()
            except ProtocolError as error:
                raise InvalidError(f"The body is malformed: {error.reason}.") from error
            if piece or parser.body_done:
                await sink(piece)
            elif data := await self._move(os.read, self._limits.receive_bytes, wait_readable):
                parser.feed(data)
            else:
                raise InvalidError(f"{BROKE_OFF}: the body ended before its end was due.")

    async def send(self, data: bytes | memoryview) -> None:
        """Send bytes of the response's body. On cancel: an unknown part was sent."""
        rest = memoryview(data)
        while rest:
            rest = rest[await self._move(os.writev, [rest], wait_writable) :]

    async def _move(
        self,
        call: Callable[[int, Any], T],
        argument: object,
        wait: Callable[[int], Awaitable[None]],
    ) -> T:
        """Read or write. A deadline costs as much as the call, so only a wait gets one."""
        await trio.lowlevel.checkpoint()
        while True:
            try:
                return call(self._loan.descriptor, argument)
            except BlockingIOError:
                with trio.move_on_after(self._limits.stall_timeout_s) as patience:
                    await wait(self._loan.descriptor)
            except OSError as error:
                raise InvalidError(f"{BROKE_OFF}: {error.strerror}.") from error
            if patience.cancelled_caught:
                raise InvalidError(f"{BROKE_OFF}: the client was too slow.")


async def perform(site: Site, name: str, args: JobData, loan: Loan | None) -> JobData:
    """Do a job in this process. On cancel: see the job."""
    job: Callable[..., Awaitable[JobData]] = load(JOBS[name])
    if loan is None:
        return await job(site, args)
    return await job(site, args, Peer(loan, site.config[Limits]))
