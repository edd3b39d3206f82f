"""Listening sockets that survive the processes that accept connections from them.

Each role instance has its own socket on the shared port (SO_REUSEPORT), and the kernel spreads
connections over them. If a process dies, its successor serves the connections that wait in its
queue.
"""

from __future__ import annotations

import socket
from typing import NamedTuple, TypeAlias

from atoll.errors import OperatorError
from atoll.world.real_network import listening_socket


class ListeningAddress:
    """An address reserved for this cloud.

    Attributes:
        host: as configured.
        port: the real port, even if 0 was requested.
    """

    def __init__(self, address: str, backlog: int, flag: str = "") -> None:
        """Reserve the address.

        The first socket is bound without SO_REUSEPORT, because otherwise the address of another
        running cloud would be shared instead of refused.

        Args:
            address: "host:port"; port 0 selects a free port.
            backlog: connections that may wait on each socket.
            flag: what to write before another address on the command line, for the error.

        Raises:
            OperatorError: it is in use, or is not an address of this machine.
        """
        host, _, port = address.rpartition(":")
        self.host = host
        self._backlog = backlog
        try:
            found = socket.getaddrinfo(
                host.strip("[]"), int(port), type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
            )
            self._family, self._target = found[0][0], found[0][4]
            with self._bound(shared=False) as probe:
                probe.listen()  # another socket may be bound but not listening
                self._target = probe.getsockname()
            self._reservation = self._bound(shared=True)
        except OSError as error:
            remedy = f"; choose another address with {flag}HOST:PORT" if flag else ""
            raise OperatorError(f"cannot listen on {address}: {error.strerror}{remedy}") from error
        self.port = int(self._target[1])

    @property
    def address(self) -> str:
        """The address as "host:port", with the real port."""
        return f"{self.host}:{self.port}"

    def open(self) -> socket.socket:
        """Return a new listening socket, non-blocking.

        Raises:
            OSError: out of descriptors.
        """
        sock = self._bound(shared=True)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # inherited by connections
        sock.listen(self._backlog)
        sock.setblocking(False)
        return sock

    def close(self) -> None:
        """Release the address."""
        self._reservation.close()

    def _bound(self, *, shared: bool) -> socket.socket:
        sock = socket.socket(self._family, socket.SOCK_STREAM)
        try:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if shared:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
            if self._family == socket.AF_INET6:
                sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            sock.bind(self._target)
        except BaseException:
            sock.close()
            raise
        return sock


class UnixAddress(NamedTuple):
    """The path of a socket in the data folder, which the folder's lock reserves."""

    path: str

    def open(self) -> socket.socket:
        """Return a new listening socket, non-blocking, in place of any former; raises OSError."""
        return listening_socket(self.path)

    def close(self) -> None:
        """Release nothing."""


Address: TypeAlias = ListeningAddress | UnixAddress
