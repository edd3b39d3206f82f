"""Scheduling among 10,000 simulated hosts: the whole transaction that places servers."""

from __future__ import annotations

import random
import statistics
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import asdict
from pathlib import Path

import trio
from sqlalchemy import insert, select

from atoll.sql import DatabaseSettings
from atoll.sql.engines import Engines
from atoll.sql.migration import upgrade
from atoll.sql.opening import open_engines
from atoll.sql.transaction import Caller
from atoll.world import real_world
from benchmarks.report import Row, value_row
from compute import model
from compute.clients.networks import PortRequest
from compute.service import flavors
from compute.service.sagas import create
from compute.service.servers import NewDisk, NewServer
from compute.service.transaction import Transaction
from tests.compute.simulated_driver import SimulatedDriver

HOSTS, CLIENTS, CONTESTED = 10_000, 32, 20
NOW_MS = 1_800_000_000_000
RANDOM = random.Random(0)


def run(quick: bool) -> list[Row]:
    """Measure one server, a hundred, and clients that fight for the last room of a small zone."""
    rounds = 3 if quick else 15
    with tempfile.TemporaryDirectory(prefix="atoll-bench-") as folder:
        engines = open_engines(model.SCHEMA, DatabaseSettings(), Path(folder), real_world())
        upgrade(engines, model.SCHEMA)
        _have_hosts(engines)
        one_s, many_s = (
            statistics.median(_create(engines, count) for _ in range(rounds)) for count in (1, 100)
        )
        with ThreadPoolExecutor(CLIENTS) as clients:
            list(clients.map(lambda _: _create(engines, 5, "small"), range(CLIENTS + 2)))
        overbooked = _overbooked(engines)
        engines.dispose()
    return [
        value_row(f"one server placed among {HOSTS:,} hosts, ms", one_s * 1000, at_most=20),
        value_row("100 servers placed in one request, s", many_s, at_most=0.5),
        value_row(f"hosts overbooked by {CLIENTS} parallel clients", overbooked, at_most=0),
    ]


@contextmanager
def _work(engines: Engines) -> Iterator[Transaction]:
    caller = Caller(project_id=RANDOM.randbytes(8).hex(), is_admin=True, quotas={"instances": 100})
    with engines.writer.begin() as connection:
        yield Transaction(connection=connection, random=RANDOM, now_ms=NOW_MS, caller=caller)


def _have_hosts(engines: Engines) -> None:
    facts = asdict(trio.run(SimulatedDriver().describe))
    rows = [
        {
            "name": f"host{number}",
            "zone": "small" if number < CONTESTED else "nova",
            "heard_ms": NOW_MS,
            "vcpus": 64,
            "memory_mib": 16_384 if number < CONTESTED else RANDOM.randrange(32_768, 262_144),
            "facts": facts,
        }
        for number in range(HOSTS)
    ]
    with _work(engines) as work:
        flavors.prepare(work)
        work.connection.execute(insert(model.hosts), rows)


def _create(engines: Engines, count: int, zone: str = "") -> float:
    """Return how long it takes to commit new servers with their hosts, in seconds."""
    began_s = time.perf_counter()
    with _work(engines) as work:
        attributes = {"name": "web", "flavor": flavors.copy_of(work, "2"), "hints": {"zone": zone}}
        create.create(
            work,
            NewServer(
                attributes=attributes, count=count, disks=[NewDisk()], interfaces=[PortRequest()]
            ),
        )
    return time.perf_counter() - began_s


def _overbooked(engines: Engines) -> int:
    with _work(engines) as work:
        taken: Counter[str] = Counter()
        for server in work.rows(select(model.servers)):
            taken[server["host"]] += server["flavor"]["memory_mib"]
        assert taken[""], "more was asked for than there is"
        return sum(
            taken[host["name"]] > host["memory_mib"] for host in work.rows(select(model.hosts))
        )
