"""One client's connection: requests come in, responses go out, and timeouts are enforced."""

from __future__ import annotations

from math import inf
from typing import Final

import trio

from atoll.http.deadlines import Patience
from atoll.http.errors import ClientDisconnectedError, ProtocolError
from atoll.http.fast_path import FastPath, Takeover
from atoll.http.head import Request
from atoll.http.limits import Limits
from atoll.http.parser import RequestParser
from atoll.http.response import Parts
from atoll.http.transport import Transport
from atoll.waits import Waiting

_RECEIVE_BYTES: Final = 64 * 1024
"""Size of a read of heads and chunks. It limits pipelined bytes and the work of a decoding step."""
_READS: Final = (b"GET ", b"HEAD ")


class Wire:
    """A transport, the parser of the received bytes, and the client's timeouts.

    Args:
        fast_path: is offered the reads that arrive while no request is under way.
        address: of the client, for the fast path's log.

    Attributes:
        parser: parses requests from the received bytes.
        scope: cancelled when the client is overdue.
        expired: whether `scope` was cancelled for that reason.
        broken: whether something was sent only in part, so that nothing more can be sent.
        idle: whether no request is under way: the client waits for no response and has begun no
            request.
    """

    __slots__ = (
        "_address",
        "_fast_path",
        "_idle_timeout_s",
        "_is_sending",
        "_is_stopping",
        "_limits",
        "_moved_bytes_seen",
        "_patience",
        "_request_left_s",
        "_taken_bytes_seen",
        "_takeover",
        "_transfers",
        "_transport",
        "broken",
        "expired",
        "idle",
        "parser",
        "scope",
    )

    def __init__(
        self,
        transport: Transport,
        limits: Limits,
        fast_path: FastPath | None = None,
        address: str = "",
    ) -> None:
        self.parser = RequestParser(limits)
        self.scope = trio.CancelScope()
        self.expired = False
        self.broken = False
        self.idle = False
        self._transport = transport
        self._limits = limits
        self._idle_timeout_s = limits.head_timeout_s  # a new client should send a request soon
        self._request_left_s = inf
        self._transfers = 0
        self._is_sending = False
        self._moved_bytes_seen = 0
        self._patience = Patience(limits.stall_timeout_s, limits.transfer_bytes_per_s_min)
        self._fast_path = fast_path
        self._address = address
        self._takeover: Takeover | None = None
        self._taken_bytes_seen = 0
        self._is_stopping = False

    def tick(self, interval_s: float) -> None:
        """Count the time that has passed; cancel the scope if the client is overdue."""
        moved_bytes = self._transport.moved_bytes - self._moved_bytes_seen
        self._moved_bytes_seen += moved_bytes
        is_transferring = self._transfers > 0
        if self._takeover is not None:
            progress = self._takeover.progress()
            moved_bytes += progress.moved_bytes - self._taken_bytes_seen
            self._taken_bytes_seen = progress.moved_bytes
            is_transferring = is_transferring or progress.is_sending
            if progress.is_idle:
                self._patience.renew()
            if moved_bytes or not progress.is_idle:
                self._request_left_s = self._limits.idle_timeout_s + interval_s
        self._request_left_s -= interval_s
        if self._request_left_s < 0 or (
            is_transferring and not self._patience.wait(interval_s, moved_bytes)
        ):
            self.expired = True
            self.scope.cancel()

    def moved_bytes(self) -> int:
        """Return how many bytes were moved in both directions together."""
        return self._transport.moved_bytes

    def is_stalled(self) -> bool:
        """Tell whether a transfer waits for the client, and not for the server."""
        return self._transfers > 0 and not self._transport.is_ready(to_send=self._is_sending)

    async def next_request(self) -> Request | None:
        """Wait for the next request; return None if the client sends no more.

        On cancel: the received bytes are kept.

        Raises:
            ProtocolError: the bytes are not a request that can be served.
            ClientDisconnectedError: a response of the fast path was cut off.
        """
        parser = self.parser
        limits = self._limits
        self._patience.renew()
        if parser.buffered_bytes:
            request = parser.next_request()
            if request is not None:
                return request  # no checkpoint: other tasks ran when the last response was sent
        self.idle = not parser.buffered_bytes
        self._request_left_s = self._idle_timeout_s if self.idle else limits.head_timeout_s
        self._idle_timeout_s = limits.idle_timeout_s
        try:
            while True:
                data = await self._transport.receive(_RECEIVE_BYTES)
                if not data:
                    break
                takeover = None
                if self._fast_path is not None and self.idle and data.startswith(_READS):
                    takeover = self._fast_path.offer(self._transport, self._address, data)
                if takeover is None:
                    parser.feed(data)
                elif not await self._await_handback(takeover):
                    return None
                request = parser.next_request()
                if request is not None:
                    return request
                if self.idle and parser.buffered_bytes:
                    self.idle = False
                    self._request_left_s = limits.head_timeout_s
        except OSError:
            if self.broken:
                raise
            return None
        finally:
            self.idle = False
            self._request_left_s = inf
        if parser.buffered_bytes:
            raise ProtocolError(400, "the request ended within its head")
        return None

    async def _await_handback(self, takeover: Takeover) -> bool:
        """Leave the connection to the fast path; return whether more requests may follow."""
        self._takeover, self._taken_bytes_seen = takeover, 0
        self._request_left_s = self._limits.idle_timeout_s
        self._transport.suspend()
        try:
            await takeover.run(self.send)
        finally:
            self._takeover = None
            handback = takeover.close()
            self._transport.resume()
            self.parser.feed(handback.unread)
            self.broken = self.broken or handback.is_broken
        if self.broken:
            raise ClientDisconnectedError("a response was cut off")
        self._patience.renew()
        self._request_left_s = self._limits.idle_timeout_s
        if self._is_stopping and not handback.unread:
            self._transport.stop_receiving()
        return not handback.is_last

    async def next_body(self, connections: int = 1) -> bytes:
        """Wait for the next bytes of the body; return empty bytes if it is complete.

        The more connections the server has, the smaller the pieces, which bounds their memory.
        On cancel: the received bytes are kept.

        Raises:
            ProtocolError: the body is malformed, too large, or cut off.
        """
        parser = self.parser
        piece = parser.next_body()
        while not piece and not parser.body_done:
            left = parser.body_bytes_left
            share = -(-self._limits.receive_bytes // min(1 + connections // 6, 4))
            size = _RECEIVE_BYTES if left is None else min(left, share)
            self._transfers += 1
            try:
                with Waiting("client"):
                    data = await self._transport.receive(size)
            except OSError:
                data = b""
            finally:
                self._transfers -= 1
            if not data:
                raise ProtocolError(400, "the body ended before its end was due")
            parser.feed(data)
            piece = parser.next_body()
        return piece

    async def wait_gone(self) -> None:
        """Wait until the client is gone, or ends its sending side.

        Bytes that arrive meanwhile are kept for the next request. When too many are kept, nothing
        more is received, and only a cancel ends the wait.
        """
        try:
            while self.parser.buffered_bytes < _RECEIVE_BYTES:
                data = await self._transport.receive(_RECEIVE_BYTES)
                if not data:
                    return
                self.parser.feed(data)
        except OSError:
            return
        await trio.sleep_forever()

    async def send(self, parts: Parts, *, last: bool = False) -> None:
        """Send all parts.

        On cancel: an unknown part of them was sent, and the connection cannot be used any more.

        Args:
            last: whether they end the response; they may then be sent a little later, in a burst.

        Raises:
            ClientDisconnectedError: the client is gone.
        """
        self._transfers += 1
        self._is_sending = True
        sent = False
        try:
            await (self._transport.send_last if last else self._transport.send)(parts)
            sent = True
        except OSError as error:
            raise ClientDisconnectedError("the client is gone") from error
        finally:
            self._transfers -= 1
            self._is_sending = False
            if not sent:
                self.broken = True

    async def lend(self) -> int:
        """Return the socket's descriptor, for somebody else to use."""
        return await self._transport.lend()

    def hand_over(self) -> Transport:
        """Return the transport, for another protocol; no timeout of HTTP's applies to it."""
        return self._transport

    def stop_if_idle(self) -> None:
        """Accept no new request, unless the client has begun one."""
        self._is_stopping = True
        if self._takeover is not None:
            self._takeover.recall()
        elif self.idle:
            self._transport.stop_receiving()

    async def linger(self) -> None:
        """End the sending side and read until the client ends its own (RFC 9112 section 9.6).

        If the connection were closed at once, unread bytes would make the kernel reset it. The
        client could then lose the response that says what was wrong.
        """
        try:
            await self._transport.send_eof()
            while await self._transport.receive(self._limits.receive_bytes):
                pass
        except OSError:
            return
