"""A store with one bucket, and loads on its objects."""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from benchmarks.cloud import Cloud
from benchmarks.peers.client import UNTIL_DONE_S, Answered, Client
from benchmarks.peers.contest import filled

CONNECTIONS = 32


@contextmanager
def new_store(data: Path, *flags: str) -> Iterator[tuple[Cloud, Client]]:
    """Run a store with an empty bucket; the client keeps its files beside the data folder."""
    with Cloud(data, flags) as cloud:
        yield cloud, filled(cloud.signer(), data.parent, cloud.processes(), sizes=())


def names(prefix: object, count: int) -> list[str]:
    """Return names of objects."""
    return [f"{prefix}-{number}" for number in range(count)]


def load(
    client: Client,
    method: str,
    objects: Sequence[str],
    size_bytes: int = 0,
    duration_s: float = UNTIL_DONE_S,
) -> Answered:
    """Send a request for each object, in random order."""
    heads = client.sign(method, random.sample(objects, len(objects)), size_bytes)
    return client.send(heads, CONNECTIONS, size_bytes, duration_s)
