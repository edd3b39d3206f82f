"""What a job gets: the place where it runs, its order, and the connection that its bytes use."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, TypeAlias

import trio

from atoll.config import Config
from atoll.failures import InvalidError
from atoll.http import Limits
from atoll.http.errors import ProtocolError
from atoll.http.loan import Loan
from atoll.http.parser import RequestParser
from atoll.object_store import ObjectStore
from atoll.registry import JOBS, load
from atoll.world import World

RECEIVE_SIZE_BYTES: Final = 2**20
BROKE_OFF: Final = "The transfer broke off"

Order: TypeAlias = Mapping[str, Any]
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

    def __init__(self, sock: trio.socket.SocketType, loan: Loan, limits: Limits) -> None:
        self._sock = sock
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
            with self._patience():
                while not (piece := parser.next_body()) and not parser.body_done:
                    data = await self._sock.recv(RECEIVE_SIZE_BYTES)
                    if not data:
                        raise ConnectionError("the body ended before its end was due")
                    parser.feed(data)
            await sink(piece)

    async def send(self, data: bytes | memoryview) -> None:
        """Send bytes of the response's body. On cancel: an unknown part was sent."""
        rest = memoryview(data)
        while rest:
            with self._patience():
                rest = rest[await self._sock.send(rest) :]

    @contextmanager
    def _patience(self) -> Iterator[None]:
        try:
            with trio.fail_after(self._limits.stall_timeout_s):
                yield
        except trio.TooSlowError as error:
            raise InvalidError(f"{BROKE_OFF}: the client was too slow.") from error
        except (OSError, ProtocolError) as error:
            raise InvalidError(f"{BROKE_OFF}: {error}.") from error


async def perform(site: Site, name: str, order: Order, loan: Loan | None) -> Order:
    """Do a job in this process. On cancel: see the job."""
    job: Callable[..., Awaitable[Order]] = load(JOBS[name])
    if loan is None:
        return await job(site, order)
    with trio.socket.socket(fileno=os.dup(loan.descriptor)) as sock:
        return await job(site, order, Peer(sock, loan, site.config[Limits]))
