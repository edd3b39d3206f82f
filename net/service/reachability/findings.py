"""A packet, what stops it, and what would help."""

from __future__ import annotations

from dataclasses import dataclass, replace

from atoll.json_types import Json
from net.model.rows import ResourceRow
from net.protocol.networks import ICMP, ICMP6, TCP, UDP
from net.protocol.values import Address

CLIENT_PORTS = (32_768, 60_999)
"""The lowest and highest port that Linux gives a client."""


@dataclass(frozen=True, slots=True)
class Packet:
    """The first packet of a connection, or the reply to it.

    Attributes:
        protocol: "tcp", "udp", or "icmp" for a ping.
        port: of the server, in both directions.
    """

    source: Address
    target: Address
    protocol: str
    port: int | None
    is_reply: bool = False

    @property
    def protocol_number(self) -> int:
        """Its protocol, as IP has it."""
        ping = ICMP if self.target.version == 4 else ICMP6
        return {"tcp": TCP, "udp": UDP}.get(self.protocol, ping)

    def reply(self) -> Packet:
        """Return the answer to this one."""
        return replace(self, source=self.target, target=self.source, is_reply=True)

    def numbers(self) -> tuple[int, ...]:
        """Return what rules compare: the ends of the range of its target's port, or ICMP's type."""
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
        command: that makes it; it has ids and addresses, never a user's text.
        request: `method`, `path` and `body` for this API; None where the change is not in it.
    """

    description: str
    command: str | None = None
    request: Json | None = None


@dataclass(eq=False)
class Obstacle(Exception):
    """What stops a packet.

    Attributes:
        kind: of the obstacle, for programs.
        type: of the resource where it is.
        row: that resource.
        predicate: what is said of it, such as "is disabled".
    """

    kind: str
    type: str
    row: ResourceRow
    predicate: str
    remedy: Remedy | None = None
