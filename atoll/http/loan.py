"""Lends a client's connection, so that another process moves a long body.

The application sends the message `LEND`. Before a response has begun, the borrower reads the
request's body; afterwards it writes the response's body, whose length must be declared. The
connection ends with the response. With TLS, it can be lent only if another process has the keys.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple, TypeAlias

from atoll.http.asgi import Send

LEND: Final = "atoll.lend"
"""The type of the message, and the key under which a scope offers `lend`."""


class Loan(NamedTuple):
    """A lent connection.

    Attributes:
        descriptor: the non-blocking socket. The lender closes it.
        received: the beginning of the request's body, as it was sent.
        size_bytes: the request body's length; None if it comes in chunks.
    """

    descriptor: int
    received: bytes = b""
    size_bytes: int | None = None


Borrow: TypeAlias = Callable[[Loan], Awaitable[int]]
"""Uses a connection, and returns how many bytes of the response's body it has sent."""


async def lend(send: Send, borrow: Borrow) -> None:
    """Lend the connection of a request whose body is unread. On cancel: so is the borrower."""
    await send({"type": LEND, "borrow": borrow})
