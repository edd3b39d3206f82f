"""Hosts that stand for a storage domain by a CNAME record."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any

import dns.flags
import dns.message
import dns.rrset
import pytest
import trio

from atoll.world.simulated import simulated_world
from storage.swift.hosts.cname import ABSENCE_S, Alias, CnameLookup, name_servers
from storage.swift.hosts.domains import STORAGE_HOST
from storage.swift.settings import SwiftSettings
from tests.storage.swift.swift_harness import swift_api

SETTINGS = SwiftSettings(storage_domains=("example.com",), cname_lookup_depth=2)
TARGET = "c.auth-test.example.com"
RECORDS = {
    "www.one.org": TARGET,
    "far.one.org": "www.one.org",
    "too.far.one.org": "far.one.org",
    "else.one.org": "www.other.net",
}


class Lookups:
    """Answers from a table, and counts."""

    def __init__(self) -> None:
        self.asked: list[str] = []

    async def __call__(self, name: str) -> Alias | None:
        self.asked.append(name)
        if name == "broken.one.org":
            return None
        return Alias(RECORDS.get(name, ""), ABSENCE_S)


async def found(application: CnameLookup, host: str) -> str | None:
    """Return the host that the application behind is told of."""
    scope: dict[str, Any] = {"type": "http", "headers": [(b"host", host.encode())]}
    await application(scope, None, None)  # type: ignore[arg-type]
    name = scope.get(STORAGE_HOST)
    return None if name is None else name.decode()


async def nothing(*_: object) -> None:
    await trio.lowlevel.checkpoint()


async def test_records_are_followed_and_remembered() -> None:
    world, lookups = simulated_world(0), Lookups()
    application = CnameLookup(nothing, SETTINGS, world.clock, lookups)
    for _ in range(2):
        assert await found(application, "www.one.org:8080") == TARGET
        assert await found(application, "FAR.one.org") == TARGET
        for host in ("too.far.one.org", "else.one.org", "none.one.org", TARGET):
            assert await found(application, host) is None
    assert len(lookups.asked) == len(set(lookups.asked))
    for host in ("localhost", "10.0.0.1", "[::1]", ""):
        assert await found(application, host) is None
    assert await found(application, "broken.one.org") is None
    assert await found(application, "broken.one.org") is None
    assert lookups.asked[-2:] == ["broken.one.org"] * 2


async def test_an_alias_serves_what_it_stands_for() -> None:
    async with swift_api(SETTINGS) as swift:
        tester = swift.clients["test:tester"]
        await tester("PUT", "c", x_container_read=".r:*")
        await tester("PUT", "c", "o", body=b"x")
        swift.app = CnameLookup(swift.app, SETTINGS, swift.memory.world.clock, Lookups())  # type: ignore[assignment]
        swift.anonymous.app = swift.app
        answer = await swift.anonymous.request("GET", "/o", host="www.one.org")
        assert (answer.status, answer.body) == (200, b"x")
        assert (await tester.request("GET", "/info")).json["cname_lookup"] == {"lookup_depth": 2}


async def test_the_other_door_leaves_aliases_to_this_one() -> None:
    async with swift_api(SETTINGS) as swift:
        scope = {"raw_path": b"/o", "headers": [(b"host", b"www.one.org")]}
        assert not swift.app.claims(scope)
        assert swift.app.claims({**scope, STORAGE_HOST: TARGET.encode()})


@pytest.fixture
async def server(nursery: trio.Nursery) -> AsyncIterator[str]:
    """A name server on this machine, by its address."""
    socket = trio.socket.socket(trio.socket.AF_INET, trio.socket.SOCK_DGRAM)
    await socket.bind(("127.0.0.1", 0))

    async def serve() -> None:
        while True:
            data, client = await socket.recvfrom(4096)
            query = dns.message.from_wire(data)
            answer = dns.message.make_response(query)
            name = query.question[0].name
            alias = RECORDS.get(name.to_text(omit_final_dot=True))
            if alias:
                answer.answer.append(dns.rrset.from_text(name, 30, "IN", "CNAME", f"{alias}."))
            await socket.sendto(answer.to_wire(), client)

    nursery.start_soon(serve)
    yield f"127.0.0.1:{socket.getsockname()[1]}"
    nursery.cancel_scope.cancel()
    socket.close()


async def test_name_servers_are_asked(server: str) -> None:
    lookup = name_servers(SwiftSettings(cname_name_servers=(server,)))
    assert await lookup("www.one.org") == Alias(TARGET, 30)
    assert await lookup("none.one.org") == Alias("", ABSENCE_S)
