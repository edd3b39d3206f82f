"""Netlink change notifications, so that unchanged namespaces need not be read again."""

from __future__ import annotations

import errno
import socket
from collections.abc import Awaitable, Callable
from contextlib import suppress

import trio

REPAIR_INTERVAL_S = 0.1
NETLINK_NETFILTER = 12
_NFTABLES = 0x40
_LINKS, _NEIGHBOURS, _QUEUES, _ADDRESSES, _ROUTES = 0x1, 0x4, 0x8, 0x110, 0x440


class ChangeDetector:
    """Detects changes of interfaces, addresses or routes in the namespace where it is created."""

    def __init__(self) -> None:
        """Subscribe to changes. The socket keeps the namespace alive until it is closed."""
        self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 0)  # one message is enough
        self._socket.bind((0, _LINKS | _NEIGHBOURS | _QUEUES | _ADDRESSES | _ROUTES))

    def is_tripped(self) -> bool:
        """Return whether anything has changed."""
        try:
            return bool(self._socket.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT))
        except OSError as error:  # ENOBUFS: the buffer overflowed
            return error.errno != errno.EAGAIN

    def close(self) -> None:
        """Close the socket, releasing the namespace."""
        self._socket.close()


async def watch_table(name: str, repair: Callable[[], Awaitable[None]]) -> None:
    """Call `repair` whenever the named nftables table may have changed, until cancelled."""
    while True:  # one change sends many messages; a new socket drops the rest
        with trio.socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER) as sock:
            await sock.bind((0, _NFTABLES))
            await repair()
            await trio.sleep(REPAIR_INTERVAL_S)
            with suppress(OSError):  # ENOBUFS: messages were lost
                while name.encode() not in await sock.recv(65_536):
                    pass
