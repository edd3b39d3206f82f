"""Load balancers on a real kernel: HAProxy in a router's namespace, with guests behind it."""

import http.client
import select
import socket
import ssl
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, closing
from dataclasses import replace
from ipaddress import IPv4Interface, IPv4Network, ip_address, ip_interface
from itertools import count
from typing import get_args

import pytest
import trustme

from net.agent.kernel.programs import run
from net.agent.monitor import Observer
from net.protocol.host_names import run_folder
from net.protocol.load_balancers import (
    Balancer,
    Condition,
    Header,
    Listener,
    Member,
    Monitor,
    Policy,
    Pool,
    Tls,
)
from net.protocol.networks import Document, Floating, Forwarding, Router
from tests.net.documents import (
    LAN_RANGE,
    OPEN,
    OUTSIDE,
    changed,
    document,
    guest_port,
    id_,
    inner_leg,
    lan,
    routed,
    router_port,
)
from tests.net.lab import Lab, ip, lab
from tests.net.traffic import (
    DEADLINE_S,
    SILENCE_S,
    caller,
    carries,
    connection,
    is_stopped,
    opened,
    web_server,
)

pytestmark = [pytest.mark.slow, pytest.mark.sandbox]

PORTS = guest_port(11, OPEN), guest_port(12, OPEN)
ONE, TWO = (f"guest-{port.id[:8]}" for port in PORTS)
NETWORK, ROUTER, EXTERNAL = routed(PORTS[0])
MEMBERS = tuple(Member(id=port.id, address=port.addresses[0], port=80) for port in PORTS)
POOL = Pool(id=id_(71), protocol="HTTP", members=MEMBERS)
LISTENER = Listener(id=id_(72), protocol="HTTP", port=80, pool=POOL.id)
BALANCER, FLOATING = id_(70), str(OUTSIDE[70])


@pytest.fixture
def wire() -> Iterator[Lab]:
    with lab() as made:
        made.reconcile(changed(NETWORK, ports=(*NETWORK.thing.ports, PORTS[1])), ROUTER, EXTERNAL)
        for port in PORTS:
            made.leased(port)
        with web_server(ONE, "one"):
            yield made


def balanced(listener: Listener, *pools: Pool) -> Document:
    """Return the router, with a balancer behind a floating address."""
    balancer = Balancer(id=BALANCER, address=LAN_RANGE[70], listeners=(listener,), pools=pools)
    floating = Floating(outside=OUTSIDE[70], inside=balancer.address)
    return changed(ROUTER, balancers=(balancer,), floating=(floating,))


def get(path: str = "/", **headers: str) -> str:
    """Return who answers; if it is the balancer, its status and where it leads."""
    with closing(http.client.HTTPConnection(FLOATING, timeout=DEADLINE_S)) as client:
        client.request("GET", path, headers=headers)
        answer = client.getresponse()
        if answer.status == 200:
            return answer.read().decode().split()[0]
        return f"{answer.status} {answer.getheader('location', '')}".strip()


def reconcile(wire: Lab, document: Document) -> None:
    """Have a balancer changed, and wait until its last process has ended."""
    wire.reconcile(document)
    assert wire.comes(lambda: run("busybox", "ps", "-o", "args").count("haproxy -D") == 1)


def test_members_share_the_load_while_they_are_healthy(wire: Lab) -> None:
    monitor = Monitor(kind="HTTP", delay_s=1, rise=1, fall=1, path="/up?a=b #c", domain="a.test")
    pool = replace(POOL, monitor=monitor, members=(replace(MEMBERS[0], weight=3), MEMBERS[1]))

    def told() -> dict:
        return Observer(wire.host).poll(0)["balancers"][BALANCER]

    with web_server(TWO, "two"):
        reconcile(wire, balanced(LISTENER, replace(pool, monitor=None)))
        assert Counter(get() for _ in range(8)) == {"one": 6, "two": 2}
    reconcile(wire, balanced(LISTENER, pool))
    assert wire.comes(lambda: told()["members"] == {id_(11): "ONLINE", id_(12): "ERROR"})
    assert {get() for _ in range(4)} == {"one"}
    reconcile(wire, balanced(LISTENER, POOL))
    assert told()["listeners"][LISTENER.id]["total_connections"] == 12
    assert set(told()["members"].values()) == {"NO_MONITOR"}


@pytest.mark.long
def test_the_first_policy_that_fits_counts_and_text_stays_text(wire: Lab) -> None:
    odd = "-f \"$HOME\" 'a' #b \\ } || { always_true"
    second = Pool(id=id_(73), members=MEMBERS[1:])

    def when(kind: str, comparison: str, value: str, **more: object) -> tuple[Condition]:
        return (Condition(kind=kind, comparison=comparison, value=value, **more),)

    stranger = when("COOKIE", "CONTAINS", "yes", key="in", is_inverted=True)
    policies = (
        Policy(
            action="REDIRECT_TO_POOL", pool=second.id, conditions=when("PATH", "REGEX", r"^/v\d/")
        ),
        Policy(action="REJECT", conditions=when("FILE_TYPE", "EQUAL_TO", "exe") + stranger),
        Policy(action="REJECT"),
        Policy(
            action="REDIRECT_TO_URL",
            url="https://a.test/%20%[env(PATH)]#x",
            conditions=when("HEADER", "EQUAL_TO", odd, key="Odd"),
        ),
        Policy(
            action="REDIRECT_PREFIX",
            url="https://b.test",
            status=308,
            conditions=when("HOST_NAME", "ENDS_WITH", ".old"),
        ),
    )
    reconcile(
        wire,
        balanced(replace(LISTENER, policies=policies), replace(POOL, members=MEMBERS[:1]), second),
    )
    with web_server(TWO, "two"):
        assert [get(path) for path in ("/exe", "/v1/a.exe", "/a.b.exe")] == ["one", "two", "403"]
    assert get("/a.exe", Cookie="in=yes") == "one"
    assert get(Odd=odd) == "302 https://a.test/%20%[env(PATH)]#x"
    assert get("/x", Host="www.OLD:80") == "308 https://b.test/x"
    broken = Policy(action="REJECT", conditions=when("PATH", "REGEX", "("))
    report = wire.attempt(
        replace(balanced(replace(LISTENER, policies=(broken,)), POOL), revision=2)
    )
    assert (list(report.problems), report.done[ROUTER.id]) == ([BALANCER], 2)
    assert "regex" in report.problems[BALANCER]
    assert get("/a.exe") == "403", "it goes on as it was"


@pytest.mark.long
def test_clients_stay_with_their_member(wire: Lab) -> None:
    with web_server(TWO, "two"):
        for kind, cookie in (
            ("HTTP_COOKIE", f"SRV={id_(12)}"),
            ("APP_COOKIE", "app=two"),
            ("SOURCE_IP", ""),
        ):
            wire.reconcile(ROUTER)
            reconcile(wire, balanced(LISTENER, replace(POOL, persistence=kind, cookie="app")))
            assert len({get(), get()}) == (2 if cookie else 1)
            assert len({get(Cookie=cookie) for _ in range(4)}) == 1


def test_tls_ends_at_the_balancer_by_name(wire: Lab) -> None:
    authority, names = trustme.CA(), ("a.test", "b.test")
    pems = (authority.issue_cert(name).private_key_and_cert_chain_pem for name in names)
    listener = replace(
        LISTENER,
        protocol="TERMINATED_HTTPS",
        certificates=tuple(pem.bytes().decode() for pem in pems),
        headers=("X-Forwarded-For", "X-Forwarded-Port", "X-Forwarded-Proto"),
    )
    reconcile(wire, balanced(listener, POOL))
    authority.configure_trust(context := ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
    for name in names:
        plain = socket.create_connection((FLOATING, 80), DEADLINE_S)
        with context.wrap_socket(plain, server_hostname=name) as sock, sock.makefile() as file:
            sock.sendall(b"GET / HTTP/1.0\r\n\r\n")
            lines = set(file.read().splitlines())
        assert {"x-forwarded-for: 172.30.0.1", "x-forwarded-proto: https"} <= lines
    files = [path for path in run_folder(wire.cloud).rglob("*") if path.is_file()]
    assert {path.stat().st_mode & 0o77 for path in files if "PRIVATE" in path.read_text()} == {0}


@pytest.mark.long
def test_connections_outlive_a_change_but_not_their_balancer(wire: Lab) -> None:
    listener, pool = replace(LISTENER, protocol="TCP"), Pool(id=POOL.id, members=MEMBERS[1:])
    reconcile(wire, balanced(listener, pool))
    ip("", "route add 10.0.0.70 via 172.30.0.10")
    assert is_stopped("", TWO, "10.0.0.70"), "from outside, only by the floating address"
    with connection(ONE, TWO, "10.0.0.70") as ends:
        wire.begin_again()
        narrow = replace(listener, allowed=(IPv4Network("10.0.0.0/8"),), connections_max=9)
        wire.reconcile(balanced(narrow, pool))
        assert carries(*ends)
        assert is_stopped("", TWO, FLOATING)
        wire.reconcile(balanced(replace(listener, is_closed=True), pool))
        assert not carries(*ends, SILENCE_S)
        wire.reconcile(ROUTER)
        assert "haproxy -D" not in run("busybox", "ps", "-o", "args")


def test_a_member_is_no_way_into_the_host(wire: Lab) -> None:
    pool = replace(POOL, members=(replace(MEMBERS[0], address=OUTSIDE[1]),))
    reconcile(wire, balanced(replace(LISTENER, connect_timeout_ms=50), pool))
    run("nft", "flush", "ruleset")
    with web_server("", "host"):
        assert get() == "503"


@pytest.mark.long
def test_haproxy_takes_every_kind_of_pool_and_none(wire: Lab) -> None:
    member = replace(MEMBERS[0], is_backup=True, monitor_address=LAN_RANGE[12], monitor_port=81)
    for protocol, algorithm, kind in (
        ("PROXY", "SOURCE_IP", "TCP"),
        ("PROXYV2", "LEAST_CONNECTIONS", "TLS-HELLO"),
        ("HTTPS", "ROUND_ROBIN", "HTTPS"),
    ):
        monitor = Monitor(kind=kind, codes="200-204", http_version="1.1")
        pool = Pool(
            id=POOL.id,
            protocol=protocol,
            algorithm=algorithm,
            members=(member,),
            monitor=monitor,
            uses_tls=True,
        )
        wire.reconcile(balanced(replace(LISTENER, protocol="HTTPS", inspect_timeout_ms=5), pool))
    wire.reconcile(balanced(LISTENER))
    wire.reconcile(changed(ROUTER, balancers=(Balancer(id=BALANCER, address=LAN_RANGE[70]),)))


@pytest.mark.long
def test_a_balancer_needs_no_router_of_the_users(wire: Lab) -> None:
    """Control gives it one whose only address is the virtual IP."""
    leg = replace(inner_leg(70), addresses=(IPv4Interface("10.0.0.70/24"),))
    balancers = balanced(
        replace(LISTENER, protocol="TCP"), replace(POOL, members=MEMBERS[1:])
    ).thing.balancers
    wire.reconcile(
        document(1, lan(*PORTS, router_port(leg, 70))),
        document(5, None),
        document(70, Router(legs=(leg,), balancers=balancers)),
    )
    assert caller(ONE, TWO, "10.0.0.70") == "10.0.0.70"
    wire.reconcile(document(70, Router(legs=(leg,))))  # the two steps of a failover
    assert "haproxy -D" not in run("busybox", "ps", "-o", "args")
    wire.reconcile(document(70, Router(legs=(leg,), balancers=balancers)))
    assert caller(ONE, TWO, "10.0.0.70") == "10.0.0.70"


def test_both_ends_of_tls_check_each_other(wire: Lab) -> None:
    """The pool of one listener leads to another, which asks for the pool's certificate."""
    ours, theirs = trustme.CA(), trustme.CA()
    good, bad = (
        (one.issue_cert("a.test").private_key_and_cert_chain_pem.bytes().decode(),)
        for one in (ours, theirs)
    )
    tls = Tls(authority=ours.cert_pem.bytes().decode(), versions=("TLSv1.2",), ciphers="AES256")
    back = replace(
        LISTENER,
        id=id_(74),
        protocol="TERMINATED_HTTPS",
        port=443,
        tls=tls,
        certificates=good,
        headers=get_args(Header),
    )
    inner = Member(id=id_(75), address=LAN_RANGE[70], port=443)
    pool = Pool(id=id_(73), members=(inner,), uses_tls=True, tls=tls, certificates=good)
    front = replace(LISTENER, pool=pool.id)
    for listener, client, works in (
        (back, pool, True),
        (replace(back, certificates=bad), pool, False),
        (back, replace(pool, certificates=bad), False),
        (back, replace(pool, tls=replace(tls, versions=("TLSv1.3",))), False),
        (back, replace(pool, tls=replace(tls, ciphers="AES128")), False),
    ):
        router = balanced(front, client, replace(POOL, members=MEMBERS[:1]))
        first = front if works else replace(front, connect_timeout_ms=100)  # it is tried 4 times
        both = replace(router.thing.balancers[0], listeners=(first, listener))
        reconcile(wire, changed(router, balancers=(both,)))
        assert get() == ("one" if works else "503")


UDP_POOL, UDP = replace(POOL, protocol="UDP"), replace(LISTENER, protocol="UDP", port=53)


class Datagrams(ExitStack):
    """A server of UDP in each guest, and clients that keep their ports."""

    def __init__(self) -> None:
        super().__init__()
        self._ports = count(20_000)
        self.servers = {self.client(one, "::", 80): one for one in (ONE, TWO)}

    def client(self, namespace: str = "", address: str = "", port: int = 0) -> socket.socket:
        return self.enter_context(
            opened(namespace, socket.SOCK_DGRAM, address, port or next(self._ports))
        )

    def ask(
        self,
        client: socket.socket | None = None,
        to: tuple[str, int] = (FLOATING, 53),
        within_s: float = DEADLINE_S,
    ) -> str | None:
        """Return who answers; it must seem to be whom the client has asked."""
        (client := client or self.client()).sendto(b"hello", to)
        while ready := select.select(list(self.servers), [], [], within_s)[0]:
            data, sender = ready[0].recvfrom(9)
            if data == b"hello":
                ready[0].sendto(b"hi", sender)
                assert client.recvfrom(9)[1][:2] == to
                return self.servers[ready[0]]
        return None


def test_udp_is_balanced_by_the_kernel(wire: Lab) -> None:
    heavy = replace(
        UDP_POOL, members=(replace(MEMBERS[0], weight=256), replace(MEMBERS[1], weight=4))
    )
    way = Forwarding(
        protocol=17,
        outside=OUTSIDE[71],
        outside_ports=(1050, 1059),
        inside=LAN_RANGE[70],
        inside_ports=(50, 59),
    )
    with Datagrams() as udp:
        wire.reconcile(changed(balanced(UDP, heavy), forwardings=(way,)))
        assert Counter(udp.ask() for _ in range(260)) == {ONE: 256, TWO: 4}
        assert udp.ask(to=(str(way.outside), 1053))
        assert udp.ask(udp.client(ONE), ("10.0.0.70", 53)) == ONE
        ip("", "route add 10.0.0.70 via 172.30.0.10")
        assert not udp.ask(to=("10.0.0.70", 53), within_s=SILENCE_S)
        wire.reconcile(balanced(UDP, replace(UDP_POOL, algorithm="SOURCE_IP")))
        assert len({udp.ask() for _ in range(4)}) == 1
        told = Observer(wire.host).poll(0)["balancers"][BALANCER]["listeners"][UDP.id]
        assert told == {"total_connections": 266, "bytes_in": 266 * 33, "bytes_out": 266 * 30}
        wire.reconcile(
            balanced(replace(UDP, connections_max=1), replace(UDP_POOL, members=MEMBERS[:1]))
        )
        assert udp.ask(client := udp.client()) == ONE
        assert not udp.ask(within_s=SILENCE_S)
        drained = replace(UDP_POOL, members=(replace(MEMBERS[0], weight=0), MEMBERS[1]))
        wire.reconcile(balanced(UDP, drained))
        assert (udp.ask(client), udp.ask()) == (ONE, TWO)
        wire.reconcile(balanced(replace(UDP, allowed=(LAN_RANGE,)), drained))
        assert not udp.ask(client, within_s=SILENCE_S)


@pytest.mark.long
def test_udp_clients_go_to_the_member_with_the_fewest_flows(wire: Lab) -> None:
    least = replace(UDP_POOL, algorithm="LEAST_CONNECTIONS")
    with Datagrams() as udp:
        wire.reconcile(balanced(UDP, replace(least, members=MEMBERS[:1])))
        assert {udp.ask() for _ in range(6)} == {ONE}
        wire.reconcile(balanced(UDP, least))
        Observer(wire.host).poll(0)
        assert not wire.host.drift()
        assert [udp.ask() for _ in range(10)] == [TWO] * 6 + [ONE, TWO] * 2


@pytest.mark.long
def test_udp_is_balanced_over_ipv6(wire: Lab) -> None:
    leg = replace(ROUTER.thing.legs[0], addresses=(ip_interface("fd00::1/64"),))
    pool = replace(UDP_POOL, members=(replace(MEMBERS[1], address=ip_address("fd00::12")),))
    balancer = Balancer(
        id=BALANCER, address=ip_address("fd00::70"), listeners=(UDP,), pools=(pool,)
    )
    ports = (replace(one, is_guarded=False) for one in PORTS)
    wire.reconcile(
        document(1, lan(*ports, router_port(leg, 5))),
        document(5, Router(legs=(leg,), balancers=(balancer,))),
    )
    for guest, last in ((ONE, 11), (TWO, 12)):
        ip(guest, f"address add fd00::{last}/64 dev eth0 nodad")
    with Datagrams() as udp:
        assert udp.ask(udp.client(ONE, "fd00::11"), ("fd00::70", 53)) == TWO


@pytest.mark.long
@pytest.mark.parametrize("kind", ["UDP-CONNECT", "HTTP", "PING"])
def test_clients_of_udp_leave_a_member_that_fails(wire: Lab, kind: str) -> None:
    broken = {"monitor_address": LAN_RANGE[99]} if kind == "PING" else {"monitor_port": 81}
    members = replace(MEMBERS[0], is_backup=True), replace(MEMBERS[1], **broken)
    pool = replace(UDP_POOL, members=members, monitor=Monitor(kind=kind, delay_s=1, rise=1))
    with Datagrams() as udp, closing(Observer(wire.host)) as observer:

        def is_told(state: str) -> bool:
            told = observer.poll(time.monotonic())["balancers"][BALANCER]["members"]
            return told == {id_(11): "ONLINE", id_(12): state}

        wire.reconcile(balanced(UDP, pool))
        assert udp.ask(client := udp.client()) == TWO
        wire.host.pending.clear()
        assert wire.comes(lambda: is_told("ERROR"))
        wire.host.reconcile(set(wire.host.pending))
        assert udp.ask(client) == ONE
        with web_server(TWO, "two"):
            wire.reconcile(balanced(UDP, replace(pool, members=(members[0], MEMBERS[1]))))
            assert wire.comes(lambda: is_told("ONLINE"))
            wire.host.reconcile(set(wire.host.pending))
            assert udp.ask() == TWO
