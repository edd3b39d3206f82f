"""Sends control a heartbeat every second, with the list of peer hosts that are unreachable.

A silent agent is no reason to move its routers, because they keep working without it. So hosts ping
each other, and the kernels answer. A cloud with one host sends no heartbeats.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address
from itertools import islice

import trio

from atoll.agent.liveness import HEARTBEAT_S, MISSED_PINGS_MAX
from atoll.failures import Failure
from net.agent.metadata_proxy import CallControl

WATCHED_MAX = 16

ECHOES = {
    4: (trio.socket.AF_INET, trio.socket.IPPROTO_ICMP, b"\x08\0\xf7\xff\0\0\0\0"),
    6: (trio.socket.AF_INET6, trio.socket.IPPROTO_ICMPV6, b"\x80\0\0\0\0\0\0\0"),
}
"""The address family, protocol and echo request of a ping, by IP version."""


class Heartbeat:
    """Pings the hosts that control assigns, and sends the heartbeats."""

    def __init__(self, call: CallControl) -> None:
        self._call = call
        self._misses: dict[IPv4Address | IPv6Address, int] = {}
        self._named = trio.Event()

    def follow(self, addresses: Iterable[str]) -> None:
        """Replace the set of hosts to ping.

        Raises:
            ValueError: an address is invalid.
        """
        watched = map(ip_address, islice(addresses, WATCHED_MAX))
        self._misses = {address: self._misses.get(address, 0) for address in watched}
        self._named.set()

    async def run(self) -> None:
        """Send pings and heartbeats until cancelled."""
        while True:
            while not self._misses:
                self._named = trio.Event()
                await self._named.wait()
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._beat)
                for address in self._misses:
                    nursery.start_soon(self._ping, address)
                await trio.sleep(HEARTBEAT_S)

    async def _beat(self) -> None:
        lost = [
            str(address) for address, misses in self._misses.items() if misses >= MISSED_PINGS_MAX
        ]
        with suppress(Failure), trio.move_on_after(3 * HEARTBEAT_S):  # the next one may arrive
            await self._call({"beat": {"unreachable": lost}})

    async def _ping(self, address: IPv4Address | IPv6Address) -> None:
        family, protocol, echo = ECHOES[address.version]
        misses = self._misses.get(address, 0) + 1
        with suppress(OSError), trio.move_on_after(HEARTBEAT_S):  # a missing route counts as a miss
            with trio.socket.socket(family, trio.socket.SOCK_RAW, protocol) as sock:
                await sock.connect((str(address), 0))
                await sock.send(echo)
                while ip_address((await sock.recvfrom(1))[1][0]) != address:
                    pass  # this packet arrived before the socket was connected
                misses = 0
        if address in self._misses:
            self._misses[address] = misses
