"""This checkout against a released version: the main object and volume rows, in alternating rounds.

Both run with their default settings, as one node and as clusters with TLS. Both are compiled, or,
if this checkout has no optimized build, both are interpreted. Above 1, this checkout is faster.

One round varies by more than the 5 % that a row may lose. So rounds are short, and a row gets more
of them the closer it is to that limit; see `alternate`.

It also matters which store is started and filled first, for example because the kernel evicts the
pages of an idle one. So everything is measured in both orders; see `in_both_orders`.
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
from statistics import fmean, geometric_mean, median
from tempfile import TemporaryDirectory
from typing import NamedTuple, TypeVar

from atoll import BUILD_KIND
from atoll.compiled import INTERPRETED, ROOT
from atoll.releases import RELEASES
from benchmarks import volume
from benchmarks.cloud import ATOLL, Cloud
from benchmarks.load import MIB, NotInstalledError
from benchmarks.peers.client import Answered, Client
from benchmarks.peers.contest import filled, rate_row
from benchmarks.peers.work import HUGE, LARGE, MEDIUM, SMALL, Work
from benchmarks.report import Comparison, Row, format_number, ratio_row

RATIO_MIN = 0.95
ROUND_S = 0.3
LEAD = 6
ROW_S_MAX = 10.0
COPIED_ROW_S_MAX = 25.0
"""These limits apply to each of the two orders."""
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
Started = TypeVar("Started")


class Sides(NamedTuple):
    """What is compared. Side 0 is this checkout, and side 1 the release."""

    release: str
    programs: tuple[Path, Path]
    first: int = 0
    """The side that is started and filled first."""

    def each(self, action: Callable[[int], Started]) -> list[Started]:
        """Call a function for both sides, starting with `first`; return the results by side."""
        results = {side: action(side) for side in (self.first, 1 - self.first)}
        return [results[0], results[1]]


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
    """Measure; a quick run has one order, one round, small objects, and volumes on one node."""
    sides = Sides(release, (ATOLL, program))
    if quick:
        return list(_rows(sides, quick))
    # Lists, because the stores of one order must stop before those of the other start.
    one, other = (list(_rows(sides._replace(first=side), quick)) for side in (0, 1))
    return [in_both_orders(*pair) for pair in zip(one, other, strict=True)]


def in_both_orders(one: Row, other: Row) -> Row:
    """Combine the rows of the two orders.

    If going first multiplies a store's rate by some factor, the geometric mean cancels that factor.
    The name keeps both ratios, because a large difference between them makes the mean doubtful.
    """
    values, references, ratios = zip(
        *((row["value"], row["reference"], row["ratio"]) for row in (one, other)), strict=True
    )
    compared = Comparison(*map(geometric_mean, (values, references, ratios)))
    name = f"{one['name']} ({' and '.join(map(format_number, ratios))})"
    combined = ratio_row(name, compared, at_least=RATIO_MIN)
    if "cpu_ms" in one:
        combined["cpu_ms"] = list(map(fmean, zip(one["cpu_ms"], other["cpu_ms"], strict=True)))
    return combined


def _rows(sides: Sides, quick: bool) -> Iterator[Row]:
    row_s = 0 if quick else ROW_S_MAX
    for label, flags, works in SHAPES:
        if selected := [work for work in works if work.size is SMALL or not quick]:
            yield from _object_rows(sides, label, flags, selected, row_s)
    yield from _volume_rows(sides, row_s)
    if not quick:
        yield from _copied_volume_rows(sides, COPIED_ROW_S_MAX)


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
    sides: Sides, label: str, flags: Sequence[str], works: Sequence[Work], row_s: float
) -> Iterator[Row]:
    sizes = list(dict.fromkeys(work.size for work in works))
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory()))

        def start(side: int) -> Client:
            cloud = Cloud(folder / f"data-{side}", flags, program=sides.programs[side])
            stack.enter_context(cloud)
            return filled(cloud.signer(), folder, cloud.processes(), sizes)

        clients = sides.each(start)

        def measure(work: Work, side: int, turn: int) -> Answered:
            return work.do(clients[side], turn, duration_s=ROUND_S)

        for work in works:
            ours, theirs = alternate(partial(measure, work), attrgetter("per_s"), row_s)
            yield rate_row(label + work.title, work, ours, theirs, sides.release, RATIO_MIN)


def _rigs(sides: Sides, stack: ExitStack, nodes: int) -> list[volume.Rig]:
    return sides.each(
        lambda side: stack.enter_context(volume.running(nodes, program=sides.programs[side]))
    )


def _volume_rows(sides: Sides, row_s: float) -> Iterator[Row]:
    with ExitStack() as stack:
        rigs = _rigs(sides, stack, 1)

        def fill(side: int) -> str:
            uri = rigs[side].attach("v", volume.SIZE_BYTES)
            volume.fill(uri)
            rigs[side].rest()
            return uri

        uris = sides.each(fill)

        def measure(load: volume.Load, side: int, _turn: int) -> float:
            rate = volume.run_load(uris[side], load, ROUND_S)
            if "read" not in load.kind:  # its background work would count against the other side
                rigs[side].write_back(evicts=False)
                rigs[side].rest()
            return rate

        for load in VOLUME_LOADS:
            yield _volume_row(f"volume: {load.name}", sides, partial(measure, load), row_s)


def _copied_volume_rows(sides: Sides, row_s: float) -> Iterator[Row]:
    """A round writes and flushes the next slice of a volume.

    Before each pass over the volume, its segments are closed, which decides whether the writes go
    to reused files. Only the last row includes that time; its rounds write the whole volume.
    """
    with ExitStack() as stack:
        pool = stack.enter_context(ThreadPoolExecutor())
        rigs = _rigs(sides, stack, 3)
        uris = sides.each(lambda side: rigs[side].attach("v", SLICES * SLICE_BYTES))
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
            yield _volume_row(f"volume, 3 copies: {name}", sides, partial(measure, flags), row_s)
        uris[:] = pool.map(lambda rig: rig.close_segments("v"), rigs)

        def measure_until_closed(side: int, _turn: int) -> float:
            began_s = time.monotonic()
            volume.fio(uris[side], *job)
            uris[side] = rigs[side].close_segments("v")
            return SLICES * SLICE_BYTES / MIB / (time.monotonic() - began_s)

        name = "volume, 3 copies: 1 MiB writes/s, until their segments are closed"
        yield _volume_row(name, sides, measure_until_closed, row_s)


def _volume_row(name: str, sides: Sides, measure: Callable[[int, int], float], row_s: float) -> Row:
    ours, theirs = alternate(measure, float, row_s)
    ratio = median(one / other for one, other in zip(ours, theirs, strict=True))
    compared = Comparison(median(ours), median(theirs), ratio)
    return ratio_row(f"{name} against {sides.release}", compared, at_least=RATIO_MIN)
