"""The sockets by which guests reach the answering process; opened inside of their network."""

from __future__ import annotations

import socket
from typing import TypeAlias

from net.agent.rules.network import METADATA
from net.agent.shapes.dnsmasq import DNS_PORT

BACKLOG = 128
Doors: TypeAlias = tuple[socket.socket, socket.socket, socket.socket]
"""For metadata, and for names by datagram and by stream."""


def open_doors() -> Doors:
    """Return the sockets of a network, made in this thread's namespace.

    Raises:
        OSError: an address cannot be had.
    """
    opened: list[socket.socket] = []
    try:
        for kind, address in (
            (socket.SOCK_STREAM, (str(METADATA), 80)),
            (socket.SOCK_DGRAM, ("127.0.0.1", DNS_PORT)),
            (socket.SOCK_STREAM, ("127.0.0.1", DNS_PORT)),
        ):
            sock = socket.socket(socket.AF_INET, kind)
            opened.append(sock)
            # An agent that died may have left a process which has not noticed yet.
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
            sock.bind(address)
            if kind == socket.SOCK_STREAM:
                sock.listen(BACKLOG)
    except BaseException:
        for sock in opened:
            sock.close()
        raise
    http, datagrams, streams = opened
    return http, datagrams, streams
