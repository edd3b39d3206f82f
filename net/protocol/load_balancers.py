"""What control wants of a load balancer: a part of its router's document, in Octavia's terms.

Control leaves out what is switched off. Only here does a document hold free text of a user's; the
agent escapes every byte of it.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Annotated, Literal

from pydantic import Field

from net.protocol.values import Address, Amount, Domain, Id, PortNumber, Range, Strict

TEXT = r"^[^\x00-\x1f\x7f]{1,2048}$"
TOKEN = r"^[A-Za-z0-9_.-]{1,255}$"  # noqa: S105 - the name of a header or cookie

Text = Annotated[str, Field(pattern=TEXT)]
Token = Annotated[str, Field(pattern=TOKEN)]
Pem = Annotated[str, Field(max_length=65_536)]
CONNECTIONS_MAX = 20_000
"""Of a load balancer without a flavor."""
Connections = Annotated[int, Field(ge=1, le=1_000_000)]
Threads = Annotated[int, Field(ge=1, le=64)]
Seconds = Annotated[int, Field(ge=1, le=2_000_000)]
Ciphers = Annotated[str, Field(pattern=r"^[A-Za-z0-9_:+!.-]{1,2048}$")]
TlsVersion = Literal["TLSv1.2", "TLSv1.3"]
Alpn = Literal["http/1.0", "http/1.1", "h2"]
ListenerProtocol = Literal["TCP", "UDP", "HTTP", "HTTPS", "TERMINATED_HTTPS"]
PoolProtocol = Literal["TCP", "UDP", "HTTP", "HTTPS", "PROXY", "PROXYV2"]
MonitorKind = Literal["TCP", "HTTP", "HTTPS", "TLS-HELLO", "PING", "UDP-CONNECT"]
Header = Literal[
    "X-Forwarded-For",
    "X-Forwarded-Port",
    "X-Forwarded-Proto",
    "X-SSL-Client-Verify",
    "X-SSL-Client-Has-Cert",
    "X-SSL-Client-DN",
    "X-SSL-Client-CN",
    "X-SSL-Issuer",
    "X-SSL-Client-SHA1",
    "X-SSL-Client-Not-Before",
    "X-SSL-Client-Not-After",
]


@dataclass(frozen=True, slots=True, kw_only=True)
class Tls(Strict):
    """How a listener speaks TLS to clients, or a pool to members; what is empty has a default.

    Attributes:
        ciphers: for TLS 1.2, as OpenSSL names them.
        suites: for TLS 1.3.
        authority: certificates of those who vouch for the other side; without, it is not checked.
        revoked: their revocation lists.
        is_optional: whether a client may come without a certificate.
    """

    ciphers: Ciphers | None = None
    suites: Ciphers | None = None
    versions: tuple[TlsVersion, ...] = ()
    alpn: tuple[Alpn, ...] = ()
    authority: Pem | None = None
    revoked: Pem | None = None
    is_optional: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Member(Strict):
    """A server behind a balancer.

    Attributes:
        weight: its share of new connections.
        is_backup: whether it is used only while all others are down.
    """

    id: Id
    address: Address
    port: PortNumber
    weight: Annotated[int, Field(ge=0, le=256)] = 1
    is_backup: bool = False
    monitor_address: Address | None = None
    monitor_port: PortNumber | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Monitor(Strict):
    """A health check.

    Attributes:
        rise: successes in a row after which a member is up.
        fall: failures in a row after which it is down.
        codes: statuses of HTTP that are a success: `200`, `200,202` or `200-204`.
        domain: sent as `Host`.
    """

    kind: MonitorKind
    delay_s: Seconds = 5
    timeout_s: Seconds = 5
    rise: Annotated[int, Field(ge=1, le=10)] = 3
    fall: Annotated[int, Field(ge=1, le=10)] = 3
    method: Annotated[str, Field(pattern=r"^[A-Z]{3,7}$")] = "GET"
    path: Text = "/"
    codes: Annotated[str, Field(pattern=r"^[0-9]{3}(-[0-9]{3}|(,[0-9]{3}){0,20})$")] = "200"
    http_version: Literal["1.0", "1.1"] = "1.0"
    domain: Domain | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Pool(Strict):
    """Members that share the load.

    Attributes:
        persistence: what leads a client to the same member again.
        cookie: the application's, for `APP_COOKIE`.
        uses_tls: whether members are spoken to by TLS.
        certificates: at most one, with its chain and key, which members are shown.
    """

    id: Id
    protocol: PoolProtocol = "TCP"
    algorithm: Literal["ROUND_ROBIN", "LEAST_CONNECTIONS", "SOURCE_IP"] = "ROUND_ROBIN"
    members: Annotated[tuple[Member, ...], Field(max_length=5000)] = ()
    monitor: Monitor | None = None
    persistence: Literal["SOURCE_IP", "HTTP_COOKIE", "APP_COOKIE"] | None = None
    cookie: Token | None = None
    uses_tls: bool = False
    tls: Tls = field(default_factory=Tls)
    certificates: Annotated[tuple[Pem, ...], Field(max_length=1)] = field(default=(), repr=False)

    @property
    def is_probed(self) -> bool:
        """Whether the agent checks its members, as HAProxy has no such check."""
        return self.monitor is not None and self.monitor.kind in ("PING", "UDP-CONNECT")


@dataclass(frozen=True, slots=True, kw_only=True)
class Condition(Strict):
    """What a request must be like: an L7 rule.

    Attributes:
        key: name of the header or cookie.
    """

    kind: Literal["HOST_NAME", "PATH", "FILE_TYPE", "HEADER", "COOKIE"]
    comparison: Literal["EQUAL_TO", "STARTS_WITH", "ENDS_WITH", "CONTAINS", "REGEX"]
    value: Text
    key: Token | None = None
    is_inverted: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Policy(Strict):
    """What happens to requests that meet all conditions; without any, to none.

    Attributes:
        url: or prefix, to redirect to.
    """

    action: Literal["REJECT", "REDIRECT_TO_POOL", "REDIRECT_TO_URL", "REDIRECT_PREFIX"]
    conditions: Annotated[tuple[Condition, ...], Field(max_length=50)] = ()
    pool: Id | None = None
    url: Text | None = None
    status: Literal[301, 302, 303, 307, 308] = 302


@dataclass(frozen=True, slots=True, kw_only=True)
class Listener(Strict):
    """A port that a balancer listens at.

    Attributes:
        pool: gets what no policy takes.
        policies: the first that fits counts.
        certificates: each with its chain and key. The first is the default, others go by SNI.
        allowed: addresses of clients; none means all.
        is_closed: whether no client at all is allowed.
        headers: that are added to requests.
        hsts: the value of `Strict-Transport-Security` in answers.
    """

    id: Id
    protocol: ListenerProtocol
    port: PortNumber
    pool: Id | None = None
    policies: Annotated[tuple[Policy, ...], Field(max_length=1000)] = ()
    certificates: Annotated[tuple[Pem, ...], Field(max_length=25)] = field(default=(), repr=False)
    allowed: Annotated[tuple[Range, ...], Field(max_length=200_000)] = ()
    is_closed: bool = False
    headers: tuple[Header, ...] = ()
    connections_max: Amount | None = None
    client_timeout_ms: Amount = 50_000
    connect_timeout_ms: Amount = 5000
    member_timeout_ms: Amount = 50_000
    inspect_timeout_ms: Amount = 0
    tls: Tls = field(default_factory=Tls)
    hsts: Text | None = None

    def admits(self, client: Address) -> bool:
        """Return whether a client is allowed."""
        is_allowed = not self.allowed or any(client in one for one in self.allowed)
        return is_allowed and not self.is_closed


@dataclass(frozen=True, slots=True, kw_only=True)
class Balancer(Strict):
    """A load balancer.

    Attributes:
        address: its virtual IP, in a subnet that the router has an interface in.
    """

    id: Id
    address: Address
    listeners: Annotated[tuple[Listener, ...], Field(max_length=200)] = ()
    pools: Annotated[tuple[Pool, ...], Field(max_length=1000)] = ()
    threads: Threads = 1
    connections_max: Connections = CONNECTIONS_MAX

    @property
    def udp_listeners(self) -> list[Listener]:
        """Those that the kernel serves."""
        return [one for one in self.listeners if one.protocol == "UDP"]

    @property
    def tcp_listeners(self) -> list[Listener]:
        """Those that HAProxy serves."""
        return [one for one in self.listeners if one.protocol != "UDP"]

    def pool_of(self, listener: Listener) -> Pool:
        """Return a listener's default pool, or one without members."""
        return next((one for one in self.pools if one.id == listener.pool), Pool(id=listener.id))
