"""Host names: each of their addresses counts, whatever its kind and its place."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
import trio

from atoll.world import real_world

HOST = "store.example.org"
_LOOPBACKS = {socket.AF_INET: "127.0.0.1", socket.AF_INET6: "::1"}


class Names(trio.abc.HostnameResolver):
    """Knows one host, and the ports that its addresses are asked at."""

    def __init__(self, *addresses: tuple[socket.AddressFamily, int]) -> None:
        self._addresses = addresses

    async def getaddrinfo(self, host: object, *_: object) -> list[tuple[object, ...]]:  # type: ignore[override]
        if host != HOST.encode():
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [
            (family, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", (_LOOPBACKS[family], port))
            for family, port in self._addresses
        ]

    async def getnameinfo(self, *_: object) -> tuple[str, str]:
        raise NotImplementedError


@contextmanager
def server(family: socket.AddressFamily = socket.AF_INET) -> Iterator[tuple[socket.socket, int]]:
    with socket.create_server((_LOOPBACKS[family], 0), family=family) as listener:
        yield listener, listener.getsockname()[1]


@contextmanager
def silent_port() -> Iterator[int]:
    """Yield a port where connections neither come about nor are refused."""
    with socket.create_server(("127.0.0.1", 0), backlog=0) as listener:
        address = listener.getsockname()
        with socket.create_connection(address):  # takes the only place to wait in
            yield address[1]


def closed_port() -> int:
    with server() as (_, port):
        return port


async def connect_to(*addresses: tuple[socket.AddressFamily, int]) -> None:
    trio.socket.set_custom_hostname_resolver(Names(*addresses))
    with trio.fail_after(10):
        stream = await real_world().network.connect(f"{HOST}:80")
        await stream.aclose()


async def test_a_host_may_have_an_ipv6_address_only() -> None:
    with server(socket.AF_INET6) as (_, port):
        await connect_to((socket.AF_INET6, port))


async def test_an_address_that_refuses_is_passed_over() -> None:
    with server() as (_, port):
        await connect_to((socket.AF_INET, closed_port()), (socket.AF_INET, port))


async def test_an_address_that_does_not_answer_is_passed_over() -> None:
    with silent_port() as silent, server() as (_, port):
        await connect_to((socket.AF_INET, silent), (socket.AF_INET, port))


async def test_a_literal_ipv6_address_is_one() -> None:
    with server(socket.AF_INET6) as (_, port):
        stream = await real_world().network.connect(f"[::1]:{port}")
        await stream.aclose()


async def test_what_went_wrong_is_told() -> None:
    with pytest.raises(ConnectionError, match=r"^Connection refused$"):
        await connect_to((socket.AF_INET, closed_port()), (socket.AF_INET, closed_port()))
    with pytest.raises(ConnectionError, match="Name or service not known"):
        await real_world().network.connect("nowhere.example.org:80")
