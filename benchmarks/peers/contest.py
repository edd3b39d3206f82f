"""Atoll and its peers under the same loads, in alternating rounds."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from statistics import median
from subprocess import CalledProcessError
from tempfile import mkdtemp

from benchmarks.cloud import Cloud
from benchmarks.load import NotInstalledError, Process, RefusedRequestError
from benchmarks.peers.client import BUCKET, Answered, Client
from benchmarks.peers.profile import busy_s, sampler
from benchmarks.peers.stores import Peer, once_ready
from benchmarks.peers.work import HUGE, SIZES, Size, Work
from benchmarks.report import Comparison, Row, ratio_row, row
from benchmarks.s3.wire import exchange
from benchmarks.signing import Signer

ROUNDS = 5


class Contest:
    """Compares a cloud with the peers that join.

    Args:
        cloud: is running.
        folder: for the peers' data and the load generator.
        quick: one round is enough.
        sizes: of the objects that each store gets first.
        signer: for the cloud.
    """

    def __init__(
        self, cloud: Cloud, folder: Path, quick: bool, sizes: Sequence[Size], signer: Signer
    ) -> None:
        self._sizes = sizes
        self._folder = folder
        self._rounds = 1 if quick else ROUNDS
        self._ours = filled(signer, folder, cloud.processes(), sizes)
        self._peers: dict[Peer, Client] = {}

    @contextmanager
    def joined_by(self, peer: Peer) -> Iterator[None]:
        """Run a peer."""
        this = Process(os.getpid())
        others = this.children()
        with peer.run(Path(mkdtemp(dir=self._folder))) as signer:
            filled(signer, self._folder, sizes=self._sizes)  # by then, all its processes run
            roots = [child for child in this.children() if child not in others]
            processes = [one for root in roots for one in root.family()]
            self._peers[peer] = Client(signer, self._folder, processes)
            yield

    def rows(self, work: Work, prefix: str = "") -> Iterator[Row]:
        """Yield the row against the best peer that syncs, and one against a better that does not.

        A missed target is followed by a profile. A peer that fails the first round is left out of
        the comparison and named below it; the row then has no target.

        Args:
            prefix: the start of the rows' names.
        """
        ours = [_load("Atoll", self._ours, work, 0)]
        theirs: dict[Peer, list[Answered]] = {}
        for peer, client in self._peers.items():
            try:
                theirs[peer] = [_load(peer.name, client, work, 0)]
            except RefusedRequestError as error:
                print(error, file=sys.stderr)
        if not theirs:
            raise RefusedRequestError(f"every peer failed {work.title}")
        failed = [peer.name for peer in self._peers if peer not in theirs]
        ranked = sorted(theirs, key=lambda peer: theirs[peer][0].per_s, reverse=True)
        best = ranked[0]
        fair = next((peer for peer in ranked if work.method not in peer.unsynced), best)
        rivals = [("Atoll", self._ours, ours)]
        rivals += [(peer.name, self._peers[peer], theirs[peer]) for peer in {fair, best}]
        for turn in range(1, self._rounds):
            rivals.reverse()
            for name, client, results in rivals:
                results.append(_load(name, client, work, turn))

        target = None if failed else work.target
        title = prefix + work.title
        judged = rate_row(title, work, ours, theirs[fair], fair.name, target)
        yield judged
        if best != fair:
            yield rate_row(title, work, ours, theirs[best], f"{best.name}, which does not sync")
        if failed:
            yield row(f"    peers that failed {work.title}: {', '.join(failed)}", len(failed))
        if judged["ok"] is False:
            with suppress(NotInstalledError, CalledProcessError):  # perf is absent or forbidden
                yield self._profile(work)

    def _profile(self, work: Work) -> Row:
        file = self._folder / "samples"
        answered = work.do(self._ours, ROUNDS, sampler(file))
        busy, all_s = busy_s(file), answered.duration_s * len(os.sched_getaffinity(0))
        shares = ", ".join(f"{kind} {spent_s / all_s:.0%}" for kind, spent_s in busy.most_common())
        return row(f"    profile: {shares}; CPU ms per request", answered.cpu_ms)


def filled(
    signer: Signer, folder: Path, processes: Sequence[Process] = (), sizes: Sequence[Size] = SIZES
) -> Client:
    """Give a store that has just been started the objects that are read."""
    client = Client(signer, folder, processes)
    once_ready(partial(_create_bucket, signer))
    for size in sizes:
        heads = client.sign("PUT", size.stored_names(), size.size_bytes)
        once_ready(partial(client.send, heads, 4, size.size_bytes))
    return client


def _create_bucket(signer: Signer) -> None:
    """Create the bucket, unless an attempt that seemed to fail has done so."""
    try:
        exchange(signer.port, signer.head("PUT", f"/{BUCKET}"))
    except RefusedRequestError as error:
        if "BucketAlreadyOwnedByYou" not in str(error):
            raise


def _load(store: str, client: Client, work: Work, turn: int) -> Answered:
    """Run one round, and name the store if it fails."""
    try:
        return work.do(client, turn)
    except (RefusedRequestError, CalledProcessError) as error:
        raise RefusedRequestError(f"{store} failed {work.title}: {error}") from error


def rate_row(
    title: str,
    work: Work,
    ours: Sequence[Answered],
    theirs: Sequence[Answered],
    reference: str,
    target: float | None = None,
) -> Row:
    """Return the row of two stores' rounds: their medians, and the median of the rounds' ratios."""
    is_bulk = work.size.size_bytes >= HUGE.size_bytes
    scale, unit = (work.size.size_bytes / 1e6, "MB/s") if is_bulk else (1, "requests/s")
    rates = (median(one.per_s for one in side) * scale for side in (ours, theirs))
    ratio = median(one.per_s / other.per_s for one, other in zip(ours, theirs, strict=True))
    name = f"{title}, {unit} against {reference}"
    result = ratio_row(name, Comparison(*rates, ratio), at_least=target)
    result["cpu_ms"] = [median(one.cpu_ms for one in side) for side in (ours, theirs)]
    return result
