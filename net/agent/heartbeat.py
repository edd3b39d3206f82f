"""Tells control every second that this host lives, and which of some others do not.

An agent's silence is no reason to move its routers: they go on without it. So hosts ping each
other, which kernels answer. A cloud of one host has nobody to watch, and sends nothing.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address
from itertools import islice

import trio

from atoll.agent.liveness import HEARTBEAT_S, MISSED_PINGS_MAX
from atoll.failures import Failure
from net.agent.metadata_proxy import Ask

WATCHED_MAX = 16

ECHOES = {
    4: (trio.socket.AF_INET, trio.socket.IPPROTO_ICMP, b"\x08\0\xf7\xff\0\0\0\0"),
    6: (trio.socket.AF_INET6, trio.socket.IPPROTO_ICMPV6, b"\x80\0\0\0\0\0\0\0"),
}
"""Version of IP → family, protocol and message of a ping."""


class Watch:
    """Watches the hosts that control names."""

    def __init__(self, call: Ask) -> None:
        """Watch nobody yet."""
        self._call = call
        self._misses: dict[IPv4Address | IPv6Address, int] = {}
        self._named = trio.Event()

    def follow(self, addresses: Iterable[str]) -> None:
        """Watch these from now on.

        Raises:
            ValueError: one is no address.
        """
        watched = map(ip_address, islice(addresses, WATCHED_MAX))
        self._misses = {address: self._misses.get(address, 0) for address in watched}
        self._named.set()

    async def run(self) -> None:
        """Watch for ever. On cancel: nothing happens."""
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
        with suppress(OSError), trio.move_on_after(HEARTBEAT_S):  # no route is no answer
            with trio.socket.socket(family, trio.socket.SOCK_RAW, protocol) as sock:
                await sock.connect((str(address), 0))
                await sock.send(echo)
                while ip_address((await sock.recvfrom(1))[1][0]) != address:
                    pass  # it came before the socket was connected
                misses = 0
        if address in self._misses:
            self._misses[address] = misses
