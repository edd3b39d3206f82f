"""Atoll beside MinIO, SeaweedFS and Swift: the same signed S3 requests, to each in turn.

Each runs on one node with one copy and uses all cores; `benchmarks/peers/stores.py` has the flags.
Reads are judged against the fastest peer, writes against the fastest that syncs before it answers,
as Atoll does. MinIO syncs a PUT but no DELETE, SeaweedFS neither, Swift both.
"""

from __future__ import annotations

import statistics
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.cloud import Cloud
from benchmarks.load import RefusedRequestError
from benchmarks.peers.client import BUCKET, Client
from benchmarks.peers.stores import START_DEADLINE_S, Peer, install
from benchmarks.peers.work import HUGE, SIZES, WORKS, Work
from benchmarks.report import Comparison, Row, ratio_row, value_row
from benchmarks.s3.wire import exchange
from benchmarks.signing import Signer

ATOLL = "Atoll"


def run(quick: bool) -> list[Row]:
    """Measure; quickly means one turn in the place of three."""
    peers = install()
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory()))
        cloud = Cloud(folder / "atoll", flags=())
        stack.callback(cloud.stop)
        rows = [
            value_row("start of the store alone, s", cloud.start(), at_most=1.5),
            value_row("its memory at rest, MiB", cloud.memory_mib(), at_most=150),
        ]
        clients = {ATOLL: filled(cloud.signer(), folder)}
        for number, peer in enumerate(peers):
            home = folder / str(number)
            home.mkdir()
            clients[peer.name] = filled(stack.enter_context(peer.run(home)), folder)
        for work in WORKS:
            rows += _compare(work, clients, peers, 1 if quick else 3)
    return rows


def filled(signer: Signer, folder: Path) -> Client:
    """Give a store that has just been started the objects that are read."""
    client = Client(signer, folder)
    _once_ready(lambda: exchange(signer.port, signer.head("PUT", f"/{BUCKET}")))
    for size in SIZES:
        heads = client.sign("PUT", size.stored_names(), size.size_bytes)
        _once_ready(partial(client.send, heads, 4, size.size_bytes))
    return client


def _once_ready(ask: Callable[[], object]) -> object:
    """Ask until it succeeds: some peers accept connections before they can store anything."""
    until_s = time.monotonic() + START_DEADLINE_S
    while time.monotonic() < until_s:
        with suppress(RefusedRequestError):
            return ask()
        time.sleep(0.2)
    return ask()


def _compare(
    work: Work, clients: Mapping[str, Client], peers: Sequence[Peer], turns: int
) -> Iterator[Row]:
    """Yield the row against the best peer that syncs, and one against a better that does not."""
    is_bulk = work.size.size_bytes >= HUGE.size_bytes
    scale, unit = (work.size.size_bytes / 1e6, "MB/s") if is_bulk else (1, "requests/s")
    rates = {name: [work.measure(client, 0) * scale] for name, client in clients.items()}
    ranked = sorted(peers, key=lambda peer: rates[peer.name], reverse=True)
    best = ranked[0].name
    fair = next(peer.name for peer in ranked if work.method not in peer.unsynced)
    rivals = list(dict.fromkeys((ATOLL, fair, best)))
    for turn in range(1, turns):
        rivals.reverse()
        for name in rivals:
            rates[name].append(work.measure(clients[name], turn) * scale)

    def against(name: str) -> Comparison:
        ratios = [ours / theirs for ours, theirs in zip(rates[ATOLL], rates[name], strict=True)]
        return Comparison(*map(statistics.median, (rates[ATOLL], rates[name], ratios)))

    title = f"{work.method} {work.size.name}, {work.connections} at once, {unit} against {fair}"
    yield ratio_row(title, against(fair), at_least=work.target)
    if best != fair:
        yield ratio_row(f"the same against {best}, which does not sync", against(best))
