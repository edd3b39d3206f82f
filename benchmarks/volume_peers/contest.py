"""Runs the loads on Atoll and its reference in turn, and prints the rows as JSON."""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from functools import partial
from itertools import groupby
from operator import attrgetter
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple, TypeVar

from benchmarks.report import Row, Turn, comparison, lines, ratio_row, take_turns, value_row
from benchmarks.volume_peers import loads
from benchmarks.volume_peers.stores import Atoll, Ceph, QemuNbd, Store

AnyStore = TypeVar("AnyStore", bound=Store)


def _prepare(load: loads.Load, *stores: Store) -> None:
    """Run a load whose rate does not count on all stores at once."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(load.measure, stores))


@dataclass
class Contest:
    """Atoll and a reference, and their rows so far."""

    ours: Atoll
    reference: Store
    rounds: int
    rows: list[Row] = field(default_factory=list)

    def prepare(self, load: loads.Load) -> None:
        """Run a load on both, without a row."""
        _prepare(load, self.ours, self.reference)

    def compare(
        self, state: str, load: loads.Load, at_least: float | None = 1
    ) -> list[Turn[loads.Result]]:
        """Add the row of a load, and return its measurements."""
        measures = (partial(load.measure, store) for store in (self.ours, self.reference))
        turns = take_turns(self.rounds, *measures)
        rate, cpu = (comparison(turns, attrgetter(name)) for name in ("rate", "cpu_ms"))
        row = ratio_row(f"{state}: {load.name}", rate, at_least=at_least)
        self.rows.append(row | {"cpu_ms": (cpu.value, cpu.reference)})
        print(lines(self.rows)[-1], file=sys.stderr)  # progress, since all rows take minutes
        return turns

    def match(self, state: str, *jobs: loads.Load) -> None:
        """Add the rows of loads in which Atoll should at least equal the reference."""
        for load in jobs:
            self.compare(state, load)


def _large_writes(contest: Contest) -> None:
    turns = contest.compare("3 copies", loads.FILL, 1.5)
    cpu = comparison(turns, attrgetter("cpu_ms"))
    contest.rows.append(ratio_row("3 copies: CPU ms of a 1 MiB write", cpu))
    flushed = contest.compare("3 copies", loads.FILL_FLUSHED)
    for suffix, results in (("", turns), (", a flush after every 8", flushed)):
        name = f"3 copies: disk bytes per byte of 1 MiB writes{suffix}"
        amplification = comparison(results, attrgetter("amplification")).value
        contest.rows.append(value_row(name, amplification, at_most=3.5))


def _replicated(contest: Contest) -> None:
    _large_writes(contest)
    contest.match("3 copies", loads.COLD, loads.COLD_SINGLE, loads.COLD_LARGE)
    contest.prepare(loads.WARMING)
    contest.match("3 copies", loads.WARM, loads.WARM_SINGLE)
    contest.ours.attach_over_tcp()
    contest.prepare(loads.WARMING)
    contest.match("3 copies, over TCP", loads.WARM)
    contest.prepare(loads.DURABLE)
    contest.match("3 copies, over TCP", loads.DURABLE)
    contest.ours.settle()
    contest.prepare(loads.DURABLE)
    contest.match("3 copies", loads.DURABLE)
    contest.match("3 copies", loads.DURABLE_MANY, loads.UNFLUSHED_SINGLE, loads.UNFLUSHED)
    contest.ours.settle()
    contest.match("3 copies", loads.MIXED, loads.SCATTERED)


def _replicated_aged(contest: Contest) -> None:
    contest.match("3 copies, aged", loads.COLD)
    contest.ours.attach_without_copy()
    contest.match("no local copy, aged", loads.COLD_SINGLE, loads.COLD, loads.COLD_LARGE)
    contest.prepare(loads.DURABLE)
    contest.match("no local copy", loads.DURABLE)
    contest.ours.attach_with_copy()
    loads.AGING.measure(contest.ours)  # again, because large reads defragment the volume
    contest.match("3 copies, aged", loads.COLD_LARGE)


def _coded(contest: Contest) -> None:
    contest.match("2+1", loads.FILL, loads.COLD, loads.COLD_SINGLE, loads.COLD_LARGE, loads.MIXED)
    contest.prepare(loads.DURABLE)
    contest.match("2+1", loads.DURABLE, loads.DURABLE_MANY, loads.SCATTERED)
    contest.ours.settle()


def _coded_aged(contest: Contest) -> None:
    contest.match("2+1, aged", loads.COLD, loads.COLD_LARGE)


def _single(contest: Contest) -> None:
    contest.prepare(loads.FILL)
    for load in (loads.COLD, loads.MIXED):
        contest.compare("one node, against qemu-nbd", load, None)


class Part(NamedTuple):
    """A shape of Atoll, its reference, and their rows before and after aging."""

    start: Callable[[Path], Atoll]
    start_reference: Callable[[Path], Store]
    fresh: Callable[[Contest], None]
    aged: Callable[[Contest], None] | None = None


PARTS = {
    "coded": Part(partial(Atoll, nodes=3, policy="ec:2+1"), Ceph, _coded, _coded_aged),
    "replicated": Part(partial(Atoll, nodes=3), Ceph, _replicated, _replicated_aged),
    "single": Part(partial(Atoll, nodes=1), QemuNbd, _single),
}


@contextmanager
def _running(start: Callable[[Path], AnyStore]) -> Iterator[AnyStore]:
    with TemporaryDirectory() as scratch, closing(start(Path(scratch, "store"))) as store:
        yield store


def _measure(parts: Sequence[Part], rounds: int, rows: list[Row]) -> None:
    """Measure parts with the same reference, which is slow to start and to age."""
    with ExitStack() as stack:
        clusters = [stack.enter_context(_running(part.start)) for part in parts]
        reference = stack.enter_context(_running(parts[0].start_reference))
        contests = [Contest(ours, reference, rounds, rows) for ours in clusters]
        for part, contest in zip(parts, contests, strict=True):
            part.fresh(contest)
        if parts[0].aged:
            _prepare(loads.AGING, *clusters, reference)
        for part, contest in zip(parts, contests, strict=True):
            if part.aged:
                part.aged(contest)
            contest.ours.close()


def main() -> None:
    """Measure the selected parts."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--only", action="append", choices=PARTS)
    options = parser.parse_args()
    rows: list[Row] = []
    parts = [part for name, part in PARTS.items() if name in (options.only or PARTS)]
    for _, some in groupby(parts, attrgetter("start_reference")):
        _measure(list(some), options.rounds, rows)
    print(json.dumps(rows))


if __name__ == "__main__":
    main()
