"""Forwards the DNS queries that dnsmasq cannot answer to the machine's name servers.

A guest network has no route to those. Each query arrives on a socket inside the network, and is
resent unparsed from a socket in the host's namespace.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import trio
from trio.socket import SocketType

from net.metadata.listener import serve_connections

QUERIES_MAX = 512
"""The most UDP queries in flight; dnsmasq itself sends at most 150."""
CONNECTIONS_MAX = 64
"""The most open TCP connections per network."""

_ANSWER_S = 5.0
_DATAGRAM_SIZE_BYTES_MAX = 65_535
_PORT = 53
_RESOLVERS = Path("/etc/resolv.conf")


def name_servers(text: str) -> list[str]:
    """Return the name servers in the text of a resolv.conf."""
    lines = (line.split() for line in text.splitlines())
    return [words[1] for words in lines if len(words) > 1 and words[0] == "nameserver"]


async def pass_datagrams(inside: SocketType) -> None:
    """Forward UDP queries until cancelled. A query that no server answers is dropped."""
    limit = trio.CapacityLimiter(QUERIES_MAX)
    async with trio.open_nursery() as nursery:
        while True:
            query, client = await inside.recvfrom(_DATAGRAM_SIZE_BYTES_MAX)
            if limit.available_tokens:
                nursery.start_soon(_forward, inside, query, client, limit)


async def pass_streams(inside: SocketType) -> None:
    """Forward TCP queries, which clients use for long answers, until cancelled."""
    await serve_connections(inside, _relay, CONNECTIONS_MAX)


async def _forward(
    inside: SocketType, query: bytes, client: Any, limit: trio.CapacityLimiter
) -> None:
    async with limit:
        for server in _servers():
            family = trio.socket.AF_INET6 if ":" in server else trio.socket.AF_INET
            with trio.socket.socket(family, trio.socket.SOCK_DGRAM) as outside:
                with trio.move_on_after(_ANSWER_S):
                    try:
                        await outside.connect((server, _PORT))
                        await outside.send(query)
                        answer = await outside.recv(_DATAGRAM_SIZE_BYTES_MAX)
                    except OSError:  # try the next server
                        continue
                    await inside.sendto(answer, client)
                    return


async def _relay(connection: SocketType, _address: str) -> None:
    """Relay a TCP connection to the first name server that accepts it."""
    with trio.move_on_after(_ANSWER_S):
        for server in _servers():
            try:
                outside = await trio.open_tcp_stream(server, _PORT)
            except OSError:
                continue
            async with outside, trio.open_nursery() as nursery:
                inner = trio.SocketStream(connection)
                nursery.start_soon(_copy, inner, outside)
                await _copy(outside, inner)
                nursery.cancel_scope.cancel()
            return


async def _copy(source: trio.SocketStream, target: trio.SocketStream) -> None:
    try:
        async for data in source:
            await target.send_all(data)
    except trio.BrokenResourceError:
        return


def _servers() -> Sequence[str]:
    """Read the machine's name servers on each call, because laptops change networks."""
    try:
        return name_servers(_RESOLVERS.read_text())
    except OSError:
        return ()
