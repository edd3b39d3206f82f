"""Identity against Keystone 30, both on SQLite and on the same cores.

Both hash passwords with scrypt, at 16 MiB and five rounds. Keystone has one process per core, and
Atoll one in total. The storage workers' token check is measured in the benchmark's own process.
"""

from __future__ import annotations

import tempfile
import time
from functools import partial
from itertools import count
from pathlib import Path
from typing import NamedTuple

import trio

from atoll.config import load_config
from atoll.registry import load_registry
from atoll.world import real_world
from benchmarks.cloud import MemoryPeak
from benchmarks.identity_sites import USERS, Site, atoll, keystone
from benchmarks.report import Row, compare, ratio_row, value_row
from identity.bootstrap import secret_of
from identity.roster.file import RosterFile
from identity.roster.folder import IdentityFolder
from identity.roster.offline import RosterUsers
from identity.roster.tokens import Tokens

CONNECTIONS = 4
TOKENS = 2000
NUMBERS = count()


class Call(NamedTuple):
    """An operation that is measured.

    Attributes:
        name: in words.
        method: of HTTP.
        path: below the API's version.
        body: JSON, in which "@" is a new number each time; "login" for that of a person.
        at_least: how many times as many of ours there should be.
    """

    name: str
    method: str
    path: str
    body: str
    at_least: float


CALLS = (
    Call("validate a token", "GET", "/auth/tokens?nocatalog", "", 5),
    Call(f"list {USERS} users", "GET", "/users", "", 5),
    Call("create a project", "POST", "/projects", '{"project": {"name": "p@"}}', 5),
    Call("issue a token by password", "POST", "/auth/tokens", "login", 1),
)


def run(quick: bool) -> list[Row]:
    """Measure both."""
    duration_s, rounds = (2, 1) if quick else (3, 3)
    with tempfile.TemporaryDirectory(prefix="atoll-bench-") as name:
        folder = Path(name)
        with atoll(folder / "data") as ours, keystone(folder) as theirs:
            rows = [value_row("start of a new cloud with all services, s", ours.start_s, at_most=3)]
            for call in CALLS:
                measures = (partial(_per_s, site, call, duration_s) for site in (ours, theirs))
                found = compare(rounds, *measures)
                rows.append(ratio_row(f"{call.name}, per s", found, at_least=call.at_least))
            peak = MemoryPeak()
            peak.look(ours.server)
            memory_mib = peak.resident_bytes / 2**20
            rows.append(
                value_row("memory of control with all services, MiB", memory_mib, at_most=160)
            )
            rows += trio.run(_offline, folder / "data", ours.server.headers["X-Auth-Token"])
            return rows


def _per_s(site: Site, call: Call, duration_s: int) -> float:
    """Return how often an operation is done in a second."""
    body = site.login if call.body == "login" else call.body.replace("@", f"{next(NUMBERS)}-@")
    path = site.prefix + call.path
    return site.server.calls(call.method, path, CONNECTIONS, duration_s, body).requests_per_s


async def _offline(data: Path, token: str) -> list[Row]:
    """Judge tokens on the roster of a cloud, as its storage workers do."""
    world = real_world()
    tokens = Tokens(RosterFile(IdentityFolder(data).roster))
    claim = tokens.open(token)
    many = [tokens.seal(claim._replace(audit_ids=(f"{number:022}",))) for number in range(TOKENS)]
    config = load_config(None, sections=load_registry().CONFIG_SECTIONS)
    workers = RosterUsers(data, secret_of(data, world), config, world, tokens)

    async def identify_all() -> float:
        """Return the microseconds that each takes."""
        begin_s = time.thread_time()
        for one in many:
            if await workers.identify(one) is None:
                raise ValueError("a good token was refused")
        return (time.thread_time() - begin_s) / TOKENS * 1e6

    new_us, seen_us = await identify_all(), await identify_all()
    return [
        value_row("storage worker checks a new token, CPU us", new_us, at_most=40),
        value_row("the same with a cached token, CPU us", seen_us, at_most=2),
    ]
