"""The values of a reachability check: the packet, the obstacle that stops it, and the remedy."""

from __future__ import annotations

from dataclasses import dataclass, replace

from atoll.json_types import Json
from net.model.rows import ResourceRow
from net.protocol.networks import ICMP, ICMP6, TCP, UDP
from net.protocol.values import Address

CLIENT_PORTS = (32_768, 60_999)
"""Linux's default range of ephemeral ports."""


@dataclass(frozen=True, slots=True)
class Packet:
    """The first packet of a connection, or the reply to it.

    Attributes:
        protocol: "tcp", "udp", or "icmp" for a ping.
        port: the server's port, also in a reply.
    """

    source: Address
    target: Address
    protocol: str
    port: int | None
    is_reply: bool = False

    @property
    def protocol_number(self) -> int:
        """The IP protocol number."""
        ping = ICMP if self.target.version == 4 else ICMP6
        return {"tcp": TCP, "udp": UDP}.get(self.protocol, ping)

    def reply(self) -> Packet:
        """Return the reply to this packet."""
        return replace(self, source=self.target, target=self.source, is_reply=True)

    def numbers(self) -> tuple[int, ...]:
        """Return the values that rules must match: the possible destination ports, or ICMP type."""
        if self.port is None:
            return ({4: (8, 0), 6: (128, 129)}[self.target.version][self.is_reply],)
        return CLIENT_PORTS if self.is_reply else (self.port,)

    def __str__(self) -> str:
        what = "ping" if self.port is None else f"{self.protocol.upper()} port {self.port}"
        return f"{'the reply' if self.is_reply else what} from {self.source} to {self.target}"


@dataclass(frozen=True, slots=True)
class Remedy:
    """A change that removes an obstacle.

    Attributes:
        command: a shell command that applies it. It contains ids and addresses, never user text.
        request: `method`, `path` and `body` of the equivalent Neutron request, if there is one.
    """

    description: str
    command: str | None = None
    request: Json | None = None


@dataclass(eq=False)
class Obstacle(Exception):
    """Raised where a packet is stopped.

    Attributes:
        kind: a machine-readable cause, such as "no_route".
        type: the resource type of `row`.
        row: the resource that stops the packet.
        predicate: completes a sentence about that resource, such as "is disabled".
    """

    kind: str
    type: str
    row: ResourceRow
    predicate: str
    remedy: Remedy | None = None
