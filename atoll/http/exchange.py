"""One request and its response: the ASGI `receive` and `send`, and checks that the app answers."""

from __future__ import annotations

from enum import Enum, auto

import trio

from atoll.http.asgi import Message, Scope
from atoll.http.errors import ApplicationError, ClientDisconnectedError, ProtocolError
from atoll.http.head import Request
from atoll.http.loan import LEND, Borrow, Loan
from atoll.http.response import CONTINUE, ResponseFramer, of_fault
from atoll.http.service import Service
from atoll.http.wire import Wire


class Ending(Enum):
    """What happens to a connection after an exchange."""

    KEEP = auto()
    CLOSE = auto()
    LINGER = auto()
    """Close, but keep reading for a while first, because the client may still be sending."""
    ABORT = auto()
    """Reset the connection, so that the client does not take a partial response for a whole one."""


class Exchange:
    """Runs the application on one request.

    If the client violates the protocol within the body, or goes away, the application sees a
    disconnect. The server then sends the error response itself.
    """

    _body_delivered = False
    _is_lent = False
    _fault: ProtocolError | None = None
    _disconnect_wait: trio.CancelScope | None = None
    _started_s = 0.0
    _is_upgraded = False

    def __init__(self, service: Service, wire: Wire, request: Request, scope: Scope) -> None:
        self._service = service
        self._wire = wire
        self._request = request
        self.scope = scope
        self._framer = ResponseFramer(
            request.method,
            request.http_version,
            service.date,
            says_keep_alive=request.says_keep_alive,
        )
        self._continue_due = request.expects_continue
        if service.on_response is not None:
            self._started_s = service.clock.monotonic_s()

    async def run(self) -> Ending:
        """Run the application to its end, and make sure that the client gets an answer.

        On cancel: the response stops where it is. If it has not begun, `refuse` can still answer.

        Raises:
            ClientDisconnectedError: the client is gone.
        """
        try:
            await self._service.app(self.scope, self.receive, self.send)
            if not self._framer.complete and not self._gone and not self._is_upgraded:
                raise ApplicationError("the application left its response incomplete")
        except Exception as error:
            ours = _without_disconnects(error)
            if ours is not None:
                self._service.on_error(ours, self.scope)
        framer = self._framer
        if framer.complete and not self._gone:
            return await self._after_response()
        if self._is_upgraded:
            return Ending.LINGER
        return await self.refuse(self._fault or ProtocolError(500, "Internal Error"))

    async def refuse(self, fault: ProtocolError) -> Ending:
        """Send an error response in place of the application's, unless that has begun.

        Raises:
            ClientDisconnectedError: the client is gone.
        """
        if self._framer.head_sent:
            whole = self._framer.complete and not self._wire.broken
            return Ending.CLOSE if whole else Ending.ABORT
        explain = self.scope.get("explain")
        answer = of_fault(fault) if explain is None else explain(fault.status, fault.reason)
        await self._wire.send(self._framer.refuse(*answer))
        return Ending.LINGER

    def report(self) -> None:
        """Call `on_response` with the outcome; this ends the exchange."""
        self.scope.pop("explain", None)  # it refers back to the scope, so nothing would be freed
        if self._service.on_response is not None:
            framer = self._framer
            self._service.on_response(
                self.scope,
                framer.status if framer.head_sent else 0,
                framer.body_bytes,
                self._wire.parser.body_bytes,
                self._service.clock.monotonic_s() - self._started_s,
            )

    async def receive(self) -> Message:
        """Return the next piece of the body; after its end, wait for the client's disconnect.

        The wait also ends with the response. On cancel: nothing was lost.
        """
        if self._body_delivered or self._gone:
            await self._wait_disconnected()
            return {"type": "http.disconnect"}
        try:
            parser, connections = self._wire.parser, len(self._service.connections)
            if self._continue_due and not parser.is_too_long:
                await self._send_continue()
            piece = b"" if parser.body_done else await self._wire.next_body(connections)
        except ProtocolError as fault:
            self._fault = fault
            return {"type": "http.disconnect"}
        except ClientDisconnectedError:
            return {"type": "http.disconnect"}
        self._body_delivered = parser.body_done
        return {"type": "http.request", "body": piece, "more_body": not parser.body_done}

    async def send(self, message: Message) -> None:
        """Take a part of the response. Its buffers may be reused when this returns.

        On cancel: an unknown part was sent, and the response cannot be completed.

        Raises:
            ClientDisconnectedError: the client is gone.
            ApplicationError: the message does not fit the earlier ones.
        """
        if self._gone:
            raise ClientDisconnectedError("the client is gone")
        framer = self._framer
        kind = message["type"]
        if kind == "http.response.body":
            parts = framer.body(
                message.get("body", b""),
                more=message.get("more_body", False),
                keep_alive=framer.head_sent or self._can_keep_alive(),
            )
            if parts:
                await self._wire.send(parts, last=framer.complete)
            if framer.complete and self._disconnect_wait is not None:
                self._disconnect_wait.cancel()
        elif kind == "http.response.start":
            framer.start(message["status"], message.get("headers", ()))
        elif kind == LEND:
            await self._lend(message["borrow"])
        elif kind == "atoll.upgrade" and not framer.head_sent:
            # From here on `speak` has the connection, and writes the 101 (RFC 9110 section 7.8).
            self._is_upgraded, framer.head_sent, framer.status = True, True, 101
            await message["speak"](self._wire.hand_over())
        else:
            raise ApplicationError(f"{kind!r} is not a message of a response")

    async def _lend(self, borrow: Borrow) -> None:
        """Let somebody else move a body; see `atoll.http.loan`."""
        self._is_lent = True
        if self._framer.status:
            await self._wire.send(self._framer.body(b"", more=True, keep_alive=False))
        elif self._continue_due:
            await self._send_continue()
        descriptor = await self._wire.lend()
        received = self._wire.parser.buffered()
        sent_bytes = await borrow(Loan(descriptor, received, self._request.content_length))
        self._framer.body_bytes += sent_bytes

    @property
    def _gone(self) -> bool:
        """Whether the client is gone, or sent something that is not valid HTTP."""
        return self._fault is not None or self._wire.broken

    def _can_keep_alive(self) -> bool:
        """Return whether the connection could carry another request after this response."""
        if not self._request.keep_alive or self._service.is_closing():
            return False
        # If the client was not told to continue, it may send either its body or its next request,
        # and nobody can tell which (RFC 9110 section 10.1.1). With an empty body there is no doubt,
        # but botocore would misread the next response, because its connection keeps this status
        # line.
        if self._continue_due or self._is_lent:
            return False
        parser = self._wire.parser
        if parser.body_done:
            return True
        left = parser.body_bytes_left
        if left is None:
            return False
        return left <= self._service.limits.drain_bytes_max

    async def _send_continue(self) -> None:
        """Tell the client to send its body, unless it is already sending."""
        self._continue_due = False
        if not self._framer.head_sent and not self._wire.parser.buffered_bytes:
            await self._wire.send([CONTINUE])

    async def _wait_disconnected(self) -> None:
        if not self._gone and not self._framer.complete:
            with trio.CancelScope() as self._disconnect_wait:
                await self._wire.wait_gone()
            self._disconnect_wait = None

    async def _after_response(self) -> Ending:
        parser = self._wire.parser
        if self._framer.keep_alive and (parser.body_done or await self._drain()):
            return Ending.KEEP
        unread = parser.buffered_bytes or not parser.body_done
        return Ending.LINGER if unread else Ending.CLOSE

    async def _drain(self) -> bool:
        """Drop the rest of the body; return whether it ended properly."""
        try:
            while not self._wire.parser.body_done:
                await self._wire.next_body()
        except ProtocolError:
            return False
        return True


def _without_disconnects(error: Exception) -> Exception | None:
    """Return an error without the client's disconnects, which are no errors, or None."""
    if isinstance(error, ExceptionGroup):
        return error.split(ClientDisconnectedError)[1]
    return None if isinstance(error, ClientDisconnectedError) else error
