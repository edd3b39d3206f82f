"""Sends concurrent requests to one server, and reads long answers as streams."""

from __future__ import annotations

import ssl
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager

import trio

from atoll.http.client import ANSWER_SIZE_BYTES_MAX, Body, HttpAnswer, HttpClient, OnPiece
from atoll.together import together
from atoll.world import World

PIECE_SIZE_BYTES = 1024 * 1024
"""How much of a streamed answer is collected before its reader is woken."""
_CLOSE_DEADLINE_S = 1.0


class Download:
    """An answer whose body is still arriving.

    Attributes:
        answer: status and headers. It has a body only if the status is not 2xx.
    """

    def __init__(self, answer: HttpAnswer, pieces: trio.MemoryReceiveChannel[HttpAnswer]) -> None:
        is_success = answer.status // 100 == 2
        self.answer = answer._replace(body=b"") if is_success else answer
        self._first = answer.body if is_success else b""
        self._pieces = pieces

    async def receive(self) -> bytes:
        """Return the next bytes of the body; none once it has arrived completely."""
        data, self._first = self._first, b""
        try:
            while not data:
                data = (await self._pieces.receive()).body
        except trio.EndOfChannel:
            return b""
        return data


class HttpPool:
    """Connections to one server outside the cluster. `HttpClient` describes the arguments.

    Attributes:
        host: the value of the Host header.
    """

    def __init__(
        self,
        world: World,
        url: str,
        timeout_s: float,
        tls: ssl.SSLContext | None = None,
        *,
        connections_max: int = 1,
        answer_size_bytes_max: int = ANSWER_SIZE_BYTES_MAX,
        answer_s_max: float = 0.0,
    ) -> None:
        if tls is None and url.startswith("https:"):
            tls = ssl.create_default_context()  # loading the authorities is slow, so do it once
        self._clients = [
            HttpClient(
                world,
                url,
                timeout_s,
                tls,
                answer_size_bytes_max=answer_size_bytes_max,
                answer_s_max=answer_s_max,
                proxies=world.proxies,
            )
            for _ in range(connections_max)
        ]
        self._idle = list(self._clients)
        self._free = trio.Semaphore(connections_max)
        self.host = self._clients[0].host

    async def request(
        self,
        method: str,
        target: str,
        headers: Iterable[tuple[str, str]],
        body: Body = b"",
        size_bytes: int | None = None,
        on_piece: OnPiece | None = None,
    ) -> HttpAnswer:
        """Send a request as soon as a connection is free; see `HttpClient.request`."""
        try:
            self._free.acquire_nowait()
        except trio.WouldBlock:
            await self._free.acquire()
        client = self._idle.pop()  # the one used last is the most likely to be connected
        try:
            return await client.request(method, target, headers, body, size_bytes, on_piece)
        finally:
            self._idle.append(client)
            self._free.release()

    @asynccontextmanager
    async def download(
        self, target: str, headers: Iterable[tuple[str, str]], *, is_short: bool = False
    ) -> AsyncIterator[Download]:
        """Send a GET, and read its answer as a stream. Leaving early closes the connection.

        Args:
            is_short: read the whole answer first, which is cheaper but limits its size.

        Raises:
            HttpFailedError: there is no answer, or its body breaks off. This cancels the block, so
                a short body never appears to be complete.
        """
        send, receive = trio.open_memory_channel[HttpAnswer](1)
        if is_short:
            send.close()
            yield Download(await self.request("GET", target, headers), receive)
            return
        collected: list[bytes] = []
        size_bytes = 0

        async def collect(piece: HttpAnswer) -> None:
            nonlocal size_bytes
            collected.append(piece.body)
            size_bytes += len(piece.body)
            if size_bytes >= PIECE_SIZE_BYTES:
                data, size_bytes = b"".join(collected), 0
                collected.clear()
                await send.send(piece._replace(body=data))

        async def fetch() -> None:
            answer = await self.request("GET", target, headers, on_piece=collect)
            await send.send(answer._replace(body=b"".join([*collected, answer.body])))
            send.close()

        async with together() as nursery:
            nursery.start_soon(fetch)
            yield Download(await receive.receive(), receive)
            nursery.cancel_scope.cancel()

    async def aclose(self) -> None:
        """Close all connections, even if the task is cancelled."""
        with trio.move_on_after(_CLOSE_DEADLINE_S, shield=True):
            for client in self._clients:
                await client.aclose()
