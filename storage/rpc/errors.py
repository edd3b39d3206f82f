"""Errors between two nodes. An error that a handler raises is raised again at the caller.

Every call ends in an answer or in one of these errors. `NotSentError` and its subclasses are
certain: nothing happened on the other side. `TimedOutError` and `BrokenError` are not: the call may
have been carried out, or may still be.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType


class ProtocolError(Exception):
    """The other side sent something that is not part of the protocol; it is at fault."""


class RpcError(Exception):
    """The base of all errors that a call may raise."""


class NotSentError(RpcError):
    """There is no connection or no room: the call was not sent, or not begun on the other side."""


class PeerRefusedError(NotSentError):
    """One side refused the other before any call; both know the reason.

    Attributes:
        reason: what differs between the two.
    """

    def __init__(self, address: str, reason: str, *, by_peer: bool) -> None:
        self.address = address
        self.reason = reason
        super().__init__(f"{address} refused us: {reason}" if by_peer else f"{address}: {reason}")


class BrokenError(RpcError):
    """The connection broke after the call was sent, so its outcome is unknown."""


class TimedOutError(RpcError):
    """The deadline passed before the answer came, so the outcome is unknown."""


class CallRefusedError(RpcError):
    """The call is invalid: unknown method, wrong arguments, or over a limit."""


class RemoteFaultError(RpcError):
    """The other side has an internal error, which is in its log; the outcome is unknown."""


class DiskFailedError(RpcError):
    """The other side's device failed, or its data is damaged."""


class NoRoomError(RpcError):
    """The other side's device has no room left."""


class DamagedError(RpcError):
    """A payload on the other side is not what was written."""


class NotThereError(RpcError):
    """What the call names does not exist any more on the other side."""


class WrongDeviceError(RpcError):
    """The other side does not have the device that the call names; nothing was done."""


class WrongRingError(RpcError):
    """The two sides use rings that do not match; nothing was done."""


# An error's position in this tuple is its number on the wire, so only append.
_KINDS: tuple[type[RpcError], ...] = (
    RemoteFaultError,
    CallRefusedError,
    NotSentError,
    TimedOutError,
    BrokenError,
    DiskFailedError,
    NoRoomError,
    DamagedError,
    NotThereError,
    WrongDeviceError,
    WrongRingError,
)
_NUMBERS: Mapping[type[RpcError], int] = MappingProxyType(
    {kind: number for number, kind in enumerate(_KINDS)}
)


def error_number(error: RpcError) -> int:
    """Return the number of an error's class on the wire."""
    return _NUMBERS.get(type(error), 0)


def error_of(number: int, text: str) -> RpcError:
    """Return the error for a number and a text; an unknown number becomes a fault."""
    kind = _KINDS[number] if 0 <= number < len(_KINDS) else RemoteFaultError
    return kind(text)
