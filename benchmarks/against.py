"""This checkout against a released version: the main object and volume rows, in alternating rounds.

Both run with their default settings, as one node and as clusters with TLS. Both are compiled, or,
if this checkout has no optimized build, both are interpreted. Above 1, this checkout is faster.
"""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from atoll import BUILD_KIND
from atoll.compiled import INTERPRETED, ROOT
from atoll.releases import RELEASES
from benchmarks import volume
from benchmarks.cloud import ATOLL, Cloud
from benchmarks.load import NotInstalledError
from benchmarks.peers.contest import filled, rate_row
from benchmarks.peers.work import HUGE, LARGE, MEDIUM, SMALL, Work
from benchmarks.report import Row, compare, ratio_row

ROUNDS = 3
ON_ONE_NODE = (
    *(
        Work(method, SMALL, connections, None)
        for method in ("GET", "HEAD", "PUT", "DELETE")
        for connections in (1, 32)
    ),
    *(Work(method, size, 1, None) for size in (LARGE, HUGE) for method in ("GET", "PUT")),
    *(Work("PUT", MEDIUM, connections, None) for connections in (1, 32)),
    Work("PUT", LARGE, 32, None),
)
ON_THREE_NODES = (
    Work("HEAD", SMALL, 1, None),
    *(Work(method, size, 32, None) for size in (SMALL, LARGE) for method in ("GET", "PUT")),
)
SHAPES = (
    ("", (), ON_ONE_NODE),
    ("3 nodes: ", ("--nodes", "3", "--replicas", "3"), ON_THREE_NODES),
    ("2+2: ", ("--nodes", "4", "--policy", "ec:2+2"), (Work("PUT", LARGE, 1, None),)),
)
"""The start of the rows' names, the flags of `atoll up`, and the loads."""
VOLUME_LOADS = tuple(
    load for load in volume.LOADS if load.is_cached and load.kind != volume.BATCHED
)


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
    """Measure; a quick run has one round, and only small objects."""
    rounds, programs = 1 if quick else ROUNDS, (ATOLL, program)
    rows: list[Row] = []
    for label, flags, works in SHAPES:
        if selected := [work for work in works if work.size is SMALL or not quick]:
            rows += _object_rows(release, programs, label, flags, selected, rounds)
    return [*rows, *_volume_rows(release, programs, rounds)]


def _object_rows(
    release: str,
    programs: Sequence[Path],
    label: str,
    flags: Sequence[str],
    works: Sequence[Work],
    rounds: int,
) -> Iterator[Row]:
    sizes = list(dict.fromkeys(work.size for work in works))
    with ExitStack() as stack:
        folder, clients = Path(stack.enter_context(TemporaryDirectory())), []
        for number, program in enumerate(programs):
            cloud = stack.enter_context(Cloud(folder / f"data-{number}", flags, program=program))
            clients.append(filled(cloud.signer(), folder, cloud.processes(), sizes))
        for work in works:
            ours, theirs = [], []
            sides = list(zip(clients, (ours, theirs), strict=True))
            for turn in range(rounds):
                for client, results in sides:
                    results.append(work.do(client, turn))
                sides.reverse()
            yield rate_row(label + work.title, work, ours, theirs, release)


def _volume_rows(release: str, programs: Sequence[Path], rounds: int) -> Iterator[Row]:
    with ExitStack() as stack:
        rigs = [stack.enter_context(volume.running(program=program)) for program in programs]
        uris = [rig.attach("v", volume.SIZE_BYTES) for rig in rigs]
        for uri in uris:
            volume.fill(uri)

        def measure(side: int, load: volume.Load) -> float:
            rigs[1 - side].rest()  # its background work would count against this side
            return volume.measure(rigs[side], uris[side], load)

        for load in VOLUME_LOADS:
            compared = compare(rounds, partial(measure, 0, load), partial(measure, 1, load))
            yield ratio_row(f"volume: {load.name} against {release}", compared)
