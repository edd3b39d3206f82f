"""Atoll against MinIO, SeaweedFS and Swift, with the same signed S3 requests sent to each in turn.

Each runs as one node with one replica, on all cores; `benchmarks/peers/stores.py` has the flags.
Reads are compared with the fastest peer, and writes with the fastest peer that syncs before it
responds, as Atoll does. MinIO syncs PUTs but not DELETEs, SeaweedFS neither, and Swift both.
Concurrent large uploads bypass Atoll's page cache, so first reads have their own rows.

Each missed target is followed by a profile of the same load (`perf` on all cores; the remainder is
idle time and kernel threads), and by one of these reasons:

- **The interpreter.** A small read spends most of its time in Python's runtime, compiled or not.
  The profile is flat, and a request's code does not fit in the CPU's caches. Concurrent requests
  are batched for that reason; doing better would need a second read path in C.
- **Two processes.** A small write runs Python in a worker and again in the disk process, which
  logs it and updates the listing before responding. The payload is written twice, to the journal
  and to the index, and a single client waits for the index's checkpoints.
- **Verified copies.** Each block is copied from the page cache, checked, and copied to the socket.
- **Hashes and syncs.** A large write computes MD5, SHA-256, BLAKE3 and block checksums. Then the
  end of its file, the directory entry and the record are synced one after another.
- **The client.** awscli also hashes each part, on the same cores.
"""

from __future__ import annotations

import os
import statistics
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from subprocess import CalledProcessError
from tempfile import TemporaryDirectory

from benchmarks.cloud import Cloud
from benchmarks.load import NotInstalledError, RefusedRequestError
from benchmarks.peers.client import BUCKET, Client
from benchmarks.peers.profile import busy_s, sampler
from benchmarks.peers.stores import START_DEADLINE_S, Peer, install
from benchmarks.peers.work import HUGE, SIZES, WORKS, Work
from benchmarks.report import Comparison, Row, ratio_row, row, value_row
from benchmarks.s3.wire import exchange
from benchmarks.signing import Signer

ATOLL = "Atoll"
TURNS = 5


def run(quick: bool) -> list[Row]:
    """Measure; quickly means one turn in the place of five."""
    peers = install()
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory()))
        cloud = Cloud(folder / "atoll", flags=())
        stack.callback(cloud.stop)
        rows = [
            value_row("start of the store alone, s", cloud.start(), at_most=1.5),
            value_row("its memory at rest, MiB", cloud.memory_mib(), at_most=150),
        ]
        cloud.stop()
        rows.append(row("a later start, which builds no rings, s", cloud.start()))
        rows.append(value_row("its memory at rest, MiB", cloud.memory_mib(), at_most=150))
        clients = {ATOLL: filled(cloud.signer(), folder)}
        for number, peer in enumerate(peers):
            home = folder / str(number)
            home.mkdir()
            clients[peer.name] = filled(stack.enter_context(peer.run(home)), folder)
        for work in WORKS:
            judged, *others = _compare(work, clients, peers, 1 if quick else TURNS)
            rows += [judged, *others]
            if judged["ok"] is False:
                with suppress(NotInstalledError, CalledProcessError):  # perf is absent or forbidden
                    rows.append(_profile(work, clients[ATOLL], folder / "samples"))
    return rows


def _profile(work: Work, client: Client, file: Path) -> Row:
    answered = work.do(client, TURNS, sampler(file))
    busy, all_s = busy_s(file), answered.duration_s * len(os.sched_getaffinity(0))
    shares = ", ".join(f"{kind} {spent_s / all_s:.0%}" for kind, spent_s in busy.most_common())
    own_ms = (busy.total() - busy["client"]) / answered.requests * 1e3
    return row(f"    reason: {work.limit}. Of the cores: {shares}. CPU ms a request", own_ms)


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
