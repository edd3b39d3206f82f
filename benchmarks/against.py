"""This checkout against a released version: the main object and volume rows, in alternating rounds.

Both run with their default settings, as one node and as clusters with TLS. Both are compiled, or,
if this checkout has no optimized build, both are interpreted. Above 1, this checkout is faster.

One round varies by more than the 5 % that a row may lose. So rounds are short, and a row gets more
of them the closer it is to that limit; see `alternate`.
"""

from __future__ import annotations

import os
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from operator import attrgetter
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import TypeVar

from atoll import BUILD_KIND
from atoll.compiled import INTERPRETED, ROOT
from atoll.releases import RELEASES
from benchmarks import volume
from benchmarks.cloud import ATOLL, Cloud
from benchmarks.load import MIB, NotInstalledError
from benchmarks.peers.client import Answered
from benchmarks.peers.contest import filled, rate_row
from benchmarks.peers.work import HUGE, LARGE, MEDIUM, SMALL, Work
from benchmarks.report import Comparison, Row, ratio_row

RATIO_MIN = 0.95
ROUND_S = 0.3
LEAD = 6
ROW_S_MAX = 15.0
COPIED_ROW_S_MAX = 40.0
"""These limits keep a whole run at about ten minutes."""
SLICE_BYTES, SLICES = 64 * MIB, 8
ON_ONE_NODE = (
    *(
        Work(method, SMALL, connections)
        for method in ("GET", "HEAD", "PUT", "DELETE")
        for connections in (1, 32)
    ),
    *(Work(method, size, 1) for size in (LARGE, HUGE) for method in ("GET", "PUT")),
    *(Work("PUT", MEDIUM, connections) for connections in (1, 32)),
    Work("PUT", LARGE, 32),
)
ON_THREE_NODES = (
    Work("HEAD", SMALL, 1),
    *(Work(method, size, 32) for size in (SMALL, LARGE) for method in ("GET", "PUT")),
    Work("PUT", HUGE, 1),
)
ON_FOUR_NODES = (Work("PUT", LARGE, 1), Work("PUT", LARGE, 32), Work("PUT", HUGE, 1))
SHAPES = (
    ("", (), ON_ONE_NODE),
    ("3 nodes: ", ("--nodes", "3", "--replicas", "3"), ON_THREE_NODES),
    ("2+2: ", ("--nodes", "4", "--policy", "ec:2+2"), ON_FOUR_NODES),
)
"""The start of the rows' names, the flags of `atoll up`, and the loads."""
VOLUME_LOADS = tuple(
    load for load in volume.LOADS if load.is_cached and load.kind != volume.BATCHED
)
COPIED_LOADS = {
    "1 MiB writes/s, queue depth 4": (),
    "1 MiB writes/s, queue depth 4, a flush after every 8": ("--fsync=8",),
}
"""The rows of a volume with three copies, and their flags for fio."""
Measured = TypeVar("Measured")


def build(release: str) -> Path:
    """Build a release as this checkout is built, unless that is done; return its `atoll`.

    Raises:
        NotInstalledError: this clone's history lacks the release.
    """
    folder = ROOT / "build" / RELEASES[release]
    subprocess.run([ROOT / "tools" / "long" / "released.sh", release], check=True)
    if not folder.exists():
        raise NotInstalledError(f"this clone's history lacks {release}")
    if BUILD_KIND == "optimized":
        subprocess.run(["make", "--silent", "-C", folder, "compile"], check=True)
    else:
        os.environ[INTERPRETED] = "1"
    print(f"build    both {'compiled' if BUILD_KIND == 'optimized' else 'interpreted'}")
    return folder / ".venv" / "bin" / "atoll"


def run(release: str, program: Path, quick: bool) -> list[Row]:
    """Measure; a quick run has one round, only small objects, and volumes only on one node."""
    programs, row_s = (ATOLL, program), 0 if quick else ROW_S_MAX
    rows: list[Row] = []
    for label, flags, works in SHAPES:
        if selected := [work for work in works if work.size is SMALL or not quick]:
            rows += _object_rows(release, programs, label, flags, selected, row_s)
    rows += _volume_rows(release, programs, row_s)
    return rows if quick else [*rows, *_copied_volume_rows(release, programs, COPIED_ROW_S_MAX)]


def alternate(
    measure: Callable[[int, int], Measured], rate: Callable[[Measured], float], duration_s: float
) -> tuple[list[Measured], list[Measured]]:
    """Measure both sides in rounds; return our results and the release's.

    This is a sequential sign test. It ends when the rounds above `RATIO_MIN` outnumber those below
    by `LEAD` or the reverse, or else with the first round that ends after `duration_s`.

    Args:
        measure: gets the side, which is 0 for ours, and the number of the round.
    """
    results: tuple[list[Measured], list[Measured]] = [], []
    lead, deadline_s = 0, time.monotonic() + duration_s
    while abs(lead) < LEAD and (not results[0] or time.monotonic() < deadline_s):
        number = len(results[0])
        for side in (number % 2, 1 - number % 2):
            results[side].append(measure(side, number))
        lead += 1 if rate(results[0][-1]) >= RATIO_MIN * rate(results[1][-1]) else -1
    return results


def _object_rows(
    release: str,
    programs: Sequence[Path],
    label: str,
    flags: Sequence[str],
    works: Sequence[Work],
    row_s: float,
) -> Iterator[Row]:
    sizes = list(dict.fromkeys(work.size for work in works))
    with ExitStack() as stack:
        folder, clients = Path(stack.enter_context(TemporaryDirectory())), []
        for number, program in enumerate(programs):
            cloud = stack.enter_context(Cloud(folder / f"data-{number}", flags, program=program))
            clients.append(filled(cloud.signer(), folder, cloud.processes(), sizes))

        def measure(work: Work, side: int, turn: int) -> Answered:
            return work.do(clients[side], turn, duration_s=ROUND_S)

        for work in works:
            ours, theirs = alternate(partial(measure, work), attrgetter("per_s"), row_s)
            yield rate_row(label + work.title, work, ours, theirs, release, RATIO_MIN)


def _volume_rows(release: str, programs: Sequence[Path], row_s: float) -> Iterator[Row]:
    with ExitStack() as stack:
        rigs = [stack.enter_context(volume.running(program=program)) for program in programs]
        uris = [rig.attach("v", volume.SIZE_BYTES) for rig in rigs]
        for rig, uri in zip(rigs, uris, strict=True):
            volume.fill(uri)
            rig.rest()

        def measure(load: volume.Load, side: int, _turn: int) -> float:
            rate = volume.run_load(uris[side], load, ROUND_S)
            if "read" not in load.kind:  # its background work would count against the other side
                rigs[side].write_back(evicts=False)
                rigs[side].rest()
            return rate

        for load in VOLUME_LOADS:
            yield _volume_row(f"volume: {load.name}", release, partial(measure, load), row_s)


def _copied_volume_rows(release: str, programs: Sequence[Path], row_s: float) -> Iterator[Row]:
    """A round writes and flushes the next slice of a volume.

    Before each pass over the volume, its segments are closed, which decides whether the writes go
    to reused files. Only the last row includes that time; its rounds write the whole volume.
    """
    with ExitStack() as stack:
        pool = stack.enter_context(ThreadPoolExecutor())
        rigs = [stack.enter_context(volume.running(3, program=program)) for program in programs]
        uris = [rig.attach("v", SLICES * SLICE_BYTES) for rig in rigs]
        job = "--rw=write", "--bs=1m", "--iodepth=4", "--end_fsync=1"
        list(pool.map(lambda uri: volume.fio(uri, *job), uris))

        def measure(flags: Sequence[str], side: int, turn: int) -> float:
            if (side, turn % SLICES) == (0, 0):  # in even rounds, side 0 goes first
                uris[:] = pool.map(lambda rig: rig.close_segments("v"), rigs)
            span = f"--offset={turn % SLICES * SLICE_BYTES}", f"--size={SLICE_BYTES}"
            rate = volume.fio(uris[side], *job, *span, *flags)
            os.sync()  # the third copy must not hold up the other side
            return rate

        for name, flags in COPIED_LOADS.items():
            yield _volume_row(f"volume, 3 copies: {name}", release, partial(measure, flags), row_s)
        uris[:] = pool.map(lambda rig: rig.close_segments("v"), rigs)

        def measure_until_closed(side: int, _turn: int) -> float:
            began_s = time.monotonic()
            volume.fio(uris[side], *job)
            uris[side] = rigs[side].close_segments("v")
            return SLICES * SLICE_BYTES / MIB / (time.monotonic() - began_s)

        name = "volume, 3 copies: 1 MiB writes/s, until their segments are closed"
        yield _volume_row(name, release, measure_until_closed, row_s)


def _volume_row(name: str, release: str, measure: Callable[[int, int], float], row_s: float) -> Row:
    ours, theirs = alternate(measure, float, row_s)
    ratio = median(one / other for one, other in zip(ours, theirs, strict=True))
    compared = Comparison(median(ours), median(theirs), ratio)
    return ratio_row(f"{name} against {release}", compared, at_least=RATIO_MIN)
