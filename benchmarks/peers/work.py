"""What each store has to do, and by how much Atoll wants to be ahead."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from benchmarks.load import KIB, MIB
from benchmarks.peers.client import Answered, Client

DURATION_S = 1.0
READS_MAX = 40_000
DELETED_BYTES_MIN = 1024 * MIB
"""Loads that would fill the disk delete their objects. Freeing them slows down later rounds."""


class Size(NamedTuple):
    """A size of objects; how many are there to be read, and how many a turn writes at most."""

    name: str
    size_bytes: int
    stored: int
    written: int

    def stored_names(self) -> list[str]:
        """Return the names of those that are read."""
        return [f"stored-{self.size_bytes}-{number}" for number in range(self.stored)]


SIZES = SMALL, MEDIUM, LARGE, HUGE = (
    Size("4 KiB", 4 * KIB, 300, 5000),
    Size("64 KiB", 64 * KIB, 200, 3000),
    Size("1 MiB", MIB, 50, 600),
    Size("64 MiB", 64 * MIB, 2, 32),
)
FRESH = Size("64 MiB for the first time", 64 * MIB, 0, 32)
COLD = Size("64 KiB after eviction from memory", 64 * KIB, 0, 1000)
IN_PARTS = Size("1 GiB in parts", 1024 * MIB, 0, 1)


class Work(NamedTuple):
    """A row of the table; the target is a ratio to the best peer."""

    method: str
    size: Size
    connections: int
    target: float | None = None

    @property
    def title(self) -> str:
        """The start of the row's name."""
        clients = "1 client" if self.connections == 1 else f"{self.connections} clients"
        return (
            f"{self.method} {self.size.name}, {'one awscli' if self.size is IN_PARTS else clients}"
        )

    def measure(self, client: Client, turn: int) -> float:
        """Return the requests a second that a store answers."""
        return self.do(client, turn).per_s

    def do(
        self, client: Client, turn: int, under: Sequence[str] = (), duration_s: float = DURATION_S
    ) -> Answered:
        """Prepare, run the load that counts under a command such as a profiler, and tidy up."""
        if self.method in ("GET", "HEAD") and self.size.stored:
            heads = client.sign(self.method, self.size.stored_names())
            client.send(heads, self.connections)  # brings every object into its caches
            heads *= READS_MAX // len(heads)
            return client.send(heads, self.connections, duration_s=duration_s, under=under)
        size_bytes = self.size.size_bytes
        prefix = f"{self.method}-{size_bytes}-{self.connections}-{turn}"
        names = [f"{prefix}-{number}" for number in range(self.size.written)]
        if self.size is IN_PARTS:
            answered = client.copy(names[0], size_bytes, under)
        else:
            connections = 32 if self.method == "DELETE" or self.size is COLD else self.connections
            heads = client.sign("PUT", names, size_bytes)
            answered = client.send(heads, connections, size_bytes, duration_s, under)
        written = names[: answered.requests]
        if self.method == "DELETE":
            heads = client.sign("DELETE", written)
            return client.send(heads, self.connections, duration_s=duration_s, under=under)
        if self.size is COLD:
            client.evict()
        if self.method == "GET":
            answered = client.send(client.sign("GET", written), self.connections, under=under)
        if size_bytes * self.connections >= DELETED_BYTES_MIN:
            client.send(client.sign("DELETE", written), 8)
        return answered


def with_targets(works: Iterable[Work], *targets: Work) -> list[Work]:
    """Return loads, with the targets of those that are given again."""
    by_title = {work.title: work for work in targets}
    return [by_title.get(work.title, work) for work in works]


_REQUESTS = (
    ("HEAD", SMALL),
    *(("GET", size) for size in SIZES),
    ("PUT", SMALL),
    ("PUT", MEDIUM),
    ("DELETE", SMALL),
    ("PUT", LARGE),
    ("PUT", HUGE),
    ("GET", FRESH),
)
WORKS = with_targets(
    [
        Work("GET", COLD, 1),
        *(Work(method, size, clients) for method, size in _REQUESTS for clients in (1, 32)),
        Work("PUT", IN_PARTS, 10),
    ],
    Work("HEAD", SMALL, 1, 2),
    Work("HEAD", SMALL, 32, 3),
    Work("GET", SMALL, 32, 6),
    Work("GET", MEDIUM, 32, 3),
    Work("GET", LARGE, 1, 1.5),
    Work("GET", HUGE, 1, 1.5),
    Work("PUT", SMALL, 1, 1.1),
    Work("PUT", SMALL, 32, 2.5),
    Work("PUT", MEDIUM, 1, 1.1),
    Work("PUT", MEDIUM, 32, 1.8),
    Work("PUT", LARGE, 1, 1.3),
    Work("PUT", LARGE, 32, 1.1),
    Work("PUT", HUGE, 1, 1.5),
)
"""The loads of one node."""
