"""The health checks that HAProxy lacks: PING and UDP-CONNECT.

A probe is sent in one poll and evaluated in a later one, so nothing waits. Only the arrival of a
reply counts: the agent is root, and parses nothing that a guest has written.
"""

from __future__ import annotations

import socket
from collections.abc import Iterable
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from net.agent.heartbeat import ECHOES
from net.agent.netns import inside
from net.protocol.load_balancers import Member, Monitor

PROBES_MAX = 256
"""The most probes in flight; further ones wait for a later poll."""
NEIGHBOUR_S = 3.5
"""How long the kernel takes to report that ARP or NDP found no host at an address."""

_RECEIVE_ERRORS = {4: (socket.IPPROTO_IP, 11), 6: (socket.IPPROTO_IPV6, 25)}


class Target(NamedTuple):
    """A member to check, with its balancer's namespace and its health monitor."""

    namespace: str
    member: Member
    monitor: Monitor


@dataclass(slots=True)
class Health:
    """A member's health. As in HAProxy, the first probe alone sets the initial state."""

    is_up: bool | None = None
    contrary: int = 0
    sent_s: float = float("-inf")

    def record(self, monitor: Monitor, *, has_passed: bool) -> None:
        """Record the result of a probe."""
        self.contrary = 0 if has_passed == self.is_up else self.contrary + 1
        if self.is_up is None or self.contrary >= (monitor.rise if has_passed else monitor.fall):
            self.is_up, self.contrary = has_passed, 0


class Prober:
    """Runs the health checks of load balancer members."""

    def __init__(self) -> None:
        self._health: dict[str, Health] = {}
        self._probes: dict[str, socket.socket] = {}

    def poll(self, targets: Iterable[Target], now_s: float) -> set[str]:
        """Evaluate finished probes and send due ones; return the ids of members that are down."""
        by_member = {one.member.id: one for one in targets}
        self._health = {id_: self._health.get(id_) or Health() for id_ in by_member}
        for id_, sock in tuple(self._probes.items()):
            if id_ in by_member:
                health, monitor = self._health[id_], by_member[id_].monitor
                if (has_passed := _outcome(sock, monitor, now_s - health.sent_s)) is None:
                    continue
                health.record(monitor, has_passed=has_passed)
            self._probes.pop(id_).close()
        for id_, health in sorted(self._health.items(), key=lambda one: one[1].sent_s):
            namespace, member, monitor = by_member[id_]
            is_due = id_ not in self._probes and now_s - health.sent_s >= monitor.delay_s
            if is_due and len(self._probes) < PROBES_MAX:
                health.sent_s = now_s
                try:
                    self._probes[id_] = inside(namespace, partial(_send, member, monitor))
                except OSError:  # there is no route, or the router's rules forbid it
                    health.record(monitor, has_passed=False)
        return {id_ for id_, health in self._health.items() if health.is_up is False}

    def close(self) -> None:
        """Abandon the probes in flight."""
        self.poll((), 0)


def _send(member: Member, monitor: Monitor) -> socket.socket:
    address, is_ping = member.monitor_address or member.address, monitor.kind == "PING"
    family, icmp, echo = ECHOES[address.version]
    sock = socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK, icmp if is_ping else 0)
    try:
        sock.setsockopt(*_RECEIVE_ERRORS[address.version], 1)
        sock.connect((str(address), member.monitor_port or member.port))
        sock.send(echo if is_ping else b"\0")
    except OSError:
        sock.close()
        raise
    return sock


def _outcome(sock: socket.socket, monitor: Monitor, waited_s: float) -> bool | None:
    """Return whether a probe passed, or None while it is pending. A UDP probe passes on timeout."""
    try:
        sock.recv(1)
    except BlockingIOError:
        if monitor.kind == "PING":
            return False if waited_s >= monitor.timeout_s else None
        return True if waited_s >= max(monitor.timeout_s, NEIGHBOUR_S) else None
    except OSError:
        return False
    return True
